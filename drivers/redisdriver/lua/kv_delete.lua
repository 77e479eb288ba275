-- Deletes values. ARGV: their keys. Returns 1, or 0 if the first had no value.
local there = live(ARGV[1])
for _, key in ipairs(ARGV) do remove(key) end
return there and 1 or 0

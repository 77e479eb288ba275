-- ARGV: keys. Returns the value of each, or nil.
local found = {}
for i, key in ipairs(ARGV) do
  found[i] = live(key) and redis.call('HGET', values, key)
end
return found

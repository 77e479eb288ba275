-- KEYS: as in kv_common.lua. ARGV: 1 key, 2 anything, or missing. Returns nil if the key has no value. Otherwise it
-- returns the value, or with ARGV[2] the milliseconds until the value expires, which are 0 if it never does.
-- Hosted servers charge for each command, so only a value that expires needs the time.
local value = redis.call('HGET', KEYS[1], ARGV[1])
if not value then return false end
local till, left = redis.call('ZSCORE', KEYS[2], ARGV[1]), 0
if till then
  local t = redis.call('TIME')
  left = tonumber(till) - (t[1] * 1000 + math.floor(t[2] / 1000))
  if left <= 0 then return false end
end
return ARGV[2] and left or value

-- Moves tasks from kombu's hash of unacknowledged messages to the front of their lists.
-- KEYS: the hash, its index and kombu's mutex. ARGV: 1 the latest time of delivery, then for each task its tag, list and envelope.
-- A worker that restores the same task watches the hash, so only one of the two succeeds.
if redis.call('EXISTS', KEYS[3]) == 1 then return 0 end
local restored = 0
for i = 2, #ARGV, 3 do
  local delivered = tonumber(redis.call('ZSCORE', KEYS[2], ARGV[i]) or math.huge)
  if delivered <= tonumber(ARGV[1]) and redis.call('HEXISTS', KEYS[1], ARGV[i]) == 1 then
    redis.call('RPUSH', ARGV[i + 1], ARGV[i + 2]) -- first, so that a refusal loses nothing
    redis.call('HDEL', KEYS[1], ARGV[i])
    redis.call('ZREM', KEYS[2], ARGV[i])
    restored = restored + 1
  end
end
return restored

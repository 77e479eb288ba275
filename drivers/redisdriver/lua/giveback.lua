-- Puts messages back to the front of the queue without counting anything. ARGV from 2: id and token
-- of each, in the order they were handed out. Returns how many were put back.
local n = 0
for i = #ARGV - 1, 2, -2 do
  local key = messages .. ARGV[i]
  if redis.call('HGET', key, 'lease') == ARGV[i + 1] then
    redis.call('HDEL', key, 'lease', 'noticed')
    redis.call('ZREM', leased, ARGV[i])
    toFront(ARGV[i])
    n = n + 1
  end
end
if n > 0 then wake() end
return n

-- Turns tasks in :intake into messages, unless another host was faster.
-- ARGV: for each task its number, id, job, headers and payload.
local intake = prefix .. ':intake'
for i = 2, #ARGV, 5 do
  if redis.call('HEXISTS', intake, ARGV[i]) == 1 then
    redis.call('HSET', messages .. ARGV[i], 'id', ARGV[i + 1], 'job', ARGV[i + 2], 'headers', ARGV[i + 3],
      'payload', ARGV[i + 4], 'at', now)
    redis.call('RPUSH', ready, ARGV[i])
    redis.call('HDEL', intake, ARGV[i])
  end
end
return 0

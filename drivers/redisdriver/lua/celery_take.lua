-- Moves tasks from Celery's lists into the hash :intake, where a crash cannot lose them.
-- ARGV: 2 how many messages should be ready, 3 largest total size in bytes, then the lists, the most urgent first.
-- Returns the whole hash, so that any host finishes what another one has begun.
local intake = prefix .. ':intake'
local wanted, room = tonumber(ARGV[2]) - redis.call('LLEN', ready), tonumber(ARGV[3])
if redis.call('HLEN', intake) >= 2 * tonumber(ARGV[2]) then wanted = 0 end
for i = 4, #ARGV do
  while wanted > 0 and room > 0 do
    local task = redis.call('LINDEX', ARGV[i], -1)
    if not task then break end
    redis.call('HSET', intake, redis.call('INCR', prefix .. ':seq'), task)
    redis.call('LTRIM', ARGV[i], 0, -2)
    wanted, room = wanted - 1, room - #task
  end
end
return redis.call('HGETALL', intake)

-- Moves tasks from Celery's lists into the hash :intake, where a crash cannot lose them.
-- ARGV: 2 how many messages should be ready, 3 largest total size in bytes, then the lists, the most urgent first.
-- Returns the whole hash, so that any host finishes what another one has begun.
local intake, turn = prefix .. ':intake', prefix .. ':celery-turn'
local most, room = tonumber(ARGV[2]), tonumber(ARGV[3])

-- overtakable returns the first ready message and its number of deliveries, if it is the turn of Celery's lists.
-- Tasks and the host's own messages alternate: after tasks have overtaken a message, that message must be delivered first.
local function overtakable()
  local first = redis.call('LINDEX', ready, 0)
  if not first then return end
  local f = redis.pcall('HMGET', messages .. first, 'task', 'n')
  if f[1] and not f[2] then return end -- tasks keep their order
  local last = redis.call('HMGET', turn, 'id', 'n')
  if last[1] and redis.call('EXISTS', messages .. last[1]) == 1 then
    if (redis.pcall('HGET', messages .. last[1], 'n') or '') == last[2] then return end
  end
  return first, f[2] or ''
end

local wanted, taken = most - redis.call('LLEN', ready), 0
local overtaken, deliveries = overtakable()
if overtaken then wanted = math.max(wanted, math.ceil(most / 2)) end
if redis.call('HLEN', intake) >= 2 * most then wanted = 0 end
for i = 4, #ARGV do
  while taken < wanted and room > 0 do
    local task = redis.call('LINDEX', ARGV[i], -1)
    if not task then break end
    redis.call('HSET', intake, redis.call('INCR', prefix .. ':seq'), task)
    redis.call('LTRIM', ARGV[i], 0, -2)
    taken, room = taken + 1, room - #task
  end
end
if overtaken and taken > 0 then
  redis.call('HSET', turn, 'id', overtaken, 'n', deliveries, 'places', taken)
  redis.call('EXPIRE', turn, 60) -- the message may leave the list without a delivery
end
return redis.call('HGETALL', intake)

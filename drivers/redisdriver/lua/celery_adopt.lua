-- Turns tasks in :intake into messages, unless another host was faster.
-- ARGV: for each task its number, id, job, headers and payload.
local intake, turn = prefix .. ':intake', prefix .. ':celery-turn'

-- overtake puts a task before the message that celery_take has chosen, if a place is left there.
local function overtake(id)
  local f = redis.call('HMGET', turn, 'id', 'places')
  if not f[1] or tonumber(f[2]) <= 0 then return false end
  redis.call('HINCRBY', turn, 'places', -1)
  if redis.call('LPOS', ready, f[1], 'MAXLEN', 1024) then
    redis.call('LINSERT', ready, 'BEFORE', f[1], id)
  else -- another host has received that message meanwhile
    redis.call('LPUSH', ready, id)
  end
  return true
end

for i = 2, #ARGV, 5 do
  if redis.call('HEXISTS', intake, ARGV[i]) == 1 then
    redis.call('HSET', messages .. ARGV[i], 'id', ARGV[i + 1], 'job', ARGV[i + 2], 'headers', ARGV[i + 3],
      'payload', ARGV[i + 4], 'at', now, 'task', 1)
    if not overtake(ARGV[i]) then redis.call('RPUSH', ready, ARGV[i]) end
    redis.call('HDEL', intake, ARGV[i])
  end
end
return 0

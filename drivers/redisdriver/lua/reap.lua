-- Finds orphans: messages that are in no list or set, for example after an eviction. ARGV: 2 'look'
-- or 'put', 3 a lease in ms for messages without their own, then the ids to check.
-- If a worker has the message, its entry in the set of leases is restored for the length of that
-- worker's lease. A living worker renews it. Otherwise the lease ends and the message counts as
-- stalled, as usual.
-- Returns the ids of the other orphans. With 'put' they are also put back, without counting
-- anything. If more than 1000 messages are ready, none of them is taken for an orphan, since
-- searching the list would take too long.
local put, out = ARGV[2] == 'put', {}
local listed = nil
if redis.call('LLEN', ready) <= 1000 then
  listed = {}
  for _, id in ipairs(redis.call('LRANGE', ready, 0, -1)) do listed[id] = true end
end
-- Delayed messages can wait for days. So one command finds many of them, and they cost no others.
local others = {}
for from = 4, #ARGV, 1000 do
  local ids = {unpack(ARGV, from, math.min(from + 999, #ARGV))}
  for i, score in ipairs(redis.call('ZMSCORE', delayed, unpack(ids))) do
    if not score then others[#others + 1] = ids[i] end
  end
end
for _, id in ipairs(others) do
  local key = messages .. id
  local there = redis.call('TYPE', key).ok == 'hash'
  local f = there and redis.call('HMGET', key, 'lease', 'ms') or {}
  local subqueue = there and subqueueOf(id)
  if subqueue then
    redis.call('SADD', subqueues, subqueue)
  elseif f[1] then
    redis.call('ZADD', leased, 'NX', now + tonumber(f[2] or ARGV[3]) + 1, id)
  elseif there and listed and not listed[id] and not redis.call('ZSCORE', delayed, id) then
    out[#out + 1] = id
    if put then toBack(id, levelOf(id)) end
  end
end
if put and #out > 0 then wake() end
return out

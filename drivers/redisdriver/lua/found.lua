-- Looks up, drops or promotes a waiting message. ARGV: 2 id of its hash, 3 'look', 'drop' or
-- 'promote', 4 new headers for a promoted message, or '' to keep them.
-- Returns the message as reserve does, and when it is due. If it does not wait any more, the list
-- is empty.
local id, key, action = ARGV[2], messages .. ARGV[2], ARGV[3]
local f = redis.call('HMGET', key, 'lease', 'n', 'payload', 'headers', 'job', 'id', 'at', 'stalls', 'carry', 'state')
if f[1] then return {} end
local due = tonumber(redis.call('ZSCORE', delayed, id) or 0)
local subqueue = subqueueOf(id)
if action == 'drop' then
  if subqueue then
    takeOut(subqueue, {id})
  elseif redis.call('ZREM', delayed, id) + redis.call('LREM', ready, 0, id) == 0 then
    return {}
  end
  redis.call('ZREM', urgent, id)
  redis.call('UNLINK', key)
elseif due == 0 and not subqueue and not redis.call('LPOS', ready, id) then
  return {}
elseif action == 'promote' then
  -- A ready message can have a time in its headers too, if another producer has sent it.
  if ARGV[4] ~= '' then redis.call('HSET', key, 'headers', ARGV[4]) end
  if due > now then
    delayUntil(id, levelIn(f[4]), now)
    wake()
  end
end
local m = {id, f[2] or 0, f[3], f[4], f[5], f[6], f[7] or now}
if f[2] then m[8], m[9], m[10], m[11] = f[8], 0, f[9], f[10] end
return {m, due > now and due or 0}

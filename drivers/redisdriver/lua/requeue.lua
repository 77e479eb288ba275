-- Puts messages back with a new carry. ARGV from 2: id, token, delay in ms (0: at once), stalls,
-- carry, state, subqueue (or '') and deferred (1 or 0) of each.
-- Returns for each: 1 done, now or by an earlier call with this token; 0 another worker has the
-- lease or none; -1 there is no such message.
local out, woken = {}, false
for i = 2, #ARGV, 8 do
  local id, token, delay = ARGV[i], ARGV[i + 1], tonumber(ARGV[i + 2])
  local key = messages .. id
  local f = redis.call('HMGET', key, 'lease', 'settled', 'headers', 'n')
  if f[1] == token then
    redis.call('HSET', key, 'settled', token, 'stalls', ARGV[i + 3], 'carry', ARGV[i + 4], 'state', ARGV[i + 5])
    redis.call('HDEL', key, 'lease', 'noticed', 'deferred')
    redis.call('ZREM', leased, id)
    if delay > 0 then
      if ARGV[i + 7] == '1' then redis.call('HSET', key, 'deferred', f[4] or 0) end
      -- The clock was rounded down to ms, so add one: the message must never come too early.
      delayUntil(id, levelIn(f[3]), now + delay + 1)
      woken = woken or redis.call('ZRANGE', delayed, 0, 0)[1] == id
    elseif ARGV[i + 6] ~= '' then
      setAside(id, ARGV[i + 6])
    else
      woken = toBack(id, levelIn(f[3])) or woken
    end
    out[#out + 1] = 1
  elseif f[2] == token then
    out[#out + 1] = 1
  elseif f[1] or redis.call('EXISTS', key) == 1 then
    out[#out + 1] = 0
  else
    out[#out + 1] = -1
  end
end
if woken then wake() end
return out

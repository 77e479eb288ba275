-- Stores messages. ARGV: 2 how long to remember keys, ms, then for each message: id, job, headers,
-- payload, delay in ms or 0, key or '', subqueue or '', the key as older hosts store it or ''.
-- Returns the duplicates: for each its index, from 0, and the id of the first message with the key.
local window, known, woken = tonumber(ARGV[2]), {}, false
for i = 3, #ARGV, 8 do
  local delay, dedupe = tonumber(ARGV[i + 4]), ARGV[i + 5]
  local first = dedupe ~= '' and redis.call('GET', prefix .. ':k:' .. dedupe)
    or ARGV[i + 7] ~= '' and redis.call('GET', prefix .. ':k:' .. ARGV[i + 7])
  if first then
    known[#known + 1] = (i - 3) / 8
    known[#known + 1] = first
  else
    local id = redis.call('INCR', prefix .. ':seq')
    local key = messages .. id
    if ARGV[i + 2] == '' then
      redis.call('HSET', key, 'id', ARGV[i], 'job', ARGV[i + 1], 'payload', ARGV[i + 3], 'at', now)
    else
      redis.call('HSET', key, 'id', ARGV[i], 'job', ARGV[i + 1], 'payload', ARGV[i + 3], 'at', now,
        'headers', ARGV[i + 2])
    end
    if delay > 0 then
      -- The clock was rounded down to ms, so add one: the message must never come too early.
      delayUntil(id, levelIn(ARGV[i + 2]), now + delay + 1)
      woken = woken or redis.call('ZRANGE', delayed, 0, 0)[1] == tostring(id)
    elseif ARGV[i + 6] ~= '' then
      setAside(id, ARGV[i + 6])
    else
      woken = toBack(id, levelIn(ARGV[i + 2])) or woken
    end
    -- The key comes last. Redis does not undo a script that fails, and the next try must not count as a duplicate.
    if dedupe ~= '' then redis.call('SET', prefix .. ':k:' .. dedupe, ARGV[i], 'PX', window) end
  end
end
if woken then wake() end
return known

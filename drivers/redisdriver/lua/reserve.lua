-- Hands out messages under a lease. Before that it puts back messages that are due or whose lease
-- has ended.
-- ARGV: 2 owner, 3 number of the request, 4 how many messages, 5 lease in ms, 6 largest total size
-- in bytes, 7 '1' if the request is repeated because its answer was lost, 8 the subqueue to read, if any.
-- Returns now, when the next message is due (or 0), the number of ids without a message, then seven
-- values for each message: its id, its counts, and its fields payload, headers, job, id and at. The
-- counts are 1 for a first delivery, and otherwise a list of n, stalls, noticed, carry and state.
local owner, request, most, lease = ARGV[2], tonumber(ARGV[3]), tonumber(ARGV[4]), tonumber(ARGV[5])
local room, again = tonumber(ARGV[6]), ARGV[7] == '1'
local token = owner .. ':' .. ARGV[3]
local record = prefix .. ':r:' .. owner
local handed, count, leases, seen, answer = {}, 0, {}, {}, {now, 0, 0}
local call, try, leaseLength = redis.call, redis.pcall, ARGV[5]
-- Redis formats each number that a command gets, and searches each list of the answer for a
-- type. Both are slow, so the work for one message uses texts, and adds no list.
local leaseEnd = string.format('%.0f', now + lease + 1)

local function hand(id, key, f, first)
  local n = (f[1] and tonumber(f[1]) or 0) + (first and 1 or 0)
  local at = f[6]
  if not at then
    at = now
    redis.call('HSET', key, 'at', at)
  end
  if first then
    call('HSET', key, 'lease', token, 'ms', leaseLength, 'n', n == 1 and '1' or n)
  end
  local counts = 1
  if f[1] then
    counts = {n, unpack(redis.call('HMGET', key, 'stalls', 'noticed', 'carry', 'state'))}
  end
  local i = count
  count = count + 1
  handed[count], seen[id] = id, true
  leases[2 * i + 1], leases[2 * i + 2] = leaseEnd, id
  i = 3 + 7 * i
  answer[i + 1] = id
  answer[i + 2] = counts
  answer[i + 3] = f[2]
  answer[i + 4] = f[3]
  answer[i + 5] = f[4]
  answer[i + 6] = f[5]
  answer[i + 7] = at
end

-- A key of another type is not a message. A producer's mistake must not stop the script half-way.
local function read(key)
  return try('HMGET', key, 'n', 'payload', 'headers', 'job', 'id', 'at')
end

-- Only a message that was delivered before can have a lease.
local function leaseOf(key, f)
  return f[1] and redis.call('HGET', key, 'lease')
end

-- Each request is answered once. If it is repeated, it gets the messages of the first answer. If
-- the first one arrives after its repetition, it gets nothing.
local last = redis.call('GET', record)
if last then
  local was = cmsgpack.unpack(last)
  if was[1] > request or was[1] == request and not again then
    return {now, 0, 0}
  end
  if was[1] == request then
    for i = 2, #was do
      local key = messages .. was[i]
      local f = read(key)
      if leaseOf(key, f) == token then hand(was[i], key, f, false) end
    end
    if #leases > 0 then redis.call('ZADD', leased, unpack(leases)) end
    return answer
  end
end

local function front(ids)
  for i = #ids, 1, -1 do toFront(ids[i]) end
end

-- A lease that has ended is a stall. The next delivery reports it.
local expired = redis.call('ZRANGEBYSCORE', leased, '-inf', '(' .. now, 'LIMIT', 0, 256)
if #expired > 0 then
  for _, id in ipairs(expired) do
    local key = messages .. id
    if redis.call('TYPE', key).ok == 'hash' then
      local stalls = tonumber(redis.call('HGET', key, 'stalls') or 0) or 0 -- a producer may have written anything
      redis.call('HSET', key, 'stalls', math.floor(stalls) + 1, 'noticed', 1)
      redis.call('HDEL', key, 'lease')
    end
  end
  redis.call('ZREM', leased, unpack(expired))
  front(expired)
end

local due, hasLevels = releaseDue()
local ahead = hasLevels and not ARGV[8] and readTurns()

-- pop removes up to n ids from the front and returns them, or false. From a subqueue or with levels it
-- takes only one, so that what does not fit into the answer stays there.
local function pop(n)
  if ahead then
    local id = popInTurn(ahead, 'high')
    return id and {id}
  end
  if not ARGV[8] then return redis.call('LPOP', ready, n) end
  local ids = redis.call('ZRANGE', subqueues .. ':' .. ARGV[8], 0, 0)
  takeOut(ARGV[8], ids)
  return #ids > 0 and ids
end

local missing, bytes, full = 0, 0, false
while count < most and not full do
  local ids = pop(math.min(most - count, 64))
  if not ids then break end
  for i, id in ipairs(ids) do
    if full then
      front({unpack(ids, i)})
      break
    end
    local key = messages .. id
    local f = read(key)
    if f.err or not (f[1] or f[2] or f[6]) and redis.call('EXISTS', key) == 0 then
      missing = missing + 1
    elseif seen[id] or leaseOf(key, f) and redis.call('ZSCORE', leased, id) then
      -- a producer listed the message twice, and a worker has it
    else
      hand(id, key, f, true)
      bytes = bytes + #(f[2] or '') + #(f[3] or '')
      full = bytes >= room
    end
  end
end

if ahead then writeTurns(ahead) end

if count > 0 or again then
  if #leases > 0 then redis.call('ZADD', leased, unpack(leases)) end
  redis.call('SET', record, cmsgpack.pack({request, unpack(handed)}), 'PX', lease + 60000)
end
if due + #expired > (ARGV[8] and 0 or count) then wake() end

local next = 0
if count < most then
  for _, set in ipairs({delayed, leased}) do
    local first = redis.call('ZRANGE', set, 0, 0, 'WITHSCORES')
    if first[2] then
      local at = tonumber(first[2])
      if next == 0 or at < next then next = at end
    end
  end
end
answer[2], answer[3] = next, missing
return answer

-- This part comes before reserve. It chooses the level of each message, by the rule of drivers.Turns.
local maxAhead, levelBelow = 9, {high = 'normal', normal = 'low'}
local turns = prefix .. ':turns'

local function firstScore()
  return tonumber(redis.call('ZRANGE', delayed, 0, 0, 'WITHSCORES')[2] or math.huge)
end

-- release makes a due message ready. It returns false for a message that the caller must push to the list.
-- The field deferred counts only for the delivery that has set it, because older hosts do not delete it.
local function release(id)
  local f = redis.pcall('HMGET', messages .. id, 'headers', 'deferred', 'n')
  local level = levelIn(f[1])
  if f[2] and f[2] == f[3] then
    redis.call('ZADD', delayed, deferredBase[level or 'normal'] + redis.call('INCR', prefix .. ':seq'), id)
    return true
  end
  return level and toBack(id, level)
end

local function releaseUrgent()
  for _, id in ipairs(redis.call('ZRANGEBYSCORE', urgent, '-inf', now, 'LIMIT', 0, 256)) do
    redis.call('ZREM', urgent, id)
    local due = tonumber(redis.call('ZSCORE', delayed, id) or math.huge)
    if due >= earliestDue and due <= now and not release(id) then toBack(id, 'high') end
  end
end

-- releaseDue moves some due messages to the end of their levels. At the front, many of them would hold
-- up new messages. It returns how many, and whether there are ready messages outside the list.
local function releaseDue()
  if firstScore() > now then return 0, false end
  local due, normal = redis.call('ZRANGEBYSCORE', delayed, earliestDue, now, 'LIMIT', 0, 256), {}
  if #due == 0 then return 0, true end
  redis.call('ZREM', delayed, unpack(due))
  for _, id in ipairs(due) do
    if not release(id) then normal[#normal + 1] = id end
  end
  if #normal > 0 then redis.call('RPUSH', ready, unpack(normal)) end
  releaseUrgent()
  return #due, firstScore() < earliestDue
end

local empty = {}

-- popFrom removes the first id of a range of scores, or else of the list.
local function popFrom(range)
  if empty[range or ready] then return false end
  local id
  if range then
    id = redis.call('ZRANGEBYSCORE', delayed, range[1], range[2], 'LIMIT', 0, 1)[1]
    if id then redis.call('ZREM', delayed, id) end
  else
    id = redis.call('LPOP', ready)
  end
  empty[range or ready] = not id
  return id
end

-- popLevel alternates between the deferred messages of a level and the others. ahead.owed has a letter
-- for each level whose others come next.
local function popLevel(ahead, level)
  local letter = level:sub(1, 1)
  local id = not ahead.owed:find(letter, 1, true) and popFrom(deferredRange[level])
  if id then
    ahead.owed = ahead.owed .. letter
    return id
  end
  ahead.owed = ahead.owed:gsub(letter, '')
  return popFrom(levelRange[level]) or popFrom(deferredRange[level])
end

-- popInTurn removes the next id of a level or of the levels below it. ahead has for each level how many
-- of its messages went first since the last turn of the lower ones.
local function popInTurn(ahead, level)
  local below = levelBelow[level]
  if not below then return popLevel(ahead, level) end
  if ahead[level] >= maxAhead then
    ahead[level] = 0
    local id = popInTurn(ahead, below)
    if id then return id end
  end
  local id = popLevel(ahead, level)
  ahead[level] = id and ahead[level] + 1 or 0
  return id or popInTurn(ahead, below)
end

local function readTurns()
  local f = redis.call('HMGET', turns, 'high', 'normal', 'owed')
  return {high = tonumber(f[1]) or 0, normal = tonumber(f[2]) or 0, owed = f[3] or ''}
end

-- An owed turn is kept while only the list has messages. Otherwise two deferred ones could starve the list.
local function writeTurns(ahead)
  if firstScore() < earliestDue then
    redis.call('HSET', turns, 'high', ahead.high, 'normal', ahead.normal, 'owed', ahead.owed)
  elseif ahead.owed ~= '' and redis.call('EXISTS', ready) == 1 then
    redis.call('HSET', turns, 'high', 0, 'normal', 0, 'owed', ahead.owed)
  else
    redis.call('UNLINK', turns)
  end
end

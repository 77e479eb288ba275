-- This part comes before reserve. It chooses the level of each message, by the rule of drivers.Turns.
local maxAhead, levelBelow = 9, {high = 'normal', normal = 'low'}
local turns = prefix .. ':turns'

local function firstScore()
  return tonumber(redis.call('ZRANGE', delayed, 0, 0, 'WITHSCORES')[2] or math.huge)
end

local function releaseUrgent()
  for _, id in ipairs(redis.call('ZRANGEBYSCORE', urgent, '-inf', now, 'LIMIT', 0, 256)) do
    redis.call('ZREM', urgent, id)
    local due = tonumber(redis.call('ZSCORE', delayed, id) or math.huge)
    if due >= earliestDue and due <= now then toBack(id, 'high') end
  end
end

-- releaseDue moves some due messages to the end of their levels. At the front, many of them would hold
-- up new messages. It returns how many, and whether another level than normal has ready messages.
local function releaseDue()
  if firstScore() > now then return 0, false end
  local due, normal = redis.call('ZRANGEBYSCORE', delayed, earliestDue, now, 'LIMIT', 0, 256), {}
  if #due == 0 then return 0, true end
  redis.call('ZREM', delayed, unpack(due))
  for _, id in ipairs(due) do
    local level = levelOf(id)
    if level then toBack(id, level) else normal[#normal + 1] = id end
  end
  if #normal > 0 then redis.call('RPUSH', ready, unpack(normal)) end
  releaseUrgent()
  return #due, firstScore() < earliestDue
end

local emptyLevels = {}

local function popLevel(level)
  if emptyLevels[level] then return false end
  local range, id = levelRange[level], nil
  if range then
    id = redis.call('ZRANGEBYSCORE', delayed, range[1], range[2], 'LIMIT', 0, 1)[1]
    if id then redis.call('ZREM', delayed, id) end
  else
    id = redis.call('LPOP', ready)
  end
  emptyLevels[level] = not id
  return id
end

-- popInTurn removes the next id of a level or of the levels below it. ahead has for each level how many
-- of its messages went first since the last turn of the lower ones.
local function popInTurn(ahead, level)
  local below = levelBelow[level]
  if not below then return popLevel(level) end
  if ahead[level] >= maxAhead then
    ahead[level] = 0
    local id = popInTurn(ahead, below)
    if id then return id end
  end
  local id = popLevel(level)
  ahead[level] = id and ahead[level] + 1 or 0
  return id or popInTurn(ahead, below)
end

local function readTurns()
  local f = redis.call('HMGET', turns, 'high', 'normal')
  return {high = tonumber(f[1]) or 0, normal = tonumber(f[2]) or 0}
end

local function writeTurns(ahead)
  if firstScore() < earliestDue then
    redis.call('HSET', turns, 'high', ahead.high, 'normal', ahead.normal)
  else
    redis.call('UNLINK', turns)
  end
end

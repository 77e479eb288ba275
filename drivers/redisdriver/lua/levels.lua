-- This part comes before the scripts that make messages wait. The list has the ready messages of
-- the level normal. The other levels are in the set of delayed messages, each level in its
-- own range of negative scores. So a host that knows no priorities takes them for due, and runs them.
local levelBase = {high = -3e15, low = -2e15}
local levelRange = {high = {'-inf', '(-2e15'}, low = {'-2e15', '(-1e15'}}
-- Deferred messages that are due have ranges of their own. An older host takes them for due too.
local deferredBase = {high = -10e14, normal = -8e14, low = -6e14}
local deferredRange = {high = {'-10e14', '(-8e14'}, normal = {'-8e14', '(-6e14'}, low = {'-6e14', '(-4e14'}}
local earliestDue = -4e14
-- A second index of the delayed messages of the level high, so that other due ones do not hide them.
local urgent = prefix .. ':urgent'

-- levelIn returns 'high', 'low' or false for the headers of a message.
local function levelIn(headers)
  local level = type(headers) == 'string' and string.find(headers, '"Guesthand-Priority"', 1, true)
    and string.match(headers, '[{,]%s*"Guesthand%-Priority"%s*:%s*%[?%s*"(%l+)"')
  return levelBase[level] and level or false
end

local function levelOf(id)
  return levelIn(redis.pcall('HGET', messages .. id, 'headers'))
end

-- toBack makes a message ready, after the others of its level. It returns whether workers must be woken.
local function toBack(id, level)
  if not level then return redis.call('RPUSH', ready, id) == 1 end
  redis.call('ZADD', delayed, levelBase[level] + redis.call('INCR', prefix .. ':seq'), id)
  return true
end

-- toFront makes a message ready, before the others of its level.
local function toFront(id)
  local level = levelOf(id)
  if level then
    redis.call('ZADD', delayed, levelBase[level], id)
  else
    redis.call('LPUSH', ready, id)
  end
end

-- delayUntil makes a message wait until a time.
local function delayUntil(id, level, due)
  redis.call('ZADD', delayed, due, id)
  if level == 'high' then redis.call('ZADD', urgent, due, id) end
end

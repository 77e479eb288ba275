-- This part comes before the scripts that know subqueues. The set has the names of all subqueues.
local subqueues = prefix .. ':sub'

-- setAside adds a message to a subqueue. Its place is the number that Send gave it. A message of
-- another producer gets the next number.
local function setAside(id, name)
  local key = messages .. id
  local place = redis.call('HGET', key, 'place') or id
  if not string.match(place, '^%d+$') or #tostring(place) > 15 then
    place = redis.call('INCR', prefix .. ':seq')
  end
  redis.call('HSET', key, 'subqueue', name, 'place', place)
  redis.call('ZADD', subqueues .. ':' .. name, place, id)
  redis.call('SADD', subqueues, name)
end

-- subqueueOf returns the subqueue in which a message waits, or false.
local function subqueueOf(id)
  local name = redis.call('HGET', messages .. id, 'subqueue')
  return name and redis.call('ZSCORE', subqueues .. ':' .. name, id) and name
end

-- takeOut removes messages from a subqueue.
local function takeOut(name, ids)
  local key = subqueues .. ':' .. name
  if #ids > 0 then redis.call('ZREM', key, unpack(ids)) end
  if redis.call('EXISTS', key) == 0 then redis.call('SREM', subqueues, name) end
end

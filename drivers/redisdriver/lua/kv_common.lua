-- This part comes before the scripts of buckets. KEYS: 1 the values (a hash), 2 when they expire (a
-- sorted set, Unix ms), 3 the total bytes of keys and values.
local values, ends, size = KEYS[1], KEYS[2], KEYS[3]
local t = redis.call('TIME')
local now = t[1] * 1000 + math.floor(t[2] / 1000)

local function remove(key)
  local bytes = #key + redis.call('HSTRLEN', values, key)
  if redis.call('HDEL', values, key) == 0 then return 0 end
  redis.call('ZREM', ends, key)
  if redis.call('DECRBY', size, bytes) <= 0 then redis.call('DEL', size) end
  return 1
end

-- purge deletes up to most expired values, oldest first.
local function purge(most)
  local over = redis.call('ZRANGEBYSCORE', ends, '-inf', now, 'LIMIT', 0, most)
  for _, key in ipairs(over) do
    -- The server may have evicted the values. Their times must go too, or every call would find them again.
    if remove(key) == 0 then redis.call('ZREM', ends, key) end
  end
  return #over
end

local function live(key)
  local till = redis.call('ZSCORE', ends, key)
  return (not till or tonumber(till) > now) and redis.call('HEXISTS', values, key) == 1
end

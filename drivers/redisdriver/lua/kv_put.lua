-- Stores a value. ARGV: 1 key, 2 value, 3 ttl in ms or 0, 4 largest number of keys or 0, 5 largest
-- number of bytes or 0, 6 the reserve in bytes if the server is full, else 0, 7 'create' to store only if
-- the key has no value, or 'replace' to store only if it has the value 8.
-- KEYS: 4 the bucket's least size since the server became full.
-- Returns 1 stored, 0 the condition does not hold, -1 over the quota, -2 over the reserve. Expired values
-- do not count.
local key, value, ttl = ARGV[1], ARGV[2], tonumber(ARGV[3])
local maxkeys, maxbytes, reserve = tonumber(ARGV[4]), tonumber(ARGV[5]), tonumber(ARGV[6])
purge(100)
local there = live(key)
if there and ARGV[7] == 'create' then return 0 end
if ARGV[7] == 'replace' and not (there and redis.call('HGET', values, key) == ARGV[8]) then return 0 end
if not there then remove(key) end

local grown = #value
if there then grown = grown - redis.call('HSTRLEN', values, key) else grown = grown + #key end

local function fits()
  return (maxkeys <= 0 or redis.call('HLEN', values) + (there and 0 or 1) <= maxkeys)
    and (maxbytes <= 0 or tonumber(redis.call('GET', size) or 0) + grown <= maxbytes)
end
while not fits() do
  if purge(1000) == 0 then return -1 end
end
if reserve > 0 then
  local perkey = 200 -- about what the server needs for a key beside its bytes
  local used = tonumber(redis.call('GET', size) or 0) + perkey * redis.call('HLEN', values)
  local least = math.min(used, tonumber(redis.call('GET', KEYS[4]) or used))
  local more = grown + (there and 0 or perkey)
  if more > 0 and used + more > least + reserve then return -2 end
  redis.call('SET', KEYS[4], least)
else
  redis.call('DEL', KEYS[4])
end
redis.call('HSET', values, key, value)
redis.call('INCRBY', size, grown)
if ttl > 0 then redis.call('ZADD', ends, now + ttl + 1, key) else redis.call('ZREM', ends, key) end
return 1

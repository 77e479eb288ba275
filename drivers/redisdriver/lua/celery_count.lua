-- Counts a task for its chord, in the keys that Celery's Redis backend uses, so that Celery's workers can count the others.
-- KEYS: the group. ARGV: the task's id, its index, its entry, '1' if entries are ordered, and how long to keep them in ms, or 0.
-- Returns nothing, or the saved group and all entries if this task completes the chord.
local group = KEYS[1]
local entries, added, size, counted, claim = group .. '.j', group .. '.t', group .. '.s', group .. '.d', group .. '.c'
local member = ARGV[1] .. ':' .. ARGV[2]
local claimant = redis.call('GET', claim)
if claimant == 'done' then return {} end

local kind = redis.call('TYPE', entries).ok
local ordered = kind == 'zset' or (kind == 'none' and ARGV[4] == '1')
if redis.call('SISMEMBER', counted, member) == 0 then
  if ordered then redis.call('ZADD', entries, ARGV[2], ARGV[3]) else redis.call('RPUSH', entries, ARGV[3]) end
  redis.call('SADD', counted, member)
end
if ARGV[5] ~= '0' then
  for _, key in ipairs({group, entries, added, size, counted}) do redis.call('PEXPIRE', key, ARGV[5]) end
end

local total = tonumber(redis.call('GET', size) or math.huge) + tonumber(redis.call('GET', added) or 0)
if redis.call(ordered and 'ZCARD' or 'LLEN', entries) ~= total then return {} end
-- The claim names the task, so that its next delivery goes on at once after a crash.
if claimant and claimant ~= member then return {} end
redis.call('SET', claim, member, 'EX', 10)
local all = redis.call(ordered and 'ZRANGE' or 'LRANGE', entries, 0, -1)
table.insert(all, 1, redis.call('GET', group) or '')
return all

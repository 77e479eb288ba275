-- Sends a dead letter's message again. ARGV: 2 entry, 3 headers, 4 carry, 5 job, 6 id.
-- Returns 1, or 0 if there is no such entry.
local letter = deads .. ARGV[2]
if redis.call('ZSCORE', dead, ARGV[2]) == false or redis.call('EXISTS', letter) == 0 then return 0 end
local id = redis.call('INCR', prefix .. ':seq')
local key = messages .. id
redis.call('RENAME', letter, key)
redis.call('HDEL', key, 'stored', 'key', 'subqueue', 'place',
  'Guesthand-Death-Reason', 'Guesthand-Death-Outcome', 'Guesthand-Death-Cause', 'Guesthand-Death-Queue',
  'Guesthand-Death-Time', 'Guesthand-Death-Digest', 'Guesthand-Death-Worker', 'Guesthand-Death-Attempt')
redis.call('HSET', key, 'headers', ARGV[3], 'carry', ARGV[4], 'job', ARGV[5], 'id', ARGV[6],
  'stalls', 0, 'n', 0, 'at', now)
redis.call('ZREM', dead, ARGV[2])
if toBack(id, levelIn(ARGV[3])) then wake() end
return 1

-- Moves one task from one of Celery's lists into the hash :intake. ARGV: 2 the list, 3 the task.
-- Returns the task's number there, or 0 if the task has left the list.
if redis.call('LREM', ARGV[2], -1, ARGV[3]) == 0 then return 0 end
local number = redis.call('INCR', prefix .. ':seq')
redis.call('HSET', prefix .. ':intake', number, ARGV[3])
return number

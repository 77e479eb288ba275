-- Deletes the counts of a chord whose body is on its way. Like Celery, it keeps late duplicates out for five minutes.
local group = KEYS[1]
redis.call('UNLINK', group .. '.j', group .. '.t', group .. '.s', group .. '.d')
return redis.call('SET', group .. '.c', 'done', 'EX', 300)

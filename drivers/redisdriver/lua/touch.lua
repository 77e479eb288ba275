-- Writes something and leaves nothing behind. WAIT waits only for the writes of its own connection. A repeated call may
-- write nothing, because the first one has done the work. Its WAIT must still cover that work.
redis.call('SET', KEYS[1], '')
return redis.call('DEL', KEYS[1])

-- Deletes all values. KEYS: all keys of the bucket. UNLINK frees their memory in the background, so a
-- large bucket does not block the server.
return redis.call('UNLINK', unpack(KEYS))

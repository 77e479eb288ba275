-- ARGV: 1 key, 2 anything, or missing. Returns nil if the key has no value. Otherwise it returns the value,
-- or with ARGV[2] the milliseconds until the value expires, which are 0 if it never does.
if not live(ARGV[1]) then return false end
if ARGV[2] then return tonumber(redis.call('ZSCORE', ends, ARGV[1]) or now) - now end
return redis.call('HGET', values, ARGV[1])

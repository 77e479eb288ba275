-- Deletes expired values. ARGV: 1 how many at most. Returns how many there were, or -1 if the bucket is empty.
if redis.call('EXISTS', values, ends) == 0 then return -1 end
return purge(tonumber(ARGV[1]))

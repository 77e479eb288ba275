-- Stores revocations for hosts that start later. ARGV: 1 how many to keep, 2 the time in Unix ms, then their names.
for i = 3, #ARGV do
  redis.call('ZADD', KEYS[1], ARGV[2], ARGV[i])
end
return redis.call('ZREMRANGEBYRANK', KEYS[1], 0, -1 - tonumber(ARGV[1]))

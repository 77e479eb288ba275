-- Writes one of the few small keys that a queue needs even on a full server. ARGV: 1 the command, then
-- its arguments after the key. Returns the command's answer.
return redis.call(ARGV[1], KEYS[1], unpack(ARGV, 2))

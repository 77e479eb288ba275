-- Returns how many messages are ready, leased, delayed, delayed and not due yet, and dead.
local waiting = redis.call('LLEN', ready)
for _, name in ipairs(redis.call('SMEMBERS', subqueues)) do
  waiting = waiting + redis.call('ZCARD', subqueues .. ':' .. name)
end
return {waiting, redis.call('ZCARD', leased), redis.call('ZCARD', delayed),
  redis.call('ZCOUNT', delayed, '(' .. now, '+inf'), redis.call('ZCARD', dead)}

-- Returns the number of values, and their bytes. KEYS: as in kv_common.lua.
return {redis.call('HLEN', KEYS[1]), tonumber(redis.call('GET', KEYS[3]) or 0)}

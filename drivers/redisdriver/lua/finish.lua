-- Deletes finished messages. ARGV from 2: id and token of each.
-- Returns for each: 1 deleted, 0 another worker has the lease or none, -1 there is no such message.
local out, keys, ids, count, call = {}, {}, {}, 0, redis.call
for i = 2, #ARGV, 2 do
  local key = messages .. ARGV[i]
  local lease = call('HGET', key, 'lease')
  if lease == ARGV[i + 1] then
    count = count + 1
    keys[count], ids[count], out[i / 2] = key, ARGV[i], 1
  elseif lease or call('EXISTS', key) == 1 then
    out[i / 2] = 0
  else
    out[i / 2] = -1
  end
end
if count > 0 then
  redis.call('UNLINK', unpack(keys))
  redis.call('ZREM', leased, unpack(ids))
end
return out

-- Deletes expired values. ARGV: 1 how many at most. Returns how many there were, or -1 if the bucket is empty,
-- and the milliseconds until the next value expires, or -1 if none does.
local function first() return tonumber(redis.call('ZRANGE', ends, 0, 0, 'WITHSCORES')[2] or '') end
local till, purged = first(), 0
if not till then return {redis.call('EXISTS', values) - 1, -1} end
if till <= now then
  purged = purge(tonumber(ARGV[1]))
  till = first()
end
return {purged, till and math.max(0, till - now) or -1}

-- Stores results as Celery's backend does. ARGV: for each key its value, how long to keep it in ms or 0, and '1' if it
-- is only for a task that waits.
local waiting = {PENDING = true, RECEIVED = true, RETRY = true, REJECTED = true}
for i, key in ipairs(KEYS) do
  local value, keep, ifWaiting = ARGV[3 * i - 2], ARGV[3 * i - 1], ARGV[3 * i] == '1'
  local stored = redis.call('GET', key)
  local state = string.match(stored or '', '^{"status": ?"(%u+)"')
  if state ~= 'SUCCESS' and (not ifWaiting or not stored or waiting[state]) then
    redis.call('PUBLISH', key, value) -- first, so that a try that may not publish stores nothing
    redis.call('SET', key, value)
    if keep ~= '0' then redis.call('PEXPIRE', key, keep) end
  end
end
return 0

-- Stores results as Celery's backend does. ARGV: for each key its value, and how long to keep it in ms, or 0.
for i, key in ipairs(KEYS) do
  local value, keep = ARGV[2 * i - 1], ARGV[2 * i]
  if not string.find(redis.call('GET', key) or '', '^{"status": ?"SUCCESS"') then
    redis.call('PUBLISH', key, value) -- first, so that a try that may not publish stores nothing
    redis.call('SET', key, value)
    if keep ~= '0' then redis.call('PEXPIRE', key, keep) end
  end
end
return 0

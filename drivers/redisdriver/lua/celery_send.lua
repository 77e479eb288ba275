-- Adds tasks to Celery's lists. ARGV: for each task its list and its envelope. Like send, it returns the duplicates.
for i = 2, #ARGV, 2 do
  redis.call('LPUSH', ARGV[i], ARGV[i + 1])
end
wake()
return {}

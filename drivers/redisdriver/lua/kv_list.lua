-- Lists keys. ARGV: 1 the pattern, 2 how many keys are enough, 3 the server that made the cursor, 4 the cursor of HSCAN, or ''
-- after its end, 5... keys that an earlier call has found beyond its limit.
-- Returns the server, the cursor and the keys that have a value, or nil if the bucket has no values.
if redis.call('EXISTS', values) == 0 then return false end
local enough, cursor = tonumber(ARGV[2]), ARGV[4]
-- Each server process orders a hash in its own way. So after a restart or failover, the scan must begin again.
local server = string.match(redis.call('INFO', 'server'), 'run_id:(%x+)') or ''
if server ~= ARGV[3] and cursor ~= '' then cursor = '0' end

local answer = {server, ''}
local function add(key)
  if live(key) then answer[#answer + 1] = key end
end
for i = 5, #ARGV do add(ARGV[i]) end
-- HSCAN cannot stop at a limit, and copies the values of the keys that it finds. So the steps are small.
for _ = 1, 128 do
  if cursor == '' or #answer - 2 >= enough then break end
  local step = redis.call('HSCAN', values, cursor, 'MATCH', ARGV[1], 'COUNT', 32)
  for i = 1, #step[2], 2 do add(step[2][i]) end
  cursor = step[1] == '0' and '' or step[1]
end
answer[2] = cursor
return answer

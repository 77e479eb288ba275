-- Lists the tasks in :intake, which are few. ARGV: 5 the number after which to begin. The value for a cursor is a task's number.
local intake, numbers, out = prefix .. ':intake', {}, {0}
for _, field in ipairs(redis.call('HKEYS', intake)) do
  if (tonumber(field) or 0) > tonumber(ARGV[5]) then numbers[#numbers + 1] = field end
end
table.sort(numbers, function(a, b) return tonumber(a) < tonumber(b) end)
for i = 1, math.min(#numbers, most) do
  local task = redis.call('HGET', intake, numbers[i])
  out[#out + 1] = {task, #task, numbers[i]}
  room = room - #task
  if room <= 0 then break end
end
if #out - 1 < #numbers then out[1] = 1 end
return out

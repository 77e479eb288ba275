-- Lists one of Celery's lists, from its oldest task at the right end. ARGV: 5 the list, 6 the place of the last listed task,
-- counted from 1, or 0, 7 the length of the list then, 8 the SHA-1 of that task, 9 that of the next task.
-- The values for a cursor are the same.
local list, place, formerLength, last, following = ARGV[5], tonumber(ARGV[6]), tonumber(ARGV[7]), ARGV[8], ARGV[9]
local length = redis.call('LLEN', list)
-- Tasks can be large, so few are read at a time. restored is how many tasks may have come back to the right end.
local step, restored = 25, 10

local function digestAt(at)
  return at >= 1 and redis.sha1hex(redis.call('LINDEX', list, -at) or '')
end

-- locate returns how many tasks are before the next one now. If the search has used up the room, locate returns false and
-- the place at which to go on.
local function locate()
  if place == 0 then return 0 end
  for _, guess in ipairs({place, place + length - formerLength}) do
    if digestAt(guess) == last or (guess < length and digestAt(guess + 1) == following) then return guess end
  end
  local highest = math.min(place + restored, length)
  while highest > 0 do
    if room <= 0 then return false, highest end
    for _, task in ipairs(redis.call('LRANGE', list, -highest, -math.max(1, highest - step + 1))) do
      local digest = redis.sha1hex(task)
      if digest == following then return highest - 1 end
      if digest == last then return highest end
      highest, room = highest - 1, room - #task - 100
    end
  end
  return 0 -- both tasks have left, and so have all before them
end

local from, goOnAt = locate()
if not from then return {1, {false, ARGV[3] - room, goOnAt, length, last, following}} end
local out, count = {0}, math.min(most, step, length - from)
if count <= 0 then return out end
local tasks = redis.call('LRANGE', list, -math.min(from + count + 1, length), -from - 1)
for i = #tasks, #tasks - count + 1, -1 do
  from, room = from + 1, room - #tasks[i]
  out[#out + 1] = {tasks[i], #tasks[i], from, length, redis.sha1hex(tasks[i]), redis.sha1hex(tasks[i - 1] or '')}
  if room <= 0 then break end
end
if from < length then out[1] = 1 end
return out

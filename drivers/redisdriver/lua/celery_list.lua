-- Lists one of Celery's lists, from its oldest task at the right end. Tasks leave only there.
-- ARGV: 5 the list, 6 the place of the last listed task, counted from 1, or 0, 7 the length of the list then, 8 the SHA-1 of
-- that task. The values for a cursor are the same.
local list, place, formerLength, digest = ARGV[5], tonumber(ARGV[6]), tonumber(ARGV[7]), ARGV[8]
local length = redis.call('LLEN', list)
-- Tasks can be large, so few are read at a time. restored is how many tasks may have come back to the right end.
local step, restored = 25, 10

local function isAt(guess)
  return guess >= 1 and redis.sha1hex(redis.call('LINDEX', list, -guess) or '') == digest
end

-- locate returns the present place of the last listed task, or 0 if it has left. If the search has used up the room, locate
-- returns false and the place at which to go on.
local function locate()
  if place == 0 or isAt(place) then return place end
  if isAt(place + length - formerLength) then return place + length - formerLength end
  local highest = math.min(place + restored, length)
  while highest > 0 do
    if room <= 0 then return false, highest end
    for _, task in ipairs(redis.call('LRANGE', list, -highest, -math.max(1, highest - step + 1))) do
      if redis.sha1hex(task) == digest then return highest end
      highest, room = highest - 1, room - #task - 100
    end
  end
  return 0
end

local from, goOnAt = locate()
if not from then return {1, {false, ARGV[3] - room, goOnAt, length, digest}} end
local out = {0}
if from >= length then return out end
local tasks = redis.call('LRANGE', list, -math.min(from + math.min(most, step), length), -from - 1)
for i = #tasks, 1, -1 do
  from, room = from + 1, room - #tasks[i]
  out[#out + 1] = {tasks[i], #tasks[i], from, length, redis.sha1hex(tasks[i])}
  if room <= 0 then break end
end
if from < length then out[1] = 1 end
return out

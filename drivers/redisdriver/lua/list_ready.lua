-- Lists the list of ready messages. Its indexes change whenever a message leaves, so a cursor also names the last listed
-- message and the next one. Each comes with its number of deliveries, because a message can leave and join the list again.
-- ARGV: 5 the index of the next message, 6 the length of the list then, 7 and 8 the id and the deliveries of the last
-- message, 9 and 10 those of the next message. The values for a cursor are the same.
local length, index, formerLength = redis.call('LLEN', ready), tonumber(ARGV[5]), tonumber(ARGV[6])
local window, windows = 1000, 16

local function deliveries(id)
  return redis.pcall('HMGET', messages .. id, 'n')[1] or ''
end

-- locate returns the present index of a message that had the index was, or false if the message has left its place.
local function locate(id, n, was)
  if deliveries(id) ~= n then return false end
  for _, guess in ipairs({was, was + length - formerLength}) do
    if guess >= 0 and redis.call('LINDEX', ready, guess) == id then return guess end
  end
  if redis.call('EXISTS', messages .. id) == 0 then return false end
  -- Messages have both left and arrived. The departures have moved this message towards the front.
  local to = math.min(was + 100, length - 1)
  for _ = 1, windows do
    if to < 0 then break end
    local from = math.max(0, to - window + 1)
    for i, other in ipairs(redis.call('LRANGE', ready, from, to)) do
      if other == id then return from + i - 1 end
    end
    to = from - 1
  end
  return redis.call('LPOS', ready, id)
end

-- If both messages have left, so have all before them, and the rest of the list is at the front.
local function start()
  if index == 0 then return 0 end
  local next = locate(ARGV[9], ARGV[10], index)
  return next or (locate(ARGV[7], ARGV[8], index - 1) or -1) + 1
end

local from = start()
local ids, out = redis.call('LRANGE', ready, from, from + most), {0}
for i = 1, math.min(#ids, most) do
  local m, size = describe(ids[i])
  local next = ids[i + 1] or ''
  out[#out + 1] = {m, size, from + i, length, ids[i], deliveries(ids[i]), next, deliveries(next)}
  if room <= 0 then break end
end
if from + #out - 1 < length then out[1] = 1 end
return out

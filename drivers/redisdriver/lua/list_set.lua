-- Lists a range of a sorted set. ARGV: 5 the set, 6 the last score before the range or '', 7 the last score of the range,
-- 8 and 9 the score and the id after which to begin, or ''. In 6 and 7, 'now' is the server's time.
-- The values for a cursor are the score and the id.
local set, score, last = ARGV[5], ARGV[8], ARGV[9]

local function countUpTo(limit)
  if limit == '' then return 0 end
  return redis.call('ZCOUNT', set, '-inf', limit == 'now' and now or limit)
end

-- isAfter compares as the set does. Lua's own comparison depends on the server's locale.
local function isAfter(a, b)
  for i = 1, math.min(#a, #b) do
    if a:byte(i) ~= b:byte(i) then return a:byte(i) > b:byte(i) end
  end
  return #a > #b
end

-- rankAfter returns the rank of the first message after the cursor. The cursor's own message may be gone.
local function rankAfter()
  if score == '' then return 0 end
  local low, high = countUpTo('(' .. score), countUpTo(score)
  while low < high do
    local middle = math.floor((low + high) / 2)
    if isAfter(redis.call('ZRANGE', set, middle, middle)[1], last) then high = middle else low = middle + 1 end
  end
  return low
end

local from, to = math.max(countUpTo(ARGV[6]), rankAfter()), countUpTo(ARGV[7])
if from >= to then return {0} end
local members, out = redis.call('ZRANGE', set, from, math.min(from + most, to) - 1, 'WITHSCORES'), {0}
for i = 1, #members, 2 do
  local m, size = describe(members[i])
  out[#out + 1] = {m, size, members[i + 1], members[i]}
  if room <= 0 then break end
end
if from + #out - 1 < to then out[1] = 1 end
return out

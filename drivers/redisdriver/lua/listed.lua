-- This part comes before the scripts that list messages. They only read. Each returns 1 if more may follow or else 0, and
-- then a row for each message: what was read, its size, and the values for a cursor.
-- ARGV: 2 how many messages, 3 the bytes after which to stop, 4 how many bytes of each payload to return.
local most, room, cut = tonumber(ARGV[2]), tonumber(ARGV[3]), tonumber(ARGV[4])

-- describe returns a message as reserve does, and the size of its payload. The message is false if it does not wait.
local function describe(id)
  local key = messages .. id
  local f = redis.pcall('HMGET', key, 'lease', 'n', 'payload', 'headers', 'job', 'id', 'at', 'stalls', 'carry')
  if f.err or f[1] or redis.call('EXISTS', key) == 0 then return false, 0 end
  local payload = f[3] or ''
  room = room - #payload - #(f[4] or '')
  return {id, f[2] or 0, payload:sub(1, cut), f[4], f[5], f[6], f[7] or 0, f[8], 0, f[9], false}, #payload
end

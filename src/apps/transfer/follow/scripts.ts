/**
 * The scripts through which a following import writes. KEYS[1] is the position key, whose value is a stamp, a space
 * and JSON. Each script returns the value that it leaves, which is empty if the key is absent.
 */

/** ARGV[1] is the value that this importer last wrote. If the key holds any other, the script does nothing. */
const fence = `
local found = redis.call('GET', KEYS[1]) or ''
if found ~= ARGV[1] then return found end`;

/** ARGV: an owner and a phase. Stamps the position with the owner, if it is still in that phase. */
export const takeOverScript = `
local found = redis.call('GET', KEYS[1]) or ''
if found:find(ARGV[1], 1, true) or not found:find('"phase":"' .. ARGV[2] .. '"', 1, true) then return found end
found = ARGV[1] .. found:match(' .*')
redis.call('SET', KEYS[1], found)
return found`;

const stride = 250;

/**
 * Applies a batch and stores the new position. ARGV: the old position value, the new value, and then each command,
 * preceded by its argument count.
 *
 * The position key is deleted while the commands run, so FLUSHALL and SWAPDB cannot affect it. A failed command is not
 * rolled back, so its error is stored in the position, where it survives a lost reply. `spread` replaces `unpack`,
 * which is limited to 8,000 values.
 */
export const commitScript = `${fence}
local A = ARGV
local function spread(first, last, ...)
  if last < first then return ... end
  if last - first < ${stride} then return spread(first, last - 1, A[last], ...) end
  local i = last - ${stride}
  return spread(first, i, ${Array.from({ length: stride }, (_, i) => `A[i+${i + 1}]`).join(',')}, ...)
end
redis.call('DEL', KEYS[1])
local value, at = A[2], 3
while at <= #A do
  local last, reply = at + A[at]
  if last - at < 7000 then reply = redis.pcall(unpack(A, at + 1, last)) else reply = redis.pcall(spread(at + 1, last)) end
  if type(reply) == 'table' and reply.err then
    local refusal = {A[at + 1], last > at + 1 and A[at + 2]:sub(1, 61) or '', reply.err}
    value = value:gsub('"phase":"%a+"', '"phase":"failed"', 1)
    value = value:sub(1, -2) .. ',"refusal":' .. cjson.encode(refusal) .. '}'
    break
  end
  at = last + 1
end
redis.call('SELECT', 0)
if value ~= '' then redis.call('SET', KEYS[1], value) end
return value`;

/**
 * Restores the real expiry dates of keys. ARGV: the position value, a database, the shift, 1 if hash fields may have
 * TTLs, the bounds of two ranges of shifted dates, and the keys. Returns the number of dates changed, or the current
 * position value if the importer is fenced.
 */
export const unshiftScript = `${fence}
redis.call('SELECT', ARGV[2])
local shift, count = tonumber(ARGV[3]), 0
local after, before, cutAfter, cutBefore = tonumber(ARGV[5]), tonumber(ARGV[6]), tonumber(ARGV[7]), tonumber(ARGV[8])
local function isShifted(date)
  return (date > after and date < before) or (date > cutAfter and date < cutBefore)
end
local function real(date)
  count = count + 1
  return string.format('%.0f', date - shift)
end
for i = 9, #ARGV do
  local key, cursor = ARGV[i], '0'
  while ARGV[4] == '1' and redis.call('TYPE', key).ok == 'hash' do
    local page = redis.call('HSCAN', key, cursor, 'COUNT', 1000, 'NOVALUES')
    local fields = page[2]
    for j, date in ipairs(#fields > 0 and redis.call('HPEXPIRETIME', key, 'FIELDS', #fields, unpack(fields)) or {}) do
      if isShifted(date) then redis.call('HPEXPIREAT', key, real(date), 'FIELDS', 1, fields[j]) end
    end
    cursor = page[1]
    if cursor == '0' then break end
  end
  local date = redis.call('PEXPIRETIME', key)
  if isShifted(date) then redis.call('PEXPIREAT', key, real(date)) end
end
return count`;

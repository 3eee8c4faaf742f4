/** The scripts for `deadLetter`. They keep payloads on the node, so they work for any size and have short replies. */

/**
 * KEYS: stream, dead letters. ARGV: group, id, fields to append. It adds first, so that a failure leaves the entry
 * pending. Lua cannot pass on more than about 8,000 values, so the dead letter of a wider entry has only those fields.
 * They come last, so that they override the entry's own fields of the same names.
 */
export const moveEntry = `
if #redis.call('xpending', KEYS[1], ARGV[1], ARGV[2], ARGV[2], 1) == 0 then return 0 end
local row = redis.call('xrange', KEYS[1], ARGV[2], ARGV[2])[1]
local fields = row and #row[2] <= 7000 and row[2] or {}
for i = 3, #ARGV do table.insert(fields, ARGV[i]) end
redis.call('xadd', KEYS[2], '*', unpack(fields))
return redis.call('xack', KEYS[1], ARGV[1], ARGV[2])`;

/** As the last field of an entry, it names the only group whose workers handle that entry. */
export const onlyForGroup = '(only for group)';

/**
 * KEYS: stream, dead letters. ARGV: the owner of retries, and a range of letters. Puts back up to 100 letters or about
 * 1 MB, and returns their number and the range that remains. A letter is deleted last, so that a failure loses none.
 *
 * A job normally returns as a new entry. If other groups would get that too, or the letter lacks the fields, then the
 * original becomes pending again for the letter's group. Without an original, the new entry names that group.
 * An entry counts as the original only if its fields match, because several streams may share the dead letters.
 */
export const putBack = `
local stream, letters = KEYS[1], KEYS[2]
local groups = {}
if redis.call('exists', stream) == 1 then
  for i, info in ipairs(redis.call('xinfo', 'groups', stream)) do groups[i] = info[2] end
end

local function popField(fields, name)
  if fields[#fields - 1] ~= name then return nil end
  local value = table.remove(fields)
  table.remove(fields)
  return value
end

local function isCopy(fields, original)
  if #fields == 0 then return #original > 7000 end
  for i = 1, math.max(#fields, #original) do
    if fields[i] ~= original[i] then return false end
  end
  return true
end

local function restore(fields)
  popField(fields, 'sourceError')
  local encodedId = popField(fields, 'sourceId') or ''
  local id = string.match(encodedId, '^"?(%d+%-%d+)"?$')
  if not id then return false end
  local group, encodedGroup
  if fields[#fields - 3] == 'sourceKey' and fields[#fields - 1] == 'sourceGroup' then
    local decode = id == encodedId and tostring or cjson.decode
    encodedGroup = popField(fields, 'sourceGroup')
    group = decode(encodedGroup)
    if decode(popField(fields, 'sourceKey')) ~= stream then return false end
  end
  local row = redis.call('xrange', stream, id, id)[1]
  local hasOriginal = row and isCopy(fields, row[2])
  if hasOriginal and (#fields == 0 or group and #groups > 1) then
    for _, name in ipairs(groups) do
      if name == group or #groups == 1 then
        return redis.call('xclaim', stream, name, ARGV[1], 0, id, 'time', 0, 'retrycount', 0, 'force', 'justid')
      end
    end
  end
  if #fields == 0 then return false end
  if group and #groups > 1 then
    popField(fields, '${onlyForGroup}')
    table.insert(fields, '${onlyForGroup}')
    table.insert(fields, encodedGroup)
  end
  redis.call('xadd', stream, '*', unpack(fields))
  if hasOriginal then redis.call('xdel', stream, id) end
  return true
end

local start, count, bytes = ARGV[2], 0, 0
local last = redis.call('xrevrange', letters, ARGV[3], start, 'count', 1)[1]
for _ = 1, last and 100 or 0 do
  local letter = redis.call('xrange', letters, start, last[1], 'count', 1)[1]
  for _, text in ipairs(letter[2]) do bytes = bytes + #text end
  if restore(letter[2]) then count = count + redis.call('xdel', letters, letter[1]) end
  if letter[1] == last[1] then return {count} end
  start = '(' .. letter[1]
  if bytes > 1e6 then break end
end
return last and {count, start, last[1]} or {count}`;

/** Returns 1 if this user may run `moveEntry` on these KEYS. */
export const mayMoveEntries = `
local may = redis.acl_check_cmd
return may('xpending', KEYS[1], 'g') and may('xack', KEYS[1], 'g', '0') and may('xadd', KEYS[2], '*', 'f', 'v')`;

/** Runs the XREADGROUP or XAUTOCLAIM in ARGV, and returns only the id of its entry. */
export const takeId = `
local reply = redis.call(unpack(ARGV))
local row = reply and (ARGV[1] == 'XAUTOCLAIM' and reply or reply[1])[2][1]
return row and row[1]`;

/**
 * KEYS: list, dead letters, then the keys of a fence. ARGV: end, digest, the fence's values. Returns 1 if it has moved
 * the element, 0 if the fence does not hold, or the element's digest if that differs.
 */
export const moveElement = `
for i = 3, #KEYS do
  if redis.call('get', KEYS[i]) ~= ARGV[i] then return 0 end
end
local digest = redis.sha1hex(redis.call('lindex', KEYS[1], ARGV[1] == 'left' and 0 or -1) or '')
if digest ~= ARGV[2] then return digest end
return redis.call('lmove', KEYS[1], KEYS[2], ARGV[1], 'right') and 1`;

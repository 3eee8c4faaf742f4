/** The scripts for `deadLetter`. They keep payloads on the node, so they work for any size and have short replies. */

/**
 * KEYS: stream, dead letters. ARGV: group, id, encoded id. It adds first, so that a failure leaves the entry pending.
 * Lua cannot pass on more than about 8,000 values, so the dead letter of a wider entry has only the id. The id comes
 * last, so that it overrides the `sourceId` of a dead letter that was put back.
 */
export const moveEntry = `
if #redis.call('xpending', KEYS[1], ARGV[1], ARGV[2], ARGV[2], 1) == 0 then return 0 end
local row = redis.call('xrange', KEYS[1], ARGV[2], ARGV[2])[1]
local fields = row and #row[2] <= 7000 and row[2] or {}
table.insert(fields, 'sourceId')
table.insert(fields, ARGV[3])
redis.call('xadd', KEYS[2], '*', unpack(fields))
return redis.call('xack', KEYS[1], ARGV[1], ARGV[2])`;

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
 * KEYS: list, dead letters, optionally a fence's key. ARGV: end, digest, the fence's value. Returns 1 if it has moved
 * the element, 0 if the fence does not hold, or the element's digest if that differs.
 */
export const moveElement = `
if KEYS[3] and redis.call('get', KEYS[3]) ~= ARGV[3] then return 0 end
local digest = redis.sha1hex(redis.call('lindex', KEYS[1], ARGV[1] == 'left' and 0 or -1) or '')
if digest ~= ARGV[2] then return digest end
return redis.call('lmove', KEYS[1], KEYS[2], ARGV[1], 'right') and 1`;

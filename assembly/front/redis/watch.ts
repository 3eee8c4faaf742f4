/**
 * The keys that a connection watches.
 *
 * WATCH notes the revision of each key, in the format in which a COMMIT checks it (`watched`). So a change of the value
 * or of the deadline is a conflict, and the steps have no effect. The check is part of the entry, so it detects writes
 * made through any node. After a WATCH that failed, EXEC executes nothing until UNWATCH: a client that has pipelined
 * WATCH and EXEC relies on the check.
 *
 * An absent key has revision 0, so a key that is created and deleted again would pass its check, and two clients could
 * both take an item that one of them has deleted. So the front notices creations itself (absent-keys.ts), and gives
 * such a key a check that fails. An EXEC with absent keys first passes a read barrier, after which this node has
 * applied every write that any client could have seen before EXEC was sent. A key that is created and deleted after the
 * barrier can still pass, but the client cannot have acted on it.
 */
import { addAbsentKey, mayBeWrittenAfter, removeAbsentKey } from './absent-keys';
import { conn, connAnswered, Connection, Flag } from '../conn';
import { heapFree } from '../heap';
import { listBytes, listReserve, listAdvance } from '../lists';
import { putPadding } from '../operation';
import { Err } from '../../apply/errors';
import { lookUp } from '../../apply/reads';
import { asRequest, asList, LIST_HEADER, listEnd, requestSlot } from '../../apply/requests';
import { equal, pad4 } from '../../memory/memory';
import { published } from '../../table/version';
import { asPackedArg } from '../../apply/packed-arg';

/** A watched key and its revision. The key follows, padded to a multiple of 4. */
@unmanaged
class Check {
  keyLength: u32;

  // Accessors replace a u64 field, which the compiler would align to offset 8 instead of 4.
  get revision(): u64 {
    return load<u64>(changetype<usize>(this), 4);
  }
  set revision(revision: u64) {
    store<u64>(changetype<usize>(this), revision, 4);
  }
}

// @ts-ignore: decorator
@inline
function asCheck(at: usize): Check {
  return changetype<Check>(at);
}

/** The size of a check without its key. */
const CHECK_HEAD: u32 = 12;
/** Above this many watched keys, WATCH no longer checks whether a key is already watched: that would be too slow. */
const MAX_SEARCHED: u32 = 1_000;
/** WATCH also stops looking for already watched keys once it has compared this many key bytes. */
const MAX_COMPARED: u32 = 32 << 20;
/** The search for an already watched key first compares this many bytes at each end of the key. */
const END_BYTES: u32 = 16;
/** A revision that no key ever has (2^53 - 1). A WATCH check that expects this revision always fails. */
const CONFLICT_REVISION: u64 = 0x1f_ffff_ffff_ffff;
/**
 * Flag in `Check.revision`: the key was absent at WATCH. The field's other bits then hold the store's published
 * revision at that time. `copyChecks` replaces the whole field.
 */
const ABSENT: u64 = (<u64>1) << 63;
/** A result of `barrierState`: EXEC has yet to pass a read barrier. */
export const BARRIER_NEEDED = u32.MAX_VALUE;

/** Refuses the next EXEC, because a WATCH has failed. */
export function failWatch(c: Connection): void {
  c.flags |= Flag.ABORTED;
}

/**
 * Searches the watched keys. Bit 0 of the result is set if the key is already watched, in which case its first revision
 * counts. The other bits count the keys that matched only at both ends.
 */
function searchWatched(c: Connection, key: usize, length: u32): u32 {
  if (c.watchedCount > MAX_SEARCHED) return 0;
  const end = listBytes(c.watchedHolder);
  const checks: usize = c.watched + LIST_HEADER;
  const edgeBytes = min(length, END_BYTES);
  let similarKeys: u32 = 0;
  for (let at: u32 = 0; at < end; at += CHECK_HEAD + pad4(asCheck(checks + at).keyLength)) {
    const watchedKey = <u32>(checks + at + CHECK_HEAD);
    if (asCheck(checks + at).keyLength != length || !equal(watchedKey, <u32>key, edgeBytes)) continue;
    if (!equal(watchedKey + length - edgeBytes, <u32>key + length - edgeBytes, edgeBytes)) continue;
    if (equal(watchedKey, <u32>key, length)) return (similarKeys << 1) | 1;
    similarKeys++;
  }
  return similarKeys << 1;
}

/** Notes the published revisions of the keys of a WATCH. Returns 0, or an error. */
export function addWatchedKeys(request: usize): u32 {
  const c = conn(requestSlot(request));
  const end = asRequest(request).data + asRequest(request).length;
  let comparedBytes: u32 = 0;
  for (let key = asRequest(request).data; key < end; key += asPackedArg(key).size) {
    const length = asPackedArg(key).length;
    const searchResult = comparedBytes < MAX_COMPARED ? searchWatched(c, asPackedArg(key).start, length) : 0;
    comparedBytes += (searchResult >> 1) * length;
    if ((searchResult & 1) != 0) continue;
    const bytes = CHECK_HEAD + pad4(length);
    const at = listReserve(c.watchedHolder, bytes);
    if (at == 0) return Err.REQUESTS_FULL;
    const record = lookUp(asPackedArg(key).start, length, false);
    if (!record) {
      if (!addAbsentKey(<u32>asPackedArg(key).start, length)) return Err.REQUESTS_FULL;
      asList(c.watched).state = BARRIER_NEEDED;
    }
    asCheck(at).keyLength = length;
    asCheck(at).revision = !record ? ABSENT | published() : record.revision;
    memory.copy(at + CHECK_HEAD, asPackedArg(key).start, length);
    putPadding(at + CHECK_HEAD + length);
    listAdvance(c.watchedHolder, bytes);
    c.watchedCount++;
  }
  return 0;
}

/** The state of EXEC's read barrier: 0 if EXEC may run, BARRIER_NEEDED, or the barrier's error. */
export function barrierState(c: Connection): u32 {
  return c.watched == 0 ? 0 : asList(c.watched).state;
}

/** Ends the barrier of an EXEC with 0 or an error. The barrier has no reply: the EXEC is parsed again, and replies. */
export function endBarrier(c: Connection, error: u32): void {
  // A connection that has closed has no list.
  if (c.watched != 0) asList(c.watched).state = error;
  connAnswered(c);
}

/** Writes the WATCH checks in COMMIT format. Returns the address after them. */
export function copyChecks(c: Connection, to: usize): usize {
  const end = to + listBytes(c.watchedHolder);
  if (end != to) memory.copy(to, c.watched + LIST_HEADER, end - to);
  for (let at = to; at < end; at += CHECK_HEAD + pad4(asCheck(at).keyLength)) {
    const revision = asCheck(at).revision;
    if ((revision & ABSENT) == 0) continue;
    const hasExisted = mayBeWrittenAfter(<u32>at + CHECK_HEAD, asCheck(at).keyLength, revision & ~ABSENT);
    asCheck(at).revision = hasExisted ? CONFLICT_REVISION : 0;
  }
  return end;
}

export function unwatch(c: Connection): void {
  const list: usize = c.watched;
  if (list == 0) return;
  for (let at = list + LIST_HEADER; at < listEnd(list); at += CHECK_HEAD + pad4(asCheck(at).keyLength)) {
    if ((asCheck(at).revision & ABSENT) != 0) removeAbsentKey(<u32>at + CHECK_HEAD, asCheck(at).keyLength);
  }
  heapFree(<u32>list);
  c.watched = c.watchedCount = 0;
}

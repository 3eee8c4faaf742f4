/**
 * The keys that a connection watches.
 *
 * WATCH notes the revision of each key, in the format in which a COMMIT checks it (`watched`). So a change of the value
 * or of the deadline is a conflict, and the steps have no effect. The check is part of the entry, and holds on
 * whichever node the other client wrote. After a WATCH that failed, EXEC executes nothing until UNWATCH: a client
 * that has sent both together relies on the check.
 *
 * An absent key has revision 0, so a key that is created and deleted again would pass its check. That is harmless only
 * if the client has not seen it in between: two clients would both take an item that one has deleted. So before the
 * front answers a read of a watching connection, it makes the checks of absent keys fail if the keys exist now. Such
 * reads never join an entry (place.ts), where they could see a key that is never published. The front does the same
 * after each answer of the host, which is too late only for a read that ran in a round or on a thread.
 *
 * The cost of that is bounded: beyond MAX_SEARCHED watched keys, it covers those of the last WATCH.
 */
import { conn, Connection, Flag } from '../conn';
import { listBytes, listReserve, listAdvance } from '../lists';
import { putPadding } from '../operation';
import { Err } from '../../apply/errors';
import { isLoading } from '../../apply/load';
import { lookUp } from '../../apply/reads';
import { LIST_HEADER, requestSlot } from '../../apply/requests';
import { equal, pad4 } from '../../memory/memory';

/** Bytes of a check before its key: u32 key length, u64 revision. */
const CHECK_HEAD: u32 = 12;
/** Among more keys than these, one that is watched twice is stored twice: the search would take too long. */
const MAX_SEARCHED: u32 = 1_000;
/** The same holds once a WATCH has compared so many bytes of keys that begin and end alike. */
const MAX_COMPARED: u32 = 32 << 20;
/** Bytes at each end of a key that are compared first. */
const END_BYTES: u32 = 16;
/** No key gets this revision, 2^53 - 1, so a check for it fails. */
const CONFLICT_REVISION: u64 = 0x1f_ffff_ffff_ffff;
/** In the header of the list of checks: the offset of the first one that `detectCreatedKeys` covers. */
const L_COVERED: usize = 12;

/** Refuses the next EXEC, because a WATCH has failed. */
export function failWatch(c: Connection): void {
  c.flags |= Flag.ABORTED;
}

/**
 * Bit 0 of the result: the connection watches this key already, and the revision that it saw first counts. The other
 * bits: the number of keys that differ from it only between their ends.
 */
function search(c: Connection, key: usize, length: u32): u32 {
  if (c.watchedCount > MAX_SEARCHED) return 0;
  const end = listBytes(c.watchedHolder);
  const checks: usize = c.watched + LIST_HEADER;
  const some = min(length, END_BYTES);
  let alike: u32 = 0;
  for (let at: u32 = 0; at < end; at += CHECK_HEAD + pad4(load<u32>(checks + at))) {
    const other = <u32>(checks + at + CHECK_HEAD);
    if (load<u32>(checks + at) != length || !equal(other, <u32>key, some)) continue;
    if (!equal(other + length - some, <u32>key + length - some, some)) continue;
    if (equal(other, <u32>key, length)) return (alike << 1) | 1;
    alike++;
  }
  return alike << 1;
}

/** Notes the published revisions of the keys of a WATCH. Returns 0, or an error. */
export function noteWatched(request: usize): u32 {
  const c = conn(requestSlot(request));
  const end = request + 8 + load<u32>(request, 4);
  c.flags |= Flag.WATCHING;
  if (c.watchedCount > MAX_SEARCHED)
    store<u32>(c.watched, listBytes(c.watchedHolder), L_COVERED);
  let compared: u32 = 0;
  for (let key = request + 8; key < end; key += 4 + pad4(load<u32>(key))) {
    const length = load<u32>(key);
    const found = compared < MAX_COMPARED ? search(c, key + 4, length) : 0;
    compared += (found >> 1) * length;
    if ((found & 1) != 0) continue;
    const bytes = CHECK_HEAD + pad4(length);
    const at = listReserve(c.watchedHolder, bytes);
    if (at == 0) return Err.REQUESTS_FULL;
    const record = lookUp(key + 4, length, false);
    store<u32>(at, length);
    store<u64>(at, !record ? 0 : record.revision, 4);
    memory.copy(at + CHECK_HEAD, key + 4, length);
    putPadding(at + CHECK_HEAD + length);
    listAdvance(c.watchedHolder, bytes);
    c.watchedCount++;
  }
  return 0;
}

/** Fails the checks of absent keys that are in the published state now. Returns the number of checks examined. */
export function detectCreatedKeys(c: Connection): u32 {
  const list: usize = c.watched;
  if (list == 0) return 0;
  const end = list + LIST_HEADER + listBytes(c.watchedHolder);
  let checks: u32 = 0;
  for (let at = list + LIST_HEADER + load<u32>(list, L_COVERED); at < end; at += CHECK_HEAD + pad4(load<u32>(at))) {
    // The host may answer while a snapshot loads, when nothing may read the state.
    const wasCreated = load<u64>(at, 4) == 0 && (isLoading() || !!lookUp(at + CHECK_HEAD, load<u32>(at), false));
    if (wasCreated) store<u64>(at, CONFLICT_REVISION, 4);
    checks++;
  }
  return checks;
}

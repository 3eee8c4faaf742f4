/**
 * The index of absent keys that connections watch (watch.ts). A deleted key leaves nothing in the state, so only the
 * ring of changes shows that such a key was created and deleted again after the WATCH. While the index has keys, the
 * front looks up every published write in it.
 *
 * All watchers of a key share one entry. Entries hold the seeded 64-bit hash instead of the key: a collision can only
 * cause a needless conflict, which clients retry.
 *
 * Invariant: if an indexed key was written at a revision up to `scannedUpTo`, then `writtenAt` of its entry, or
 * `missedUpTo`, is at least that revision.
 */
import { FAIL_CONNECTION } from '../front';
import { heapAllocate, heapFree } from '../heap';
import { F_ABSENT_KEYS, OWN } from '../../layout';
import { addressOf, check } from '../../memory/memory';
import { stableHash } from '../../table/hash';
import { CHANGE_HEAD_BASE, CHANGE_SET, changeAfter, nextChange, ring } from '../../table/ring';
import { published } from '../../table/version';


@unmanaged
class AbsentKey {
  next: AbsentKey; // must come first, so that a bucket can act as the list's dummy head
  watchers: u32;
  hash: u64;
  /** The revision of the last write. */
  writtenAt: u64;
}


@unmanaged @at(F_ABSENT_KEYS)
class AbsentKeys {
  /** Changes up to this revision have been examined. */
  scannedUpTo: u64;
  /** The ring has lost unexamined changes up to this revision, so any key may have been written. */
  missedUpTo: u64;
  buckets: u32;
  bucketCount: u32;
  count: u32;
}
const index = changetype<AbsentKeys>(OWN);

const FIRST_BUCKETS: u32 = 64;

/** The predecessor of the entry with this hash in its bucket, or the bucket's last link if there is no such entry. */
function linkTo(hash: u64): AbsentKey {
  let link = changetype<AbsentKey>(index.buckets + (((<u32>hash) & (index.bucketCount - 1)) << 2));
  while (link.next && link.next.hash != hash) link = link.next;
  return link;
}

/** Doubles the number of buckets. False when memory is exhausted. */
function grow(): bool {
  const oldBuckets = index.buckets;
  const oldCount = index.bucketCount;
  const count = max(oldCount << 1, FIRST_BUCKETS);
  const buckets = heapAllocate(count << 2);
  if (buckets == 0) return false;
  memory.fill(buckets, 0, count << 2);
  index.buckets = buckets;
  index.bucketCount = count;
  for (let i: u32 = 0; i < oldCount; i++) {
    for (let entry = load<AbsentKey>(oldBuckets + (i << 2)), next = entry; entry; entry = next) {
      next = entry.next;
      append(entry);
    }
  }
  if (oldBuckets != 0) heapFree(oldBuckets);
  return true;
}

function append(entry: AbsentKey): void {
  const last = linkTo(entry.hash);
  entry.next = last.next;
  last.next = entry;
}

/** Registers one more watcher of an absent key. Returns false if memory is exhausted. */
export function addAbsentKey(key: u32, length: u32): bool {
  const hash = stableHash(key, length);
  if (index.count == 0) index.scannedUpTo = published();
  if ((index.count == 0 || !linkTo(hash).next) && !insert(hash)) return false;
  linkTo(hash).next.watchers++;
  return true;
}

function insert(hash: u64): bool {
  const entry = changetype<AbsentKey>(heapAllocate(<u32>offsetof<AbsentKey>()));
  if (!entry) return false;
  if (index.count == index.bucketCount && !grow()) {
    heapFree(addressOf(entry));
    return false;
  }
  entry.watchers = 0;
  entry.hash = hash;
  entry.writtenAt = 0;
  append(entry);
  index.count++;
  return true;
}

/** Undoes one `addAbsentKey`. An empty index holds no memory. */
export function removeAbsentKey(key: u32, length: u32): void {
  const link = linkTo(stableHash(key, length));
  const entry = link.next;
  check(!!entry, FAIL_CONNECTION);
  if (--entry.watchers != 0) return;
  link.next = entry.next;
  heapFree(addressOf(entry));
  if (--index.count != 0) return;
  heapFree(index.buckets);
  index.buckets = index.bucketCount = 0;
  index.missedUpTo = 0;
}

/** Examines the changes that were published since the last call. A loaded snapshot shows as a gap in the ring. */
export function noticeCreations(): void {
  if (index.count == 0 || ring.isStopped) return;
  const last = published();
  if (last <= index.scannedUpTo) return;
  if (ring.floor > index.scannedUpTo) index.missedUpTo = index.scannedUpTo = last;
  else examineUpTo(last);
}

function examineUpTo(last: u64): void {
  for (let change = changeAfter(index.scannedUpTo); change && change.revision <= last; change = nextChange(change)) {
    if (change.type != CHANGE_SET && change.type < CHANGE_HEAD_BASE) continue;
    const entry = linkTo(stableHash(change.key, change.keyLength)).next;
    if (entry) entry.writtenAt = change.revision;
  }
  index.scannedUpTo = last;
}

/** Whether an indexed key may have been written after `revision`. */
export function mayBeWrittenAfter(key: u32, length: u32, revision: u64): bool {
  noticeCreations();
  return ring.isStopped || max(index.missedUpTo, linkTo(stableHash(key, length)).next.writtenAt) > revision;
}

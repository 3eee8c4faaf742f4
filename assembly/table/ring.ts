/**
 * The change ring: a circular buffer of the latest changes of user keys, in the order in which they were applied.
 * Fronts read it for CHANGES. It is not replicated, but that order follows from the log alone, also inside one
 * revision. So a position (a revision, and a count of changes within the next revision) means the same on every node.
 *
 *     base                at    limit             lapEnd     base + capacity
 *     | the current lap   | free | the previous lap | unused |
 *
 * Changes lie one behind the other, and none wraps around. The writer reserves a *segment* at a time, and drops the
 * oldest segments whole, so it never reads a change. The list of segments is also the index by revision.
 *
 * A revision that ends with very many deletions in one database, as FLUSHDB does, would push out the changes of all
 * other databases. The ring rewinds over such deletions and *omits* them, so only readers of that database have a gap.
 *
 * Invariants: the ring holds every change whose revision is above `floor`, except omitted deletions. No stored change
 * follows an omitted change in the same revision, so omitting shifts no position. Changes above the published revision
 * belong to an entry that is still being applied, and no client may see them.
 */
import { DATABASE_COUNT, markedDatabase } from './marked-keys';
import { RING_STATE } from '../layout';
import { addressOf, copy, none, pad4 } from '../memory/memory';
import { allocateRegion, PAGE_BYTES } from '../memory/pages';

/** Types of changes. Only CHANGE_SET has a value. */
export const CHANGE_SET: u32 = 0;
export const CHANGE_DELETE: u32 = 1;
export const CHANGE_EXPIRE: u32 = 2;
export const CHANGE_TOUCH: u32 = 3;
export const CHANGE_FLUSH: u32 = 4;
export const CHANGE_EVICT: u32 = 5;
/** A CHANGE_SET whose value is erased. */
export const CHANGE_ERASED: u32 = 6;
/** Change type for a write to a collection or large string: this base plus the client-visible type. */
export const CHANGE_HEAD_BASE: u32 = 8;
/**
 * Flag on a write that replaces an expired key. A separate expiry change would make ring positions differ between
 * software versions.
 */
export const AFTER_EXPIRY: u32 = 32;
const TYPE_SHIFT: u32 = 26;

/** One change in the ring. The key and value follow this header, padded to 4 bytes. */
@unmanaged
export class Change {
  revision: u64;
  keyWord: u32; // key length | type << TYPE_SHIFT
  valueLength: u32;

  get type(): u32 {
    return (this.keyWord >> TYPE_SHIFT) & ~AFTER_EXPIRY;
  }
  get key(): u32 {
    return addressOf(this) + CHANGE_HEAD;
  }
  get keyLength(): u32 {
    return this.keyWord & ((1 << TYPE_SHIFT) - 1);
  }
  get bytes(): u32 {
    return CHANGE_HEAD + pad4(this.keyLength + this.valueLength);
  }
}
const CHANGE_HEAD = <u32>offsetof<Change>();


@unmanaged
class Segment {
  before: u64; // revision of the last change before this segment
  start: u32;
}
const SEGMENT_ENTRY: u32 = 16;
/**
 * The normal size of a ring segment. In a small ring, segments are 1/16 of the capacity. An oversized change gets a
 * larger segment.
 */
const SEGMENT_BYTES: u32 = 4096;
const CACHE_LINE: u32 = 64;


@unmanaged
export class Ring {
  at: u32; // address of the next change
  limit: u32; // end of the current segment
  last: u64; // revision of the last change
  floor: u64;
  omitted: u64; // the last revision with omitted deletions
  /** Changes up to this revision are old: at least a quarter of the ring has been written since. */
  agedUpTo: u64;
  nextAged: u64;
  quarterBytes: u32; // bytes reserved since `nextAged` was set
  base: u32;
  capacity: u32;
  segmentBytes: u32;
  lapEnd: u32; // end address of the previous lap's changes; 0 once all are overwritten
  lapSegments: u32; // segments of the previous lap
  segments: u32; // address of the circular list of segments
  maxSegments: u32;
  first: u32; // index of the oldest segment in that list
  count: u32;
  opened: u32; // segments so far, modulo 2^32
  isStopped: bool; // true while a snapshot loads, since its records are not changes
}
export const ring = changetype<Ring>(RING_STATE);

/** The latest consecutive deletions of one revision in one database. */
@unmanaged
class Deletions {
  revision: u64;
  /** Saved ring fields from before the first deletion, for rewinding. */
  last: u64;
  at: u32;
  limit: u32;
  opened: u32;
  /** `ring.at` and `ring.opened` after the latest deletion, used to detect whether another change followed. */
  endAt: u32;
  endOpened: u32;
  database: u32;
  bytes: u32;
  /**
   * Whether these deletions are being omitted. If so, `ring.limit` equals `ring.at`, which forces any other change
   * through `openSegment`.
   */
  areOmitted: bool;
}
const deletions = changetype<Deletions>(RING_STATE + 128);
/** `ring.omitted` for each database. */
const OMITTED: u32 = RING_STATE + 256;

/** Allocates a ring of `bytes` bytes, at least 256. The host calls this once. False when there is no memory. */
export function initRing(bytes: u32): bool {
  const capacity = bytes & ~15;
  ring.segmentBytes = min(capacity >> 4, SEGMENT_BYTES);
  // Any two adjacent segments together hold more than `segmentBytes`.
  ring.maxSegments = 2 * (capacity / ring.segmentBytes) + 4;
  const page = allocateRegion((capacity + ring.maxSegments * SEGMENT_ENTRY + PAGE_BYTES - 1) / PAGE_BYTES);
  if (page == 0) return false;
  ring.base = page * PAGE_BYTES;
  ring.capacity = capacity;
  ring.segments = ring.base + capacity;
  restartRing(0);
  return true;
}

/** Empties the ring. Its history begins after `revision`. */
export function restartRing(revision: u64): void {
  ring.at = ring.limit = ring.base;
  ring.last = ring.floor = revision;
  ring.agedUpTo = ring.nextAged = revision;
  ring.count = ring.lapSegments = ring.lapEnd = ring.quarterBytes = 0;
  ring.isStopped = deletions.areOmitted = false;
  deletions.revision = 0;
}

/** Empties the ring and stops recording changes until `restartRing`. */
export function stopRing(): void {
  restartRing(u64.MAX_VALUE);
  ring.isStopped = true;
  ring.omitted = 0;
  memory.fill(OMITTED, 0, DATABASE_COUNT << 3);
}

// ---- writing

/** Records a change. `data` is the address of the key, with the value behind it. */
// @ts-ignore: decorator
@inline
export function addChange(type: u32, revision: u64, data: u32, keyLen: u32, valueLen: u32): void {
  const length = keyLen + valueLen;
  const bytes = CHANGE_HEAD + pad4(length);
  if (bytes <= ring.limit - ring.at || openSegment(bytes, revision)) {
    const at = ring.at;
    const change = changetype<Change>(at);
    change.revision = revision;
    change.keyWord = keyLen | (type << TYPE_SHIFT);
    change.valueLength = valueLen;
    ring.at = at + bytes;
    ring.last = revision;
    inline.always(copy(at + CHANGE_HEAD, data, length));
  }
}

/** Records the deletion of a live key, unless consecutive deletions would fill three quarters of the ring. */
export function addDeletion(revision: u64, key: u32, keyLen: u32): void {
  if (ring.isStopped) return;
  const database = markedDatabase(key, keyLen) % DATABASE_COUNT;
  const isNext = ring.at == deletions.endAt && ring.opened == deletions.endOpened;
  if (!isNext || revision != deletions.revision || database != deletions.database) beginDeletions(revision, database);
  if (deletions.areOmitted) return;
  deletions.bytes += CHANGE_HEAD + pad4(keyLen);
  if (deletions.bytes > 3 * (ring.capacity >> 2)) omitDeletions(revision);
  else addChange(CHANGE_DELETE, revision, key, keyLen, 0);
  deletions.endAt = ring.at;
  deletions.endOpened = ring.opened;
}

function beginDeletions(revision: u64, database: u32): void {
  if (deletions.areOmitted) endOmitting(revision);
  deletions.revision = revision;
  deletions.database = database;
  deletions.bytes = 0;
  deletions.last = ring.last;
  deletions.at = ring.at;
  deletions.limit = ring.limit;
  deletions.opened = ring.opened;
}

/** Rewinds to before the first deletion. The older changes that the deletions have overwritten stay lost. */
function omitDeletions(revision: u64): void {
  const segments = ring.opened - deletions.opened;
  if (segments >= ring.count) {
    restartRing(deletions.last);
    beginDeletions(revision, deletions.database);
  } else {
    ring.count -= segments;
    // If the deletions wrapped around the end of the ring, undo the wrap.
    if (ring.count <= ring.lapSegments) ring.lapSegments = ring.lapEnd = 0;
    ring.at = ring.limit = deletions.at;
    ring.last = deletions.last;
  }
  deletions.areOmitted = true;
  ring.omitted = revision;
  store<u64>(OMITTED + (deletions.database << 3), revision);
}

/**
 * Stops omitting deletions because another change follows. If that change has the same revision, its position would be
 * wrong, so the ring restarts.
 */
function endOmitting(revision: u64): void {
  deletions.areOmitted = false;
  if (revision == deletions.revision) restartRing(revision);
  else ring.limit = deletions.limit;
}

/**
 * Reserves a ring segment for a change of `bytes` bytes. Returns false if the ring is stopped, or if the change is too
 * large, which restarts the ring.
 */
function openSegment(bytes: u32, revision: u64): bool {
  if (ring.isStopped) return false;
  if (deletions.areOmitted) endOmitting(revision);
  if (bytes <= ring.limit - ring.at) return true;
  if (bytes > ring.capacity) {
    restartRing(revision);
    return false;
  }
  const size = max(bytes, ring.segmentBytes);
  const bytesToEnd = ring.base + ring.capacity - ring.at;
  countAge(size - (ring.limit - ring.at));
  if (size > bytesToEnd) {
    while (ring.lapSegments != 0) dropSegment();
    ring.lapSegments = ring.count;
    ring.lapEnd = ring.at;
    ring.at = ring.base;
  }
  const segment = segmentAt(ring.count++);
  ring.opened++;
  segment.before = ring.last;
  segment.start = ring.at;
  ring.limit = ring.at + size;
  while (ring.lapSegments != 0 && segmentAt(0).start < ring.limit) dropSegment();
  touchSegment();
  return true;
}

/** Brings the new segment into the cache, so that its misses overlap instead of stalling each write (touch.ts). */
function touchSegment(): void {
  let prefetchSum: u32 = 0;
  for (let at = ring.at, end = at + ring.segmentBytes; at < end; at += CACHE_LINE) prefetchSum += load<u32>(at);
  store<u32>(ring.at, prefetchSum);
}

/** Drops the oldest segment, which is of the previous lap. */
function dropSegment(): void {
  ring.first = (ring.first + 1) % ring.maxSegments;
  ring.count--;
  ring.floor = segmentAt(0).before;
  if (--ring.lapSegments == 0) ring.lapEnd = 0;
}

function countAge(bytes: u32): void {
  ring.quarterBytes += bytes;
  if (ring.quarterBytes < ring.capacity >> 2) return;
  ring.quarterBytes = 0;
  ring.agedUpTo = ring.nextAged;
  ring.nextAged = ring.last;
}

/** Segment number `i`, from the oldest. */
function segmentAt(i: u32): Segment {
  return changetype<Segment>(ring.segments + ((ring.first + i) % ring.maxSegments) * SEGMENT_ENTRY);
}

/** Turns a CHANGE_SET into a CHANGE_ERASED of the same size. */
export function eraseValue(change: Change): void {
  memory.fill(change.key + change.keyLength, 0, change.valueLength);
  change.keyWord |= CHANGE_ERASED << TYPE_SHIFT;
}

// ---- reading

/** The last revision with omitted deletions in a database, or 0 if none. */
export function omittedIn(database: u32): u64 {
  return load<u64>(OMITTED + (database << 3));
}

/** The first change after `revision`, or 0 if there is none. `revision` must be at least `ring.floor`. */
export function changeAfter(revision: u64): Change {
  if (revision >= ring.last) return none<Change>();
  let low: u32 = 0;
  for (let high = ring.count; high - low > 1;) {
    const middle = (low + high) >> 1;
    if (segmentAt(middle).before <= revision) low = middle;
    else high = middle;
  }
  let change = changetype<Change>(segmentAt(low).start);
  while (change.revision <= revision) change = nextChange(change);
  return change;
}

/** The change that follows, or 0 if none. */
export function nextChange(change: Change): Change {
  const next = addressOf(change) + change.bytes;
  return changetype<Change>(next == ring.at ? 0 : next == ring.lapEnd ? ring.base : next);
}

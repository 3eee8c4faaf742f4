/**
 * Versions: which states of a record readers can see, and when old versions are freed.
 *
 *     state, at VERSION_STATE
 *      0  u64  published revision
 *      8  u64  published applied index
 *     16  u64  published number of users' keys, without expired ones
 *     24  u64  published state hash
 *     32  u64  published logical bytes
 *     40  u64  published limit of logical bytes, 0: none
 *     48  u32  sequence lock of the published words: odd while the writer changes them
 *     56  u64  published log time, ms
 *     64  u64  newest revision
 *     72  u64  newest applied index
 *     80  u64  number of users' keys, including expired ones that are not removed yet
 *     88  u64  state hash
 *     96  u64  logical bytes
 *    104  u64  limit of logical bytes
 *    112  u64  published number of users' keys that have a deadline
 *    120  u64  log time of the newest entry
 *    128       queues of retired versions, 16 bytes each: 0 u32 first, 4 u32 last, 8 u64 gate
 *              open, waiting, dropped, moved
 *
 * The writer changes the newest words, and `publish` copies all of them to the published ones. A chain of versions runs
 * from the record in the slot through `prev` to older ones. It holds only versions that a reader may see, at the
 * published revision or at a pinned one. So:
 *
 * - A version that is superseded before it was published is loose at once, and its successor takes over its prev.
 * - A published version stays in the chain when it is superseded, and is *retired*: it goes on the open queue.
 * - `publish` moves the open queue to the waiting queue, whose gate is the revision just published. When no reader on
 *   another thread can be below the gate (readers.ts), `reclaim` judges each version in the queue. A pin sees a version
 *   if the version's revision is not above the pin's, but its successor's is. If a pin sees it, the version goes on the
 *   queue of the largest such pin. Otherwise it is unlinked and freed. The pin of a snapshot does not see versions that
 *   the snapshot has already written.
 * - When a pin is released, its queue is appended to the dropped queue, and its versions are judged again, against the
 *   remaining pins.
 * - A version that `moveRecord` or `moveKept` has copied elsewhere is loose. If there are readers, it is freed when the
 *   next epoch begins: moving publishes no revision that could tell earlier readers from later ones.
 *
 * A version finds its successor through `next`, so unlinking takes constant time. `reclaim` judges a bounded number of
 * versions; the code that publishes or releases a pin calls it. A version that waits costs memory, never correctness.
 *
 * A deletion is a record too (`record.ts`), as long as an older version exists. Then it waits for a batch of others
 * (order/keys.ts), with which it is freed, and leaves a tombstone in the slot.
 */
import { expiredUsers, expiringUsers, expiryAdd, expiryRemove, expiryReset, expiryWipe, markNode } from './expiry';
import { hashKey } from './hash';
import {
  addWaiting,
  keyEnters,
  keyLeaves,
  keyStays,
  keyWillLeave,
  leavingKeys,
  leavingRecord,
  removeLeaving,
} from '../order/keys';
import { freeUnlinkedNodes } from '../order/node';
import { VERSION_STATE } from '../layout';
import { free } from '../memory/alloc';
import { check, copy, FAIL_MEMORY, FAIL_REVISION, FAIL_VERSIONS } from '../memory/memory';
import { addPin, dropPin, PIN_FIRST, PIN_LAST, PIN_REVISION, pinBelow, pinCount, tidyPins } from './pins';
import {
  anyReaders,
  beginEpoch,
  epochIsOver,
  oldestReader,
  outlastEpoch,
  storeShared32,
  storeShared64,
} from './readers';
import {
  expired,
  FLAG_DELETED,
  FLAG_LOOSE,
  FLAG_SYSTEM,
  freeRecord,
  logicalSize,
  newRecord,
  REC_BEFORE,
  REC_KEY,
  REC_KEY_HASH,
  REC_KEY_LENGTH,
  REC_NAME,
  REC_NEXT,
  REC_PREV,
  REC_QUEUE,
  REC_REVISION,
  REC_SLOT,
  REC_VALUE_LENGTH,
  recBlock,
  recDeadline,
  recDeleted,
  recKeyLen,
  recLoose,
  recNext,
  recPrev,
  recRevision,
  recStateHash,
  recSystem,
  recValueLen,
} from './record';
import { clearSlot, insertSlot, locate, setSlot, slotName, slotOf, slotRecord, tableKeys } from './table';
import {
  countSystem,
  isWiped,
  isWipedAt,
  publishedMark,
  publishMark,
  resetWipe,
  setMark,
  systemHash,
  systemLogical,
} from './wipe';
import { snapshotHasPassed, snapshotMoved } from './snapshot-state';

export const VS_PUBLISHED: u32 = 0;
export const VS_APPLIED: u32 = 8;
export const VS_KEYS: u32 = 16;
export const VS_HASH: u32 = 24;
export const VS_LOGICAL: u32 = 32;
export const VS_LIMIT: u32 = 40;
export const VS_LOCK: u32 = 48;
export const VS_TIME: u32 = 56;
/** Distance in bytes from a published word to the newest value of the same quantity. */
export const VS_NEWEST: u32 = 64;
export const VS_EXPIRING: u32 = 112;
export const VS_QUEUES: u32 = 128;

export const QUEUE_FIRST: u32 = 0;
export const QUEUE_LAST: u32 = 4;
export const QUEUE_GATE: u32 = 8;
const OPEN: u32 = VERSION_STATE + VS_QUEUES;
const WAITING: u32 = VERSION_STATE + VS_QUEUES + 16;
const DROPPED: u32 = VERSION_STATE + VS_QUEUES + 32;
const MOVED: u32 = VERSION_STATE + VS_QUEUES + 48;

/** Versions that releasing a pin judges at once. */
const UNPIN_SHARE: u32 = 512;
/** Deletions wait for a full batch only while they are less than one in so many keys of the table. */
const KEYS_PER_WAITING: u32 = 16;

function newest(word: u32): u64 {
  return load<u64>(VERSION_STATE + VS_NEWEST + word);
}
function setNewest(word: u32, value: u64): void {
  store<u64>(VERSION_STATE + VS_NEWEST + word, value);
}

export function published(): u64 {
  return atomic.load<u64>(VERSION_STATE, VS_PUBLISHED);
}
/** Index of the last entry that is applied and published. */
export function appliedIndex(): u64 {
  return load<u64>(VERSION_STATE, VS_APPLIED);
}
export function publishedKeys(): u64 {
  return load<u64>(VERSION_STATE, VS_KEYS);
}
/** How many of the published keys have a deadline. */
export function expiringKeys(): u64 {
  return load<u64>(VERSION_STATE, VS_EXPIRING);
}
export function publishedHash(): u64 {
  return load<u64>(VERSION_STATE, VS_HASH);
}
export function publishedLogical(): u64 {
  return load<u64>(VERSION_STATE, VS_LOGICAL);
}
/** The revision of the newest write, published or not. */
export function newestRevision(): u64 {
  return newest(VS_PUBLISHED);
}
export function newestApplied(): u64 {
  return newest(VS_APPLIED);
}
/** Number of users' keys now, including unpublished writes, and expired ones that are not removed. */
export function allKeys(): u64 {
  return newest(VS_KEYS);
}
/** Number of users' keys now, including unpublished writes. */
export function userKeys(): u64 {
  return allKeys() - <u64>expiredUsers(newestTime());
}
/** The log time for published reads: that of the last published entry. */
export function publishedTime(): u64 {
  return load<u64>(VERSION_STATE, VS_TIME);
}
/** Log time of the newest entry, published or not. */
export function newestTime(): u64 {
  return newest(VS_TIME);
}
/** Advances log time to that of an entry that takes effect. Log time never goes back. */
export function setTime(time: u64): void {
  if (time > newestTime()) setNewest(VS_TIME, time);
}
export function newestHash(): u64 {
  return newest(VS_HASH);
}
export function logicalBytes(): u64 {
  return newest(VS_LOGICAL);
}
export function publishedLimit(): u64 {
  return load<u64>(VERSION_STATE, VS_LIMIT);
}
/** The limit of logical bytes, 0: none. */
export function logicalLimit(): u64 {
  return newest(VS_LIMIT);
}
export function setLogicalLimit(bytes: u64): void {
  setNewest(VS_LIMIT, bytes);
}

/** Allocates the next revision. All writes until the next call may share it. */
export function nextRevision(): u64 {
  const revision = newest(VS_PUBLISHED) + 1;
  setNewest(VS_PUBLISHED, revision);
  return revision;
}

/** Records that the entry with this index is applied completely. */
export function setApplied(index: u64): void {
  check(index == newest(VS_APPLIED) + 1, FAIL_REVISION);
  setNewest(VS_APPLIED, index);
}

// ---- a loaded snapshot

/**
 * Discards all records without touching one. No pin and no other reference to a record may remain. Published words keep
 * their values until `publish`.
 */
export function resetVersions(): void {
  for (let word = VS_PUBLISHED; word <= VS_LIMIT; word += 8) setNewest(word, 0);
  setNewest(VS_TIME, 0);
  resetWipe();
  expiryReset();
  for (let queue = OPEN; queue <= MOVED; queue += 16) store<u32>(queue, 0, QUEUE_FIRST);
}

/** Sets revision, applied index and log time to those of a loaded snapshot. */
export function setMoment(revision: u64, applied: u64, time: u64): void {
  setNewest(VS_PUBLISHED, revision);
  setNewest(VS_APPLIED, applied);
  setNewest(VS_TIME, time);
}

// ---- reading

/** The newest live record of a key, including unpublished writes; 0: absent. */
export function findCurrent(key: u32, keyLen: u32, system: u32): u32 {
  const slot = locate(hashKey(key, keyLen), key, keyLen | (system << 31));
  if (slot == 0) return 0;
  const record = slotRecord(slot);
  return recDeleted(record) || isWiped(record) || expired(record, newestTime()) ? 0 : record;
}

/** The live record of a key at log time `time` and `revision`, which must be pinned or published; 0: absent. */
export function findAt(key: u32, keyLen: u32, system: u32, revision: u64, time: u64): u32 {
  const slot = locate(hashKey(key, keyLen), key, keyLen | (system << 31));
  return slot == 0 ? 0 : visibleAt(<u32>(atomic.load<u64>(slot) << 4), revision, time);
}

/** The live version at `revision` and log time `time` in the chain that begins with `record`; 0: none. */
export function visibleAt(record: u32, revision: u64, time: u64): u32 {
  let r = record;
  while (r != 0 && recRevision(r) > revision) r = atomic.load<u32>(r, REC_PREV);
  return r != 0 && !recDeleted(r) && !expired(r, time) && !isWipedAt(r, revision) ? r : 0;
}

// ---- writing

/**
 * Makes `record` the newest version of its key. The caller has filled in its key, value, lengths, revision, deadline
 * and state hash. `slot` is the key's slot, or 0 if the key is not in the table.
 */
export function putRecord(hash: u64, slot: u32, record: u32): void {
  const keyWord = load<u32>(record, REC_KEY_LENGTH);
  const user = <u64>((keyWord >> 31) ^ 1);
  let logical = newest(VS_LOGICAL) + logicalSize((keyWord & ~FLAG_SYSTEM) + recValueLen(record));
  let sum = newest(VS_HASH) + recStateHash(record);
  store<u32>(record, 0, REC_NEXT);
  if (slot == 0) {
    store<u32>(record, 0, REC_PREV);
    const placed = insertSlot(hash, record);
    if (user != 0) keyEnters(record, slotName(placed));
    setNewest(VS_KEYS, newest(VS_KEYS) + user);
  } else {
    const old = slotRecord(slot);
    if (recDeleted(old) || isWiped(old)) {
      if (recDeleted(old) && recPrev(old) == 0) keyStays(old);
      setNewest(VS_KEYS, newest(VS_KEYS) + user);
    } else {
      logical -= logicalSize(recKeyLen(old) + recValueLen(old));
      sum -= recStateHash(old);
      if (recDeadline(old) != 0) expiryRemove(old);
    }
    supersede(old, record);
    setSlot(slot, record);
  }
  if (recDeadline(record) != 0) expiryAdd(record);
  if (user == 0) countSystem(logical - newest(VS_LOGICAL), sum - newest(VS_HASH));
  setNewest(VS_LOGICAL, logical);
  setNewest(VS_HASH, sum);
}

/** Deletes the record in `slot` at `revision`. It may have expired, but must not be a deleted or a wiped one. */
export function removeRecord(hash: u64, slot: u32, revision: u64): void {
  const old = slotRecord(slot);
  const logical: u64 = logicalSize(recKeyLen(old) + recValueLen(old));
  setNewest(VS_LOGICAL, newest(VS_LOGICAL) - logical);
  setNewest(VS_HASH, newest(VS_HASH) - recStateHash(old));
  if (recSystem(old)) countSystem(-logical, -recStateHash(old));
  else setNewest(VS_KEYS, newest(VS_KEYS) - 1);
  if (recDeadline(old) != 0) expiryRemove(old);
  if (recRevision(old) > published() && recPrev(old) == 0) return removeUnseen(slot, old);
  const keyWord = load<u32>(old, REC_KEY_LENGTH);
  const keyLen = recKeyLen(old);
  const name = slotName(slot);
  const record = inline.always(newRecord(keyLen, false));
  check(record != 0, FAIL_MEMORY);
  inline.always(copy(record + REC_KEY, old + REC_KEY, keyLen));
  store<u64>(record, revision, REC_REVISION);
  store<u32>(record, keyWord | FLAG_DELETED, REC_KEY_LENGTH);
  store<u32>(record, 0, REC_VALUE_LENGTH);
  store<u32>(record, 0, REC_NEXT);
  store<u32>(record, slot, REC_SLOT);
  store<u32>(record, name, REC_NAME);
  store<u64>(record, hash, REC_KEY_HASH);
  supersede(old, record);
  setSlot(slot, record);
}

/** Removes a key of which no version was published. */
function removeUnseen(slot: u32, record: u32): void {
  if (!recSystem(record)) keyLeaves(record, slotName(slot));
  clearSlot(slot);
  markLoose(record);
  push(OPEN, record);
}

/** Deletes all users' keys at `revision` (wipe.ts). Records of that revision itself stay. */
export function wipe(revision: u64): void {
  setMark(revision);
  expiryWipe();
  setNewest(VS_KEYS, 0);
  setNewest(VS_LOGICAL, systemLogical());
  setNewest(VS_HASH, systemHash());
}

/** Retires a new record that will never be in the table. Its contents last until the next publication. */
export function dropRecord(record: u32): void {
  if (!recDeleted(record) && recDeadline(record) != 0) markNode(record);
  markLoose(record);
  push(OPEN, record);
}

/** Puts `record` in front of `old` in the chain, and retires `old`. */
// @ts-ignore: decorator
@inline
function supersede(old: u32, record: u32): void {
  if (recRevision(old) > published()) {
    const older = recPrev(old);
    store<u32>(record, older, REC_PREV);
    if (older != 0) store<u32>(older, record, REC_NEXT);
    markLoose(old);
  } else {
    store<u32>(record, old, REC_PREV);
    store<u32>(old, record, REC_NEXT);
  }
  push(OPEN, old);
}

function markLoose(record: u32): void {
  store<u32>(record, load<u32>(record, REC_KEY_LENGTH) | FLAG_LOOSE, REC_KEY_LENGTH);
}

// ---- moving (compact.ts)

/**
 * Copies the newest record of a key, to which `slot` points, to another block. Revision, content, deadline and older
 * versions stay the same, so no reader notices. False when memory is exhausted.
 */
export function moveRecord(slot: u32, record: u32): bool {
  const moved = copyOf(record);
  if (moved == 0) return false;
  const timed = !recDeleted(record) && recDeadline(record) != 0 && !isWiped(record);
  if (timed) expiryRemove(record);
  setSlot(slot, moved);
  if (timed) expiryAdd(moved);
  freeReplaced(record);
  return true;
}

/** Does the same for an older version that is kept for a pin. */
export function moveKept(record: u32): bool {
  const moved = copyOf(record);
  if (moved == 0) return false;
  const before = load<u32>(record, REC_BEFORE);
  const after = load<u32>(record, REC_QUEUE);
  if (before != 0) store<u32>(before, moved, REC_QUEUE);
  else store<u32>(queueAt(record, PIN_FIRST), moved, PIN_FIRST);
  if (after != 0) store<u32>(after, moved, REC_BEFORE);
  else store<u32>(queueAt(record, PIN_LAST), moved, PIN_LAST);
  atomic.store<u32>(recNext(record), moved, REC_PREV);
  freeReplaced(record);
  return true;
}

/**
 * The pin whose queue begins or ends (`end`) with this version. It is the largest pin that sees the version, or the
 * next lower one if the largest is the snapshot's.
 */
function queueAt(record: u32, end: u32): u32 {
  let place = pinBelow(recRevision(recNext(record)));
  while (place != 0 && load<u32>(place + end) != record) place = pinBelow(load<u64>(place, PIN_REVISION));
  check(place != 0, FAIL_VERSIONS);
  return place;
}

/**
 * Copies a record to another block and makes the next older version point to the copy. Returns the copy; 0 when memory
 * is exhausted.
 */
function copyOf(record: u32): u32 {
  const data = recKeyLen(record) + recValueLen(record);
  const timed = !recDeleted(record) && recDeadline(record) != 0;
  const copied = newRecord(data, timed);
  if (copied == 0) return 0;
  if (timed) markNode(copied);
  copy(copied, record, REC_KEY + data);
  const older = recPrev(record);
  if (older != 0) store<u32>(older, copied, REC_NEXT);
  snapshotMoved(record, copied);
  return copied;
}

/** Frees a record to which nothing points any more, at once or when the next epoch begins. */
function freeReplaced(record: u32): void {
  if (!anyReaders()) {
    freeRecord(record);
    return;
  }
  markLoose(record);
  push(MOVED, record);
}

/** Whether all superseded versions that remain are kept for a pin. */
export function allJudged(): bool {
  return (load<u32>(OPEN, QUEUE_FIRST) | load<u32>(WAITING, QUEUE_FIRST) | load<u32>(DROPPED, QUEUE_FIRST)) == 0;
}

// ---- publishing and pins

/**
 * Makes everything written so far visible at once. A reader that needs only the revision can load that word alone. A
 * reader that needs several words of the same moment compares the sequence lock before and after loading them.
 */
export function publish(): void {
  addWaiting();
  advanceLock();
  for (let word = VS_APPLIED; word <= VS_LIMIT; word += 8) store<u64>(VERSION_STATE + word, newest(word));
  store<u64>(VERSION_STATE, userKeys(), VS_KEYS);
  store<u64>(VERSION_STATE, expiringUsers(newestTime()), VS_EXPIRING);
  store<u64>(VERSION_STATE, newestTime(), VS_TIME);
  publishMark();
  storeShared64(VERSION_STATE + VS_PUBLISHED, newest(VS_PUBLISHED));
  advanceLock();
  openGate();
  if (anyReaders() && epochIsOver(published())) nextEpoch();
}

function advanceLock(): void {
  if (anyReaders()) atomic.add<u32>(VERSION_STATE, 1, VS_LOCK);
  else store<u32>(VERSION_STATE, load<u32>(VERSION_STATE, VS_LOCK) + 1, VS_LOCK);
}

/** Begins a new epoch, and frees what no reader of this one can find. */
export function nextEpoch(): void {
  beginEpoch(published());
  judge(MOVED, u32.MAX_VALUE);
  freeUnlinkedNodes();
}

/** Pins the published revision, and returns it. */
export function pin(): u64 {
  const revision = published();
  addPin(revision, publishedMark());
  return revision;
}

export function unpin(revision: u64): void {
  const place = dropPin(revision);
  if (place == 0) return;
  dropKept(place);
  tidyPins();
  reclaim(UNPIN_SHARE);
}

/** Moves the versions that are kept for a pin to the dropped queue, so that they are judged again. */
function dropKept(place: u32): void {
  splice(DROPPED, load<u32>(place, PIN_FIRST), load<u32>(place, PIN_LAST));
  store<u64>(DROPPED, published(), QUEUE_GATE);
  store<u32>(place, 0, PIN_FIRST);
}

/** Judges the versions kept for the pin of `revision` again, because that pin now sees fewer of them. */
export function judgeAgain(revision: u64): void {
  dropKept(pinBelow(revision + 1));
}

/**
 * Moves the versions retired before the last publication to the waiting queue, where they are judged once no reader is
 * below it. The caller must not have retired a version since that publication.
 */
export function openGate(): void {
  const first = load<u32>(OPEN, QUEUE_FIRST);
  if (first == 0 || (load<u32>(WAITING, QUEUE_FIRST) != 0 && anyReaders())) return;
  splice(WAITING, first, load<u32>(OPEN, QUEUE_LAST));
  store<u64>(WAITING, published(), QUEUE_GATE);
  store<u32>(OPEN, 0, QUEUE_FIRST);
  if (anyReaders()) outlastEpoch(published());
}

/** Judges up to `maximum` retired versions. True when there may be more to judge now. */
export function reclaim(maximum: u32): bool {
  const oldest = oldestReader();
  let left = maximum;
  if (oldest >= load<u64>(WAITING, QUEUE_GATE)) left = judge(WAITING, left);
  if (oldest >= load<u64>(DROPPED, QUEUE_GATE)) left = judge(DROPPED, left);
  if (leavingKeys() * KEYS_PER_WAITING >= tableKeys()) removeDeletions();
  return left == 0;
}

function judge(queue: u32, maximum: u32): u32 {
  let left = maximum;
  let record = load<u32>(queue, QUEUE_FIRST);
  for (; record != 0 && left > 0; left--) {
    const following = load<u32>(record, REC_QUEUE);
    if (recLoose(record)) freeRecord(record);
    else keepOrFree(record);
    record = following;
  }
  store<u32>(queue, record, QUEUE_FIRST);
  return left;
}

/** Keeps a superseded version for the largest pin that sees it, or else unlinks and frees it. */
// @ts-ignore: decorator
@inline
function keepOrFree(record: u32): void {
  const next = recNext(record);
  check(next != 0, FAIL_VERSIONS);
  check(recPrev(next) == record, FAIL_VERSIONS);
  check(recRevision(next) <= published(), FAIL_VERSIONS);
  if (pinCount() != 0) {
    const place = pinThatSees(record);
    if (place != 0) return keepFor(place, record);
  }
  const older = recPrev(record);
  const block = recBlock(record);
  storeShared32(next + REC_PREV, older);
  inline.always(free(block));
  if (older != 0) store<u32>(older, next, REC_NEXT);
  else if (recDeleted(next) && recNext(next) == 0) removeLater(next);
}

/** The largest pin that needs a superseded version, or 0. */
function pinThatSees(record: u32): u32 {
  let place = pinBelow(recRevision(recNext(record)));
  if (place != 0 && snapshotHasPassed(place, record)) place = pinBelow(load<u64>(place, PIN_REVISION));
  const deletesNothing = recPrev(record) == 0 && recDeleted(record);
  return place != 0 && load<u64>(place, PIN_REVISION) >= recRevision(record) && !deletesNothing ? place : 0;
}

/**
 * Notes a deletion whose older versions are all gone, because a tombstone in the slot says the same; or a wiped record
 * that no reader sees. `removeDeletions` must follow before records move, and for a wiped one before the next write.
 */
export function removeLater(record: u32): void {
  if (keyWillLeave(record)) removeDeletions();
}

/** Removes the records that `removeLater` has noted. */
export function removeDeletions(): void {
  const n = leavingKeys();
  if (n == 0) return;
  removeLeaving();
  for (let i: u32 = 0; i < n; i++) clearSlot(slotOf(leavingRecord(i)));
  for (let i: u32 = 0; i < n; i++) inline.always(freeReplaced(leavingRecord(i)));
}

// ---- queues linked through the records

function keepFor(place: u32, record: u32): void {
  store<u32>(record, 0, REC_QUEUE);
  const last = load<u32>(place, PIN_FIRST) == 0 ? 0 : load<u32>(place, PIN_LAST);
  store<u32>(record, last, REC_BEFORE);
  if (last == 0) store<u32>(place, record, PIN_FIRST);
  else store<u32>(last, record, REC_QUEUE);
  store<u32>(place, record, PIN_LAST);
}

function push(queue: u32, record: u32): void {
  store<u32>(record, 0, REC_QUEUE);
  if (load<u32>(queue, QUEUE_FIRST) == 0) store<u32>(queue, record, QUEUE_FIRST);
  else store<u32>(load<u32>(queue, QUEUE_LAST), record, REC_QUEUE);
  store<u32>(queue, record, QUEUE_LAST);
}

/** Appends the records from `first` to `last`, which are linked already. */
function splice(queue: u32, first: u32, last: u32): void {
  if (first == 0) return;
  if (load<u32>(queue, QUEUE_FIRST) == 0) store<u32>(queue, first, QUEUE_FIRST);
  else store<u32>(load<u32>(queue, QUEUE_LAST), first, REC_QUEUE);
  store<u32>(queue, last, QUEUE_LAST);
}

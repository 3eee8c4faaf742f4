/**
 * The walk of a listing through its range of keys: in a transaction with the transaction's own writes in their places.
 *
 * ```
 * request of a listing (apply/requests.ts):
 *    8  u32  most keys to list
 *   12  u32  what is asked for: flags, see below
 *   16  u32  its walk; 0: it has not begun
 *   20  u32  length of the first key              24  u32  length of the second one
 *   28       from, pad4, to, pad4: the range, up to a key that is not part of it (of length 0: up to the last)
 *
 * walk, in a block of its own:
 *    0  u64  revision that it sees                 8  u64  log time of that revision
 *   16  u32  keys found                           20  u32  last key that it has passed, a copy; 0: none
 *   24  u32  its length
 *   28  u32  reply so far: buffer, 0: none        32  u32  its bytes        36  u32  its capacity in bytes
 *   40  u64  seed of the digest; 0: it makes none
 *   48  u64  digest of the committed keys (order/digest.ts): the sum of their hashes
 *   56  u32  and their number
 * ```
 *
 * The digest is for COMMIT, which fails if the range has changed by then. It covers the keys up to where the listing
 * has stopped, and not those that the transaction has only written itself.
 */
import { addElement } from '../answer';
import { C_TXN, conn } from '../conn';
import { F_CHANNEL, OWN, SCAN_BASE } from '../../layout';
import { F_EXAMINED } from '../front';
import { heapFree, heapAllocate } from '../heap';
import { heldTime, holdRevision, releaseRevision } from '../txn/holding';
import { MSG_OLD_VERSION, MSG_RANGES_TOO_LARGE } from '../messages';
import { replyBytes, replyOver } from '../output';
import { nextWrite } from '../txn/own';
import { entryKey, IS_DEL, noteRange, rangeSeed, seenLength, seenValue } from '../txn/txn';
import { versionInForce } from '../../apply/apply';
import { ERROR_REQUESTS_FULL } from '../../apply/errors';
import { putBytesAt, putElements, VALUES } from '../../apply/outcomes';
import { requestSlot } from '../../apply/requests';
import { maxRanged, RANGE_VERSION } from '../../apply/validate';
import { CH_LISTING } from '../../memory/fronts';
import { pad4 } from '../../memory/memory';
import { rangeHash } from '../../order/digest';
import { AFTER, BEFORE, FROM, LAST_KEY, lastExamined, listKeys } from '../../order/walk';
import { EQUAL, firstDifference, isBefore } from '../../order/word';
import { recKey, recKeyLen, recValue, recValueLen } from '../../table/record';
import { published, publishedTime } from '../../table/version';
import { ownOutcome } from '../local-reply';
import { Entry, Transaction } from '../txn/structures';

export const R_LIMIT: usize = 8;
export const R_WHAT: usize = 12;
export const R_WALK: usize = 16;
export const R_FIRST: usize = 20;
export const R_SECOND: usize = 24;
export const R_KEYS: usize = 28;

/** What a request asks for. KEYS has none of these. */
export const COUNTS: u32 = 1;
export const PAGE: u32 = 2;
export const REVERSE: u32 = 4;
export const WITH_VALUES: u32 = 8;
/** The request belongs to the transaction that its connection had then. */
export const IN_TRANSACTION: u32 = 16;

export const WALK_REVISION: usize = 0;
const WALK_TIME: usize = 8;
export const WALK_FOUND: usize = 16;
export const WALK_AT: usize = 20;
export const WALK_AT_LENGTH: usize = 24;
export const WALK_REPLY: usize = 28;
export const WALK_REPLY_BYTES: usize = 32;
export const WALK_REPLY_CAPACITY: usize = 36;
const WALK_SEED: usize = 40;
const WALK_SUM: usize = 48;
const WALK_NUMBER: usize = 56;
const WALK_BYTES: u32 = 64;
const SLACK: u32 = 32;

/** A slice examines so many keys first, and then up to four times as many each time: most listings are short. */
const FIRST: u32 = 32;
/** A page that has this many bytes ends. */
const PAGE_BYTES: u32 = 1 << 20;

/** What a slice has come to: its bound, the end of the range, the limit of the listing, or the end of memory. */
export const GOES_ON: u32 = 0;
export const ENDED: u32 = 1;
export const STOPPED: u32 = 2;
export const NO_SPACE: u32 = 3;
/** All that was examined so far is taken, and the slice goes on. */
const ALL_TAKEN: u32 = 4;

/** The place of an own write beside a record. */
const EARLIER: u32 = 0;
const SAME: u32 = 1;
const LATER: u32 = 2;

// ---- beginning and end

/** Whether a listing holds a revision of its own while it walks. A page is done in one turn. */
function holds(request: usize): bool {
  return (load<u32>(request, R_WHAT) & (PAGE | IN_TRANSACTION)) == 0;
}

/** Whether a listing holds a revision from its next turn on. */
export function holdsSoon(request: usize): bool {
  return holds(request) && load<u32>(request, R_WALK) == 0;
}

/** Begins a walk. Returns 0, or the error for which there can be none. */
export function walkBegin(request: usize): u32 {
  const txn = load<Transaction | null>(conn(requestSlot(request)), C_TXN);
  const isOld = txn != null && versionInForce() < RANGE_VERSION;
  if (txn != null && isOld && txn.writeCount != 0) return MSG_OLD_VERSION;
  const walk: usize = heapAllocate(WALK_BYTES);
  if (walk == 0) return ERROR_REQUESTS_FULL;
  memory.fill(walk, 0, WALK_BYTES);
  store<u32>(request, <u32>walk, R_WALK);
  if (txn != null) {
    if (isOld) txn.readOnly = MSG_OLD_VERSION;
    store<u64>(walk, txn.revision, WALK_REVISION);
    store<u64>(walk, txn.time, WALK_TIME);
    if (txn.readOnly == 0) store<u64>(walk, rangeSeed(txn), WALK_SEED);
  } else if (holds(request)) {
    store<u64>(walk, holdRevision(), WALK_REVISION);
    store<u64>(walk, heldTime(), WALK_TIME);
    store<u32>(OWN, load<u32>(OWN, F_CHANNEL + CH_LISTING) + 1, F_CHANNEL + CH_LISTING);
  } else {
    store<u64>(walk, published(), WALK_REVISION);
    store<u64>(walk, publishedTime(), WALK_TIME);
  }
  return 0;
}

/** Ends a walk and frees what it holds. If the request has no reply yet, a new walk begins at its next turn. */
export function walkDrop(request: usize): void {
  const walk: usize = load<u32>(request, R_WALK);
  if (walk == 0) return;
  if (holds(request)) {
    releaseRevision(load<u64>(walk, WALK_REVISION));
    store<u32>(OWN, load<u32>(OWN, F_CHANNEL + CH_LISTING) - 1, F_CHANNEL + CH_LISTING);
  }
  if (load<u32>(walk, WALK_AT) != 0) heapFree(load<u32>(walk, WALK_AT));
  if (load<u32>(walk, WALK_REPLY) != 0) heapFree(load<u32>(walk, WALK_REPLY));
  heapFree(<u32>walk);
  store<u32>(request, 0, R_WALK);
}

// ---- walking

/** Goes through about `maximum` keys, and writes those that the listing finds to the current reply. */
export function walkKeys(request: usize, walk: usize, maximum: u32): u32 {
  const down = (load<u32>(request, R_WHAT) & REVERSE) != 0;
  const txn = transactionOf(request);
  let key = load<u32>(walk, WALK_AT);
  let length = load<u32>(walk, WALK_AT_LENGTH);
  let start = down ? BEFORE : AFTER;
  if (key == 0) {
    key = <u32>(down ? secondKey(request) : request + R_KEYS);
    length = load<u32>(request + (down ? R_SECOND : R_FIRST));
    if (!down) start = FROM;
    else if (length == 0) length = LAST_KEY;
  }
  let left = maximum;
  let many = FIRST;
  while (true) {
    const some = min(min(many, left), max(load<u32>(request, R_LIMIT) - load<u32>(walk, WALK_FOUND), FIRST));
    const own: Entry | null = txn == null ? null : nextWrite(txn, key, length, start);
    const n = listKeys(key, length, start, some, load<u64>(walk, WALK_REVISION), load<u64>(walk, WALK_TIME));
    const last = lastExamined();
    countExamined(some);
    const outcome = takeSome(request, walk, n, last, own, maximum);
    if (outcome != ALL_TAKEN) return outcome;
    if (last == 0 || !isWithin(request, recKey(last), recKeyLen(last))) return ENDED;
    left -= some;
    key = recKey(last);
    length = recKeyLen(last);
    start = down ? BEFORE : AFTER;
    if (left == 0) return stopAt(walk, key, length, GOES_ON);
    many = min(many * 4, maximum);
  }
}

/**
 * Takes the `n` records that `listKeys` has found, up to `last`, the last one that it has examined, and the own writes
 * among them from `first` on.
 */
function takeSome(request: usize, walk: usize, n: u32, last: u32, first: Entry | null, maximum: u32): u32 {
  const down = (load<u32>(request, R_WHAT) & REVERSE) != 0;
  // Only a transaction has own writes, and `own` is used only where `order` shows that there is one.
  const txn = changetype<Transaction>(transactionOf(request));
  let own = changetype<Entry>(first);
  let passed: u32 = 0;
  let i: u32 = 0;
  while (true) {
    const record = i < n ? load<u32>(SCAN_BASE + (i << 2)) : 0;
    const order = !own ? LATER : orderOf(txn, own, record != 0 ? record : last, down);
    if (order == LATER && record == 0) return ALL_TAKEN;
    const key = order == LATER ? recKey(record) : <u32>entryKey(txn, own);
    const length = order == LATER ? recKeyLen(record) : own.keyBytes;
    if (!isWithin(request, key, length)) return ENDED;
    if (order != EARLIER && record != 0) {
      digest(request, walk, record);
      i++;
    }
    if (order == LATER) putFound(request, walk, key, length, recValue(record), recValueLen(record));
    else if ((own.flags & IS_DEL) == 0) {
      putFound(request, walk, key, length, <u32>seenValue(txn, own), seenLength(own));
    }
    if (isFull(request, walk)) return stopAt(walk, key, length, STOPPED);
    if (order == LATER) continue;
    if (++passed == maximum) return stopAt(walk, key, length, GOES_ON);
    own = changetype<Entry>(nextWrite(txn, key, length, down ? BEFORE : AFTER));
  }
}

/** Whether an own write comes before a record in the direction of the walk, or has the same key. */
function orderOf(txn: Transaction, own: Entry, record: u32, down: bool): u32 {
  if (record == 0) return EARLIER;
  const key = <u32>entryKey(txn, own);
  const length = own.keyBytes;
  if (firstDifference(key, length, recKey(record), recKeyLen(record), 0) == EQUAL) return SAME;
  return isBefore(key, length, recKey(record), recKeyLen(record)) == down ? LATER : EARLIER;
}

/** The transaction that a listing belongs to, which must be open. */
function transactionOf(request: usize): Transaction | null {
  return (load<u32>(request, R_WHAT) & IN_TRANSACTION) == 0 ? null : load<Transaction | null>(conn(requestSlot(request)), C_TXN);
}

function secondKey(request: usize): usize {
  return request + R_KEYS + pad4(load<u32>(request, R_FIRST));
}

/** Whether a key is not beyond the end of the range towards which the walk goes. */
function isWithin(request: usize, key: u32, length: u32): bool {
  if ((load<u32>(request, R_WHAT) & REVERSE) != 0) {
    return !isBefore(key, length, <u32>(request + R_KEYS), load<u32>(request, R_FIRST));
  }
  const end = load<u32>(request, R_SECOND);
  return end == 0 || isBefore(key, length, <u32>secondKey(request), end);
}

/** Counts a key that the listing has found, and writes it to the reply, with its value if that is asked for. */
function putFound(request: usize, walk: usize, key: u32, length: u32, value: usize, bytes: u32): void {
  const found = load<u32>(walk, WALK_FOUND);
  store<u32>(walk, found + 1, WALK_FOUND);
  const what = load<u32>(request, R_WHAT);
  if ((what & COUNTS) != 0) return;
  const said = ownOutcome();
  if ((what & WITH_VALUES) != 0) putElements(said, 0, VALUES, 2, 24);
  putBytesAt(said, 0, key, length);
  if ((what & WITH_VALUES) != 0) putBytesAt(said, 0, value, bytes);
  addElement(0, found);
}

/** Whether the listing has all that it may find. */
function isFull(request: usize, walk: usize): bool {
  const what = load<u32>(request, R_WHAT);
  if (load<u32>(walk, WALK_FOUND) == load<u32>(request, R_LIMIT)) return true;
  return (what & COUNTS) == 0 && ((what & PAGE) != 0 ? replyBytes() >= PAGE_BYTES : replyOver());
}

/**
 * Notes the key after which the walk goes on, and a zero behind it, which makes it the key that follows first. Returns
 * the outcome, or NO_SPACE when memory is exhausted.
 */
function stopAt(walk: usize, key: u32, length: u32, outcome: u32): u32 {
  const copied = heapAllocate(length + SLACK);
  if (copied == 0) return NO_SPACE;
  memory.copy(copied, key, length);
  store<u8>(copied + length, 0);
  if (load<u32>(walk, WALK_AT) != 0) heapFree(load<u32>(walk, WALK_AT));
  store<u32>(walk, copied, WALK_AT);
  store<u32>(walk, length, WALK_AT_LENGTH);
  return outcome;
}

/**
 * Moves the place of a page that has stopped to the key that the next page takes: the next key there is, as `from` is
 * part of a range; but the last one of this page in the other direction, as `to` is not. Returns STOPPED, ENDED if
 * there is no next page, or NO_SPACE.
 */
export function findNext(request: usize, walk: usize): u32 {
  const down = (load<u32>(request, R_WHAT) & REVERSE) != 0;
  const txn = transactionOf(request);
  const at = load<u32>(walk, WALK_AT);
  const length = load<u32>(walk, WALK_AT_LENGTH);
  const start = down ? BEFORE : AFTER;
  listKeys(at, length, start, 1, load<u64>(walk, WALK_REVISION), load<u64>(walk, WALK_TIME));
  const next = lastExamined();
  const own: Entry | null = txn == null ? null : nextWrite(txn, at, length, start);
  let key: u32;
  let bytes: u32;
  if (txn != null && own != null && orderOf(txn, own, next, down) == EARLIER) {
    key = <u32>entryKey(txn, own);
    bytes = own.keyBytes;
  } else {
    if (next == 0) return ENDED;
    key = recKey(next);
    bytes = recKeyLen(next);
  }
  if (!isWithin(request, key, bytes)) return ENDED;
  return down ? STOPPED : stopAt(walk, key, bytes, STOPPED);
}

function countExamined(n: u32): void {
  store<u32>(OWN, load<u32>(OWN, F_EXAMINED) + n, F_EXAMINED);
}

// ---- what COMMIT checks

function digest(request: usize, walk: usize, record: u32): void {
  const seed = load<u64>(walk, WALK_SEED);
  if (seed == 0) return;
  const hash = rangeHash(record, seed, (load<u32>(request, R_WHAT) & WITH_VALUES) != 0);
  store<u64>(walk, load<u64>(walk, WALK_SUM) + hash, WALK_SUM);
  store<u32>(walk, load<u32>(walk, WALK_NUMBER) + 1, WALK_NUMBER);
}

/**
 * Ends the digest of a walk that has passed more keys than a COMMIT can check. Returns 0, or the error with which to
 * refuse the listing.
 */
export function boundDigest(request: usize, walk: usize): u32 {
  const txn = transactionOf(request);
  if (txn == null || load<u64>(walk, WALK_SEED) == 0) return 0;
  if (txn.rangedKeys + load<u32>(walk, WALK_NUMBER) <= maxRanged(versionInForce())) return 0;
  store<u64>(walk, 0, WALK_SEED);
  return barWrites(txn, MSG_RANGES_TOO_LARGE);
}

/**
 * Notes that the transaction depends on the range of a listing, up to where it has stopped (STOPPED) or to its end.
 * Returns 0, or the error with which to refuse the listing.
 */
export function noteWalk(request: usize, walk: usize, outcome: u32): u32 {
  const problem = boundDigest(request, walk);
  const txn = transactionOf(request);
  if (txn == null || load<u64>(walk, WALK_SEED) == 0) return problem;
  const what = load<u32>(request, R_WHAT);
  let from = request + R_KEYS;
  let length = load<u32>(request, R_FIRST);
  let to = secondKey(request);
  let toLength = load<u32>(request, R_SECOND);
  if (outcome == STOPPED && (what & REVERSE) != 0) {
    from = load<u32>(walk, WALK_AT);
    length = load<u32>(walk, WALK_AT_LENGTH);
  } else if (outcome == STOPPED) {
    // A page ends before the next one. KEYS ends after its last key.
    to = load<u32>(walk, WALK_AT);
    toLength = load<u32>(walk, WALK_AT_LENGTH) + ((what & PAGE) != 0 ? 0 : 1);
  }
  const refused = noteRange(
    txn,
    from,
    length,
    to,
    toLength,
    (what & WITH_VALUES) != 0,
    load<u64>(walk, WALK_SEED),
    load<u64>(walk, WALK_SUM),
    load<u32>(walk, WALK_NUMBER),
  );
  return refused == 0 ? 0 : barWrites(txn, refused);
}

/**
 * Refuses the writes of a transaction from now on, as COMMIT could not check what it has read. If it has written
 * already, the listing has to be refused: returns the error for that, otherwise 0.
 */
function barWrites(txn: Transaction, why: u32): u32 {
  if (txn.writeCount != 0) return why;
  txn.readOnly = why;
  return 0;
}

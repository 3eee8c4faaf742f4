/**
 * A snapshot: all records that are visible at one pinned revision, as bytes, while writes continue.
 *
 *     at SNAPSHOT
 *          0  u32  list of up to 8,192 addresses of records
 *     0x8000       window of 224 KiB: bytes of the chunk on their way to the host
 *
 *     entry (docs/formats.md, "Snapshot")
 *      0  u32  key length; bit 31: a system record
 *      4  u32  value length
 *      8  u64  revision
 *     16  u64  deadline, 0: none
 *     24  key, value, zeros up to a multiple of 4
 *
 * A snapshot finds records in the order of their keys' hashes, as in `scan.ts`. It takes all keys whose home slot is in
 * one *range* of slots, or none of them, so the table may grow between two calls. Versions that the pinned revision
 * sees are not freed before they are written, and the list is updated when a record moves (`compact.ts`).
 *
 * After a record is written, the snapshot needs its old versions no more. When memory runs short, it releases them each
 * time that it has completed another part of all records. So writes can continue at least as fast as the snapshot
 * proceeds.
 *
 * Bounds on the slots searched, the records touched and the bytes copied limit the work of each call.
 */
import { SNAPSHOT_BASE, SNAPSHOT_SIZE, SNAPSHOT_STATE, TABLE_STATE } from '../layout';
import { check, copy, FAIL_SNAPSHOT, pad4 } from '../memory/memory';
import {
  FLAG_SYSTEM,
  LENGTH_MASK,
  REC_DEADLINE,
  REC_KEY,
  REC_KEY_LENGTH,
  recKeyLen,
  recRevision,
  recValueLen,
} from './record';
import { granule, keepVisible, listRange, SCAN_END, TAG_BITS } from './scan';
import { TS_LOG, TS_OLD, TS_OLD_LOG } from './table';
import { judgeAgain, pin, unpin } from './version';
import {
  SN_REVISION,
  SN_CURSOR,
  SN_RUNNING,
  SN_NEXT,
  SN_END,
  SN_CHUNK,
  SN_PART,
  SN_PASSED,
  SN_GIVEN_BACK,
  SN_STEP,
  SN_BYTES,
  snapshotRunning,
  tagOf,
} from './snapshot-state';

export const SNAPSHOT_LIST: u32 = 8192;
export const SNAPSHOT_WINDOW: u32 = SNAPSHOT_BASE + SNAPSHOT_LIST * 4;
const WINDOW_END: u32 = SNAPSHOT_BASE + SNAPSHOT_SIZE;

export const SE_KEY_LENGTH: u32 = 0;
export const SE_VALUE_LENGTH: u32 = 4;
export const SE_REVISION: u32 = 8;
export const SE_DEADLINE: u32 = 16;
export const SE_HEAD: u32 = 24;

/** Size of a range, in slots of the smaller table. */
const RANGE: u64 = 64;
/** One call stops searching after this many records, or after MAX_SLOTS slots. */
const ENOUGH: u32 = 3072;
const MAX_SLOTS: u32 = 65536;
/** Upper bound for the bytes of a chunk, unless it is a single larger record. */
const LARGEST_CHUNK: u32 = 1 << 20;
/** The snapshot releases old versions after each such part of all tags. */
const PART: u64 = SCAN_END >> 6;
/** A log time at which no record has expired: a snapshot includes expired records until they are removed. */
const BEFORE_ALL: u64 = 0;
/** `snapshotPick` returns this when all records are written. */
export const SNAPSHOT_DONE: u32 = 0xffffffff;

function get(offset: u32): u32 {
  return load<u32>(SNAPSHOT_STATE + offset);
}
function set(offset: u32, value: u32): void {
  store<u32>(SNAPSHOT_STATE + offset, value);
}
function listed(i: u32): u32 {
  return load<u32>(SNAPSHOT_BASE + (i << 2));
}

/** Begins a snapshot of the published revision, and pins it. */
export function snapshotBegin(): void {
  check(!snapshotRunning(), FAIL_SNAPSHOT);
  memory.fill(SNAPSHOT_STATE, 0, SN_BYTES);
  store<u64>(SNAPSHOT_STATE, pin(), SN_REVISION);
  set(SN_RUNNING, 1);
}

export function snapshotEnd(): void {
  check(snapshotRunning(), FAIL_SNAPSHOT);
  set(SN_RUNNING, 0);
  unpin(load<u64>(SNAPSHOT_STATE, SN_REVISION));
}

/** Notes that all ranges before that of the next record are written. */
function notePassed(): void {
  const tag = tagOf(listed(get(SN_NEXT)));
  store<u64>(SNAPSHOT_STATE, tag & ~(load<u64>(SNAPSHOT_STATE, SN_STEP) - 1), SN_PASSED);
}

/** Has the versions that are kept for the snapshot judged again, if another part of it is complete. True if it did. */
export function snapshotGivesBack(): bool {
  const passed = load<u64>(SNAPSHOT_STATE, SN_PASSED);
  if (!snapshotRunning() || passed - load<u64>(SNAPSHOT_STATE, SN_GIVEN_BACK) < PART) return false;
  store<u64>(SNAPSHOT_STATE, passed, SN_GIVEN_BACK);
  judgeAgain(load<u64>(SNAPSHOT_STATE, SN_REVISION));
  return true;
}

/**
 * Chooses the records of the next chunk and returns its size in bytes, at most `maximum` unless it is a single larger
 * record. 0 means that this call found none, but there may be more. SNAPSHOT_DONE means that all are written. Before
 * the next call, the caller must fetch the whole chunk with `snapshotCopy`.
 */
export function snapshotPick(maximum: u32): u32 {
  check(snapshotRunning() && get(SN_NEXT) == get(SN_CHUNK), FAIL_SNAPSHOT);
  if (get(SN_NEXT) == get(SN_END)) {
    if (load<u64>(SNAPSHOT_STATE, SN_CURSOR) == SCAN_END) return SNAPSHOT_DONE;
    findMore();
  } else notePassed();
  const limit = min(maximum, LARGEST_CHUNK);
  const end = get(SN_END);
  let bytes: u32 = 0;
  let i = get(SN_NEXT);
  for (; i < end; i++) {
    const n = entryBytes(listed(i));
    if (bytes != 0 && bytes + n > limit) break;
    bytes += n;
  }
  set(SN_CHUNK, i);
  return bytes;
}

/**
 * Fills the window with the next bytes of the chunk, and returns their number. It copies whole records, unless one is
 * larger than the window.
 */
export function snapshotCopy(): u32 {
  let at = SNAPSHOT_WINDOW;
  for (let i = get(SN_NEXT); i < get(SN_CHUNK); i++) {
    const record = listed(i);
    const bytes = entryBytes(record);
    if (get(SN_PART) != 0 || bytes > WINDOW_END - at) {
      if (at == SNAPSHOT_WINDOW) at = putPart(record, bytes);
      break;
    }
    putEntry(at, record);
    at += bytes;
    set(SN_NEXT, i + 1);
  }
  return at - SNAPSHOT_WINDOW;
}

function entryBytes(record: u32): u32 {
  return SE_HEAD + pad4(recKeyLen(record) + recValueLen(record));
}

function putHead(at: u32, record: u32): void {
  store<u32>(at, load<u32>(record, REC_KEY_LENGTH) & (FLAG_SYSTEM | LENGTH_MASK), SE_KEY_LENGTH);
  store<u32>(at, recValueLen(record), SE_VALUE_LENGTH);
  store<u64>(at, recRevision(record), SE_REVISION);
  store<u64>(at, load<u64>(record, REC_DEADLINE), SE_DEADLINE);
}

function putEntry(at: u32, record: u32): void {
  const data = recKeyLen(record) + recValueLen(record);
  putHead(at, record);
  // Clear the last word first: its final bytes may be padding, which the data does not overwrite.
  if (data != 0) store<u32>(at + SE_HEAD + ((data - 1) & ~3), 0);
  copy(at + SE_HEAD, record + REC_KEY, data);
}

/** Copies the next part of an entry that is larger than the window. Returns the address after it. */
function putPart(record: u32, bytes: u32): u32 {
  const done = get(SN_PART);
  let at = SNAPSHOT_WINDOW;
  if (done == 0) {
    putHead(at, record);
    at += SE_HEAD;
  }
  const data = recKeyLen(record) + recValueLen(record);
  const from: u32 = done == 0 ? 0 : done - SE_HEAD;
  const n = min(data - from, WINDOW_END - at);
  memory.copy(at, record + REC_KEY + from, n);
  at += n;
  if (from + n < data) {
    set(SN_PART, done + (at - SNAPSHOT_WINDOW));
    return at;
  }
  const padding = bytes - SE_HEAD - data;
  memory.fill(at, 0, padding);
  set(SN_PART, 0);
  set(SN_NEXT, get(SN_NEXT) + 1);
  return at + padding;
}

// ---- finding records

/** Fills the list with the records in the next ranges that the pinned revision sees. */
function findMore(): void {
  const step = RANGE * granule();
  let slots = <u32>(step >> (TAG_BITS - <u64>load<u32>(TABLE_STATE, TS_LOG)));
  if (load<u32>(TABLE_STATE, TS_OLD) != 0) slots += <u32>(step >> (TAG_BITS - <u64>load<u32>(TABLE_STATE, TS_OLD_LOG)));
  let tag = load<u64>(SNAPSHOT_STATE, SN_CURSOR);
  store<u64>(SNAPSHOT_STATE, tag, SN_PASSED);
  store<u64>(SNAPSHOT_STATE, step, SN_STEP);
  let n: u32 = 0;
  for (let looked: u32 = 0; tag < SCAN_END && n < ENOUGH && looked < MAX_SLOTS; looked += slots) {
    const end = (tag & ~(step - 1)) + step;
    n = listRange(tag, end, SNAPSHOT_BASE, n, SNAPSHOT_LIST);
    tag = end;
  }
  store<u64>(SNAPSHOT_STATE, tag, SN_CURSOR);
  set(SN_NEXT, 0);
  set(SN_CHUNK, 0);
  set(SN_END, keepVisible(SNAPSHOT_BASE, n, load<u64>(SNAPSHOT_STATE, SN_REVISION), BEFORE_ALL, true));
}

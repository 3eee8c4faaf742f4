/**
 * COMMIT: performs all writes of a transaction, or none.
 *
 *     state, at COMMIT_STATE
 *      0  u32  pass: 0 no COMMIT in progress, 1 checks, 2 logical size, 3 writes, 4 steps (list.ts)
 *      4  u32  address of the next check or operation in the body
 *      8  u32  end address of the body
 *     12  u32  checks that remain
 *     16  u32  address of the first operation
 *     24  i64  logical bytes that the operations add
 *     32  u64  revision of all its writes
 *
 * The state of a comparison of ranges is behind it (range.ts).
 *
 * A COMMIT goes through its body in three passes. The first compares the checks with the current state, and the first
 * check that fails names the conflict. The second compares the ranges, and adds up how each operation alone would
 * change the logical size. The third does the writes, all at one revision. Nothing changes before the third pass. Every
 * pass can stop after any window and continue in a later slice.
 */
import { commandSlot, commandStream, countChecks, endCommand, endConflict, endDone, endError, goTo } from './command';
import { ERROR_OUT_OF_MEMORY } from '../errors';
import { GOES_ON, LIST_DONE, listBegin, listPlace, listSome, putSteps } from './list';
import { compareRange, isRange, RANGE_FAILS, RANGE_HOLDS } from './range';
import { fits, liveIn, recordIn, sizeOf, writeOperation } from './records';
import { CODE_SET, HEAD, HEAD_FLAGS, HEAD_KEY, HEAD_VALUE, operationBytes } from '../validate';
import {
  allocWindow,
  fillWindow,
  touchWindow,
  WINDOW,
  WINDOW_BLOCK,
  WINDOW_ENTRY,
  WINDOW_OPERATION,
  windowSlot,
} from './window';
import { COMMIT_STATE, SCRATCH_BASE } from '../../layout';
import { pad4 } from '../../memory/memory';
import { hashKey } from '../../table/hash';
import { logicalSize, recRevision } from '../../table/record';
import { growSome } from '../../table/table';
import { nextRevision, removeRecord } from '../../table/version';

export const CS_PASS: u32 = 0;
export const CS_PLACE: u32 = 4;
export const CS_END: u32 = 8;
export const CS_CHECKS: u32 = 12;
export const CS_OPERATIONS: u32 = 16;
export const CS_GROWTH: u32 = 24;
export const CS_REVISION: u32 = 32;

const NONE: u32 = 0;
const CHECKS_PASS: u32 = 1;
const SIZE_PASS: u32 = 2;
const WRITE_PASS: u32 = 3;
const STEPS_PASS: u32 = 4;
/** Work units for some keys of a RANGE. */
const RANGE_UNITS: i32 = 256;

/** A check: u32 key length, u64 revision, key. */
const CHECK_REVISION: u32 = 4;

function get(offset: u32): u32 {
  return load<u32>(COMMIT_STATE + offset);
}
function set(offset: u32, value: u32): void {
  store<u32>(COMMIT_STATE + offset, value);
}

/**
 * Begins or continues the COMMIT at `at`. Returns the remaining budget. The COMMIT is finished when the next
 * operation is another one.
 */
export function commitSome(at: u32, budget: i32): i32 {
  if (get(CS_PASS) == NONE) commitBegin(at);
  let left = budget;
  while (left > 0) {
    const before = get(CS_PLACE);
    const pass = get(CS_PASS);
    if (pass == STEPS_PASS) {
      const outcome = listSome();
      if (outcome != GOES_ON) {
        endCommit(at);
        if (outcome != LIST_DONE) endError(outcome);
        else if (endCommand()) putSteps(commandStream(), commandSlot());
        return left - 1;
      }
      left--;
      set(CS_PLACE, listPlace());
    } else if (pass == CHECKS_PASS) {
      if (get(CS_CHECKS) == 0) endChecks(at, before);
      else {
        const done = checkWindow(before);
        if (done < 0) {
          conflict(at, get(CS_PLACE));
          return left - 1;
        }
        left -= done;
      }
    } else if (before != get(CS_END) && isRange(before)) {
      const outcome = pass == SIZE_PASS ? compareRange(before) : RANGE_HOLDS;
      if (outcome == RANGE_FAILS) {
        endCommit(at);
        endConflict(before + HEAD, load<u32>(before, HEAD_KEY));
        return left - 1;
      }
      if (outcome == RANGE_HOLDS) set(CS_PLACE, before + operationBytes(before));
      left -= RANGE_UNITS;
    } else if (before != get(CS_END)) {
      left -= pass == SIZE_PASS ? measureWindow(before) : writeWindow(before);
    } else if (pass == WRITE_PASS) {
      endCommit(at);
      endDone();
      return left - 1;
    } else if (withinLimit()) {
      store<u64>(COMMIT_STATE, nextRevision(), CS_REVISION);
      startPass(WRITE_PASS, get(CS_OPERATIONS));
    } else {
      endCommit(at);
      endError(ERROR_OUT_OF_MEMORY);
      return left - 1;
    }
    if (get(CS_PLACE) > before) left -= <i32>((get(CS_PLACE) - before) >> 10);
  }
  return left;
}

function commitBegin(at: u32): void {
  set(CS_CHECKS, load<u32>(at, HEAD_KEY));
  set(CS_END, at + HEAD + load<u32>(at, HEAD_VALUE));
  store<i64>(COMMIT_STATE, 0, CS_GROWTH);
  startPass(CHECKS_PASS, at + HEAD);
}

/** Begins with the operations, which are at `place`. */
function endChecks(at: u32, place: u32): void {
  const hasSteps = load<u8>(at, HEAD_FLAGS) != 0;
  if (hasSteps) listBegin(place, get(CS_END));
  startPass(hasSteps ? STEPS_PASS : SIZE_PASS, place);
}

function startPass(pass: u32, place: u32): void {
  if (pass == SIZE_PASS) set(CS_OPERATIONS, place);
  set(CS_PASS, pass);
  set(CS_PLACE, place);
}

/** Ends the COMMIT at `at` and goes on to the operation after it. */
function endCommit(at: u32): void {
  set(CS_PASS, NONE);
  goTo(at + HEAD + load<u32>(at, HEAD_VALUE));
}

/** Ends the COMMIT at `at` with a conflict on the key of the check at `failed`. */
function conflict(at: u32, failed: u32): void {
  const key = failed + HEAD;
  const length = load<u32>(failed);
  endCommit(at);
  endConflict(key, length);
}

function withinLimit(): bool {
  const growth = load<i64>(COMMIT_STATE, CS_GROWTH);
  return growth <= 0 || fits(0, <u64>growth);
}

/** Does one window of checks. Returns their number, or -1 when one has failed, to which CS_PLACE then points. */
function checkWindow(at: u32): i32 {
  const n = min(get(CS_CHECKS), WINDOW);
  let p = at;
  for (let i: u32 = 0; i < n; i++) {
    const entry = SCRATCH_BASE + i * WINDOW_ENTRY;
    const keyLen = load<u32>(p);
    store<u64>(entry, hashKey(p + HEAD, keyLen));
    store<u32>(entry, p, WINDOW_OPERATION);
    p += HEAD + pad4(keyLen);
  }
  touchWindow(n);
  for (let i: u32 = 0; i < n; i++) {
    const entry = SCRATCH_BASE + i * WINDOW_ENTRY;
    const check = load<u32>(entry, WINDOW_OPERATION);
    const keyLen = load<u32>(check);
    const record = liveIn(windowSlot(entry, check + HEAD, keyLen));
    countChecks(1);
    if ((record == 0 ? 0 : recRevision(record)) != load<u64>(check, CHECK_REVISION)) {
      set(CS_PLACE, check);
      return -1;
    }
  }
  set(CS_CHECKS, get(CS_CHECKS) - n);
  set(CS_PLACE, p);
  return <i32>n;
}

/** Adds the change in logical bytes that a window of operations would make. */
function measureWindow(at: u32): i32 {
  const n = fillWindow(at, get(CS_END));
  touchWindow(n);
  let growth = load<i64>(COMMIT_STATE, CS_GROWTH);
  let p = at;
  for (let i: u32 = 0; i < n; i++) {
    const entry = SCRATCH_BASE + i * WINDOW_ENTRY;
    p = load<u32>(entry, WINDOW_OPERATION);
    const keyLen = load<u32>(p, HEAD_KEY);
    const data = keyLen + load<u32>(p, HEAD_VALUE);
    const slot = windowSlot(entry, p + HEAD, keyLen);
    if (<u32>load<u8>(p) == CODE_SET) growth += <i64>logicalSize(data) - <i64>sizeOf(recordIn(slot));
    else growth -= <i64>sizeOf(liveIn(slot));
    p += operationBytes(p);
  }
  store<i64>(COMMIT_STATE, growth, CS_GROWTH);
  set(CS_PLACE, p);
  return <i32>n;
}

function writeWindow(at: u32): i32 {
  const n = fillWindow(at, get(CS_END));
  touchWindow(n);
  allocWindow(n);
  const revision = load<u64>(COMMIT_STATE, CS_REVISION);
  let p = at;
  for (let i: u32 = 0; i < n; i++) {
    const entry = SCRATCH_BASE + i * WINDOW_ENTRY;
    p = load<u32>(entry, WINDOW_OPERATION);
    const hash = load<u64>(entry);
    growSome();
    const slot = windowSlot(entry, p + HEAD, load<u32>(p, HEAD_KEY));
    if (<u32>load<u8>(p) == CODE_SET) writeOperation(p, hash, slot, load<u32>(entry, WINDOW_BLOCK), revision);
    else if (liveIn(slot) != 0) removeRecord(hash, slot, revision);
    p += operationBytes(p);
  }
  set(CS_PLACE, p);
  return <i32>n;
}

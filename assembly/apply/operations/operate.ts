/**
 * Applies operations that `validate.ts` has found well-formed, one window (window.ts) after the other.
 *
 *     state, at OPERATE_STATE
 *      0  u32  keys that the current DEL has deleted
 *      8  u64  revision of that DEL
 *     16       an integer as text, for INCR
 */
import {
  beginCommand,
  endBytes,
  endValue,
  endDone,
  endError,
  endInteger,
  endNil,
  goTo,
  isRun,
  place,
  placeEnd,
  startCommands,
} from './command';
import { commitSome } from './commit';
import { ERROR_NOT_INTEGER, ERROR_OUT_OF_MEMORY, ERROR_OVERFLOW, ERROR_VALUES_CARRIED } from '../errors';
import { formatInteger, isInteger, parseInteger } from './integer';
import { BYTES, DONE, INTEGER } from '../outcomes';
import { deadlineIn, finishRecord, fits, liveIn, putValue, recordIn, sizeOf, writeOperation } from './records';
import { sessionOperation } from './sessions';
import {
  acceptCarried,
  carryOutcome,
  DELETED,
  decideStep,
  FAILED,
  lengthAfter,
  newLength,
  newStepDeadline,
  newStepRecord,
  ST_OUTCOME,
  ST_PAYLOAD,
  stepCommand,
  stepHolds,
  stepOutcome,
  UNCHANGED,
  WRITTEN,
} from './step';
import { valueEffect, WIPE } from './step-format';
import {
  CODE_CAS,
  CODE_COMMIT,
  CODE_DEL,
  CODE_GET,
  CODE_INCR,
  CODE_PERSIST,
  CODE_SET,
  CODE_STEP,
  HEAD,
  HEAD_FLAGS,
  HEAD_KEY,
  HEAD_VALUE,
  mayExpire,
  OP_MORE,
  OP_NX,
  OP_XX,
  operationBytes,
} from '../validate';
import {
  allocWindow,
  dropBlocks,
  fillWindow,
  onlyDeletes,
  standsAlone,
  touchWindow,
  WINDOW_BLOCK,
  WINDOW_ENTRY,
  WINDOW_OPERATION,
  windowSlot,
} from './window';
import { OPERATE_STATE, SCRATCH_BASE, STEP_STATE } from '../../layout';
import { check, equal, FAIL_MEMORY } from '../../memory/memory';
import { expiryWork } from '../../table/expiry';
import { freeBlank, logicalSize, REC_KEY, recKey, recKeyLen, recValue, recValueLen } from '../../table/record';
import { growSome } from '../../table/table';
import { touchKeys, touchValues } from '../../table/touch';
import { allKeys, nextRevision, putRecord, removeRecord, wipe } from '../../table/version';

export const OS_DELETED: u32 = 0;
export const OS_DEL_REVISION: u32 = 8;
export const OS_INTEGER: u32 = 16;

/** Work units for a SESSION, SEQ or FENCE. */
const SESSION_UNITS: i32 = 2;
/** Work units for a change to the index of deadlines. */
const DEADLINE_UNITS: i32 = 4;

/** Results of `operateSome`. */
export const FINISHED: u32 = 0;
export const OVER_BUDGET: u32 = 1;
export const OUTPUT_FULL: u32 = 2;

/** Begins with the `bytes` bytes of operations at `at`. `to` is the destination of their outcomes (command.ts). */
export function operateStart(at: u32, bytes: u32, to: u32): void {
  startCommands(at, bytes, to);
  store<u32>(OPERATE_STATE, 0, OS_DELETED);
  expiryWork();
}

/** Does about `budget` units of work. An operation costs one unit, plus one for each KiB of its data. */
export function operateSome(budget: i32): u32 {
  let left = budget;
  while (place() != placeEnd()) {
    if (left <= 0) return OVER_BUDGET;
    const before = place();
    if (standsAlone(before)) {
      if (!beginCommand()) return OUTPUT_FULL;
      if (<u32>load<u8>(before) == CODE_COMMIT) left = commitSome(before, left);
      else {
        sessionOperation(before);
        left -= SESSION_UNITS + <i32>((place() - before) >> 10);
      }
    } else {
      const operations = fillWindow(before, placeEnd());
      const done = onlyDeletes(operations) ? deleteWindow(operations) : workWindow(operations);
      left -= done + <i32>((place() - before) >> 10);
      if (done < <i32>operations) return OUTPUT_FULL;
    }
    left -= DEADLINE_UNITS * <i32>expiryWork();
  }
  return FINISHED;
}

/** Applies the operations of the window until the slice has enough outcomes. Returns the number applied. */
function workWindow(operations: u32): i32 {
  const sets = allocWindow(operations);
  touchWindow(operations);
  if (isRun() && sets < operations) touchValues(SCRATCH_BASE, SCRATCH_BASE + operations * WINDOW_ENTRY);
  for (let i: u32 = 0; i < operations; i++) {
    const entry = SCRATCH_BASE + i * WINDOW_ENTRY;
    if (!inline.always(beginCommand())) {
      dropBlocks(i, operations);
      return <i32>i;
    }
    const at = load<u32>(entry, WINDOW_OPERATION);
    growSome();
    const slot = windowSlot(entry, at + HEAD, load<u32>(at, HEAD_KEY));
    operation(at, load<u64>(entry), slot, load<u32>(entry, WINDOW_BLOCK));
    goTo(at + operationBytes(at));
  }
  return <i32>operations;
}

/** The same for a window of DELs, which need no new records and less of the old ones. */
function deleteWindow(operations: u32): i32 {
  touchKeys(SCRATCH_BASE, SCRATCH_BASE + operations * WINDOW_ENTRY);
  for (let i: u32 = 0; i < operations; i++) {
    if (!inline.always(beginCommand())) return <i32>i;
    const entry = SCRATCH_BASE + i * WINDOW_ENTRY;
    const at = load<u32>(entry, WINDOW_OPERATION);
    growSome();
    inline.always(deleteKey(at, load<u64>(entry), windowSlot(entry, at + HEAD, load<u32>(at, HEAD_KEY))));
    goTo(at + operationBytes(at));
  }
  return <i32>operations;
}

// @ts-ignore: decorator
@inline
function operation(at: u32, hash: u64, slot: u32, block: u32): void {
  const code = <u32>load<u8>(at);
  if (code == CODE_SET) {
    const condition = <u32>load<u8>(at, HEAD_FLAGS) & (OP_NX | OP_XX);
    if (condition != 0 && (condition == OP_NX) == (liveIn(slot) != 0)) {
      freeBlank(block, mayExpire(at));
      endNil();
    } else setKey(at, hash, slot, block);
    return;
  }
  if (code == CODE_GET) return getKey(liveIn(slot));
  if (code == CODE_DEL) return deleteKey(at, hash, slot);
  if (code == CODE_INCR) return increment(at, hash, slot);
  if (code == CODE_PERSIST) return persist(hash, slot);
  if (code == CODE_STEP) return step(at, hash, slot);
  check(code == CODE_CAS, FAIL_MEMORY);
  compareAndSet(at, hash, slot);
}

// @ts-ignore: decorator
@inline
function getKey(record: u32): void {
  if (record == 0) endNil();
  else endValue(recValue(record), recValueLen(record));
}

// @ts-ignore: decorator
@inline
function setKey(at: u32, hash: u64, slot: u32, block: u32): void {
  const data = load<u32>(at, HEAD_KEY) + load<u32>(at, HEAD_VALUE);
  const size = logicalSize(data);
  // The record that it replaces matters only near the limit.
  if (!fits(0, size) && !fits(sizeOf(recordIn(slot)), size)) {
    freeBlank(block, mayExpire(at));
    return endError(ERROR_OUT_OF_MEMORY);
  }
  inline.always(writeOperation(at, hash, slot, block, nextRevision()));
  inline.always(endDone());
}

function deleteKey(at: u32, hash: u64, slot: u32): void {
  const deleted = load<u32>(OPERATE_STATE, OS_DELETED);
  const live: u32 = liveIn(slot) != 0 ? 1 : 0;
  if (live != 0) {
    if (deleted == 0) store<u64>(OPERATE_STATE, nextRevision(), OS_DEL_REVISION);
    inline.always(removeRecord(hash, slot, load<u64>(OPERATE_STATE, OS_DEL_REVISION)));
  }
  const more = (<u32>load<u8>(at, HEAD_FLAGS) & OP_MORE) != 0;
  store<u32>(OPERATE_STATE, more ? deleted + live : 0, OS_DELETED);
  if (!more) inline.always(endInteger(deleted + live));
}

/**
 * Writes a new record whose value does not follow its key in the operation. It keeps the deadline of the key. False
 * when that would exceed the memory limit.
 */
function writeValue(at: u32, hash: u64, slot: u32, value: u32, valueLen: u32): bool {
  const keyLen = load<u32>(at, HEAD_KEY);
  if (!fits(sizeOf(recordIn(slot)), logicalSize(keyLen + valueLen))) return false;
  putValue(hash, slot, at + HEAD, keyLen, value, valueLen, 0, nextRevision(), deadlineIn(slot));
  return true;
}

/**
 * PERSIST: writes the same value without a deadline. It makes a new record, so that a transaction that has read the old
 * one sees a conflict.
 */
function persist(hash: u64, slot: u32): void {
  if (deadlineIn(slot) == 0) return endInteger(0);
  const record = liveIn(slot);
  const key = recKey(record);
  putValue(hash, slot, key, recKeyLen(record), recValue(record), recValueLen(record), 0, nextRevision(), 0);
  endInteger(1);
}

/** STEP: one that is a command of its own. `list.ts` carries out those of a COMMIT. */
function step(at: u32, hash: u64, slot: u32): void {
  if (valueEffect(at) == WIPE) {
    if (allKeys() != 0) wipe(nextRevision());
    return endDone();
  }
  const record = liveIn(slot);
  const holds = stepHolds(at, record);
  stepCommand();
  if (!carryOutcome(at, record)) return endError(ERROR_VALUES_CARRIED);
  const change = holds ? decideStep(at, record) : UNCHANGED;
  if ((change & FAILED) != 0) {
    const error = change & ~FAILED;
    if (error != ERROR_VALUES_CARRIED) acceptCarried();
    return endError(error);
  }
  if (change == WRITTEN) {
    const keyLen = load<u32>(at, HEAD_KEY);
    if (!fits(sizeOf(recordIn(slot)), logicalSize(keyLen + newLength()))) return endError(ERROR_OUT_OF_MEMORY);
    const block = newStepRecord(at, record);
    finishRecord(block, block + REC_KEY, keyLen, newLength(), 0, nextRevision(), newStepDeadline());
    putRecord(hash, slot, block);
  } else if (change == DELETED) removeRecord(hash, slot, nextRevision());
  acceptCarried();
  stepOutcome(at, record, lengthAfter(change, record), holds, change == UNCHANGED ? 0 : 1);
  endStep(load<u32>(STEP_STATE, ST_OUTCOME), load<i64>(STEP_STATE, ST_PAYLOAD));
}

function endStep(kind: u32, payload: i64): void {
  if (kind == DONE) endDone();
  else if (kind == INTEGER) endInteger(payload);
  else if (kind == BYTES) endBytes(recValue(<u32>payload), recValueLen(<u32>payload));
  else endNil();
}

function compareAndSet(at: u32, hash: u64, slot: u32): void {
  const record = liveIn(slot);
  const value = at + HEAD + load<u32>(at, HEAD_KEY);
  const expected = load<u32>(value);
  if (record == 0 || recValueLen(record) != expected || !equal(recValue(record), value + 4, expected)) return endNil();
  const fresh = value + 4 + expected;
  if (!writeValue(at, hash, slot, fresh, value + load<u32>(at, HEAD_VALUE) - fresh))
    return endError(ERROR_OUT_OF_MEMORY);
  endDone();
}

function increment(at: u32, hash: u64, slot: u32): void {
  const record = liveIn(slot);
  if (record != 0 && !isInteger(recValue(record), recValueLen(record))) return endError(ERROR_NOT_INTEGER);
  const old = record == 0 ? 0 : parseInteger(recValue(record), recValueLen(record));
  const by = load<i64>(at + HEAD + load<u32>(at, HEAD_KEY));
  const sum = old + by;
  if (((old ^ sum) & (by ^ sum)) < 0) return endError(ERROR_OVERFLOW);
  const n = formatInteger(sum, OPERATE_STATE + OS_INTEGER);
  if (!writeValue(at, hash, slot, OPERATE_STATE + OS_INTEGER, n)) return endError(ERROR_OUT_OF_MEMORY);
  endInteger(sum);
}

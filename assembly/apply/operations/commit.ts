/**
 * COMMIT: performs all writes of a transaction, or none.
 *
 * A COMMIT goes through its body in three passes. The first compares the checks with the current state, and the first
 * check that fails names the conflict. The second compares the ranges, and adds up how each operation alone would
 * change the logical size. The third does the writes, all at one revision. Nothing changes before the third pass. Every
 * pass can stop after any window and continue in a later slice. The second is skipped if it cannot fail.
 *
 * The guard is checked before all passes, so that a client that has lost its lock is told so instead of getting a
 * conflict and retrying.
 */
import * as command from './command';
import { Err } from '../errors';
import { countedHistories, extraCopies, overheadOf } from './history-growth';
import * as list from './list';
import { compareRange, isRange, RANGE_FAILS, RANGE_HOLDS } from './range';
import { committedKind, freedBy, growthError, isKeptByHistory, liveIn, recordIn } from './records';
import { residentFreedBy, sizeOf, writeOperation } from './records';
import { isWrongType, stepHolds } from './step';
import { HEAD, operationBytes } from '../validate';
import { Op, OpFlag } from '../../format';
import { allocWindow, fillWindow, firstCheck, touchWindow, WINDOW, windowEntry, windowSlot } from './window';
import { COMMIT_STATE } from '../../layout';
import { pad4 } from '../../memory/memory';
import { DEADLINE_UNITS, expiryWork } from '../../table/expiry';
import { hashKey } from '../../table/hash';
import { history } from '../../table/history';
import { logicalSize } from '../../table/record';
import { growSome, locate } from '../../table/table';
import { newest, nextRevision, removeRecord } from '../../table/version';
import { asOperation } from './step-format';
import { residentOf, residentSize } from '../../table/resident';
import { asCheck } from './data-format';

/** Progress of the current COMMIT. The range comparison state follows it in memory (range.ts). */
@unmanaged
class CommitState {
  pass: u32; // 0 no COMMIT in progress, 1 checks, 2 logical size, 3 writes, 4 steps (list.ts)
  place: u32; // address of the next check or operation in the body
  end: u32; // end address of the body
  checks: u32; // checks that remain
  operations: u32; // address of the first operation
  growth: i64; // logical bytes that the operations add
  residentGrowth: i64;
  revision: u64; // revision of all its writes
}
const state = changetype<CommitState>(COMMIT_STATE);

const NONE: u32 = 0;
const CHECKS_PASS: u32 = 1;
const SIZE_PASS: u32 = 2;
const WRITE_PASS: u32 = 3;
const STEPS_PASS: u32 = 4;
/** Work units charged for comparing one batch of keys of a RANGE. */
const RANGE_UNITS: i32 = 256;
/** The most bytes of operations that `cannotFail` examines. It cannot pause. */
const MAX_ESTIMATED_BYTES: u32 = 16 << 10;

/**
 * Begins or continues the COMMIT at `at`. Returns the remaining budget. The COMMIT is finished once
 * `commandState.place` has moved past it.
 */
export function commitSome(at: u32, budget: i32): i32 {
  if (state.pass == NONE && !commitBegin(at)) return budget - 1;
  let budgetLeft = budget;
  while (budgetLeft > 0) {
    const startAt = state.place;
    const pass = state.pass;
    if (pass == STEPS_PASS) {
      const outcome = list.listSome();
      if (outcome != list.GOES_ON) {
        endCommit(at);
        if (outcome != list.LIST_DONE) command.endError(outcome);
        else endSteps(at);
        return budgetLeft - 1;
      }
      budgetLeft--;
      state.place = list.listPlace();
    } else if (pass == CHECKS_PASS) {
      if (state.checks == 0) endChecks(at, startAt);
      else {
        const checkCount = checkWindow(startAt);
        if (checkCount < 0) {
          endWithConflict(at, state.place);
          return budgetLeft - 1;
        }
        budgetLeft -= checkCount;
      }
    } else if (startAt != state.end && isRange(startAt)) {
      const outcome = pass == SIZE_PASS ? compareRange(startAt) : RANGE_HOLDS;
      if (outcome == RANGE_FAILS) {
        endCommit(at);
        command.endConflict(startAt + HEAD, asOperation(startAt).keyLength);
        return budgetLeft - 1;
      }
      if (outcome == RANGE_HOLDS) state.place = startAt + operationBytes(startAt);
      budgetLeft -= RANGE_UNITS;
    } else if (startAt != state.end) {
      budgetLeft -= pass == SIZE_PASS ? measureWindow(startAt) : writeWindow(startAt);
    } else if (pass == WRITE_PASS) {
      endCommit(at);
      command.endDone();
      return budgetLeft - 1;
    } else if (limitError() == 0) {
      startPass(WRITE_PASS, state.operations);
    } else {
      endCommit(at);
      command.endError(limitError());
      return budgetLeft - 1;
    }
    if (state.place > startAt) budgetLeft -= <i32>((state.place - startAt) >> 10);
    if (history.count != 0) budgetLeft -= DEADLINE_UNITS * <i32>expiryWork();
  }
  return budgetLeft;
}

/** Starts a COMMIT. If its guard fails, ends it and returns false. */
function commitBegin(at: u32): bool {
  state.checks = asOperation(at).keyLength;
  state.end = at + HEAD + asOperation(at).valueLength;
  state.growth = state.residentGrowth = 0;
  const body = at + HEAD;
  const isGuarded = <u32>asOperation(at).flags == OpFlag.GUARD;
  startPass(CHECKS_PASS, firstCheck(at));
  if (!isGuarded) return true;
  const keyLen = asOperation(body).keyLength;
  const record = liveIn(locate(hashKey(body + HEAD, keyLen), body + HEAD, keyLen));
  const hasWrongType = isWrongType(body, record);
  if (!hasWrongType && stepHolds(body, record)) return true;
  endCommit(at);
  if (hasWrongType) command.endError(Err.WRONG_TYPE);
  else command.endNil();
  return false;
}

/** Ends a COMMIT whose steps have been executed. With the LIST flag, the outcomes are already written. */
function endSteps(at: u32): void {
  if (<u32>asOperation(at).flags == OpFlag.LIST) command.endCommand();
  else if (list.lastError() != 0) command.endError(list.lastError());
  else if (list.firstFailed() >= 0) command.endFailed(<u32>list.firstFailed());
  else command.endWritten(newest.revision, list.keysDeleted());
}

/** Ends the checks pass and starts on the operations at `place`. */
function endChecks(at: u32, place: u32): void {
  if (hasSteps(at)) list.listBegin(place, state.end, <u32>asOperation(at).flags == OpFlag.LIST);
  startPass(hasSteps(at) ? STEPS_PASS : cannotFail(place) ? WRITE_PASS : SIZE_PASS, place);
}

/**
 * Whether the operations from `first` have no RANGE and no history, and fit the limits even if they free nothing.
 * That needs no lookup. Invariant: a record's resident size is at most its logical size.
 */
function cannotFail(first: u32): bool {
  if (state.end - first > MAX_ESTIMATED_BYTES) return false;
  let maxGrowth: i64 = 0;
  for (let p = first; p != state.end; p += operationBytes(p)) {
    if (isRange(p) || countedHistories(p + HEAD, asOperation(p).keyLength) != 0) return false;
    maxGrowth += <i64>logicalSize(asOperation(p).keyLength + asOperation(p).valueLength);
  }
  return growthError(maxGrowth, maxGrowth, 0) == 0;
}

function hasSteps(at: u32): bool {
  return ((<u32>asOperation(at).flags) & (OpFlag.LIST | OpFlag.ATOMIC)) != 0;
}

/** Size in bytes of the steps about to be evaluated; 0 unless the next operation is a COMMIT with steps. */
export function stepsAhead(): u32 {
  const at = command.commandState.place;
  if (at == command.commandState.end || state.pass == STEPS_PASS || <u32>asOperation(at).code != Op.COMMIT) return 0;
  return hasSteps(at) ? asOperation(at).valueLength : 0;
}

/** Whether a COMMIT is evaluating its steps. No record may be moved in memory during that time. */
export function isValidatingSteps(): bool {
  return state.pass == STEPS_PASS && !list.isWriting();
}

function startPass(pass: u32, place: u32): void {
  if (pass == SIZE_PASS) state.operations = place;
  if (pass == WRITE_PASS) state.revision = nextRevision();
  state.pass = pass;
  state.place = place;
}

/** Ends the COMMIT at `at` and goes on to the operation after it. */
function endCommit(at: u32): void {
  state.pass = NONE;
  command.commandState.place = at + HEAD + asOperation(at).valueLength;
}

/** Ends the COMMIT at `at` with a conflict on the key of the check at `failedCheck`. */
function endWithConflict(at: u32, failedCheck: u32): void {
  const key = failedCheck + HEAD;
  const length = asCheck(failedCheck).keyLength;
  endCommit(at);
  command.endConflict(key, length);
}

function limitError(): u32 {
  return growthError(state.growth, state.residentGrowth, 0);
}

/**
 * Evaluates one window (window.ts) of checks and returns their count. On failure, returns -1 with `state.place` at the
 * failed check.
 */
function checkWindow(at: u32): i32 {
  const n = min(state.checks, WINDOW);
  let p = at;
  for (let i: u32 = 0; i < n; i++) {
    const entry = windowEntry(i);
    const keyLen = asCheck(p).keyLength;
    entry.hash = hashKey(p + HEAD, keyLen);
    entry.operation = p;
    p += HEAD + pad4(keyLen);
  }
  touchWindow(n);
  for (let i: u32 = 0; i < n; i++) {
    const entry = windowEntry(i);
    const check = entry.operation;
    const keyLen = asCheck(check).keyLength;
    const record = liveIn(windowSlot(entry, check + HEAD, keyLen));
    command.countChecks(1);
    if ((!record ? 0 : record.revision) != asCheck(check).revision) {
      state.place = check;
      return -1;
    }
  }
  state.checks -= n;
  state.place = p;
  return <i32>n;
}

/** Adds the change in logical and resident bytes that a window of operations would make. */
function measureWindow(at: u32): i32 {
  const n = fillWindow(at, state.end);
  touchWindow(n);
  let growth = state.growth;
  let p = at;
  for (let i: u32 = 0; i < n; i++) {
    const entry = windowEntry(i);
    p = entry.operation;
    const keyLen = asOperation(p).keyLength;
    const dataBytes = keyLen + asOperation(p).valueLength;
    const slot = windowSlot(entry, p + HEAD, keyLen);
    if (<u32>asOperation(p).code != Op.SET) {
      growth -= <i64>freedBy(liveIn(slot));
      state.residentGrowth -= <i64>residentFreedBy(liveIn(slot));
    } else {
      state.residentGrowth += <i64>residentSize(keyLen, dataBytes - keyLen) - <i64>residentFreedBy(recordIn(slot));
      const keepsHead = ((<u32>asOperation(p).flags) & OpFlag.KEEP_TYPE) != 0 && !isKeptByHistory(recordIn(slot));
      growth += <i64>logicalSize(dataBytes) - <i64>(keepsHead ? sizeOf(recordIn(slot)) : freedBy(recordIn(slot)));
      const histories = countedHistories(p + HEAD, keyLen);
      if (histories != 0) {
        const hasTtl = ((<u32>asOperation(p).flags) & OpFlag.TTL) != 0;
        const copies = extraCopies(histories, recordIn(slot), p + HEAD + keyLen, dataBytes - keyLen, hasTtl);
        growth += overheadOf(histories, keyLen) + copies * <i64>sizeOf(recordIn(slot));
        state.residentGrowth += overheadOf(histories, keyLen) + copies * <i64>residentOf(recordIn(slot));
      }
    }
    p += operationBytes(p);
  }
  state.growth = growth;
  state.place = p;
  return <i32>n;
}

function writeWindow(at: u32): i32 {
  const n = fillWindow(at, state.end);
  touchWindow(n);
  allocWindow(n);
  const revision = state.revision;
  let p = at;
  for (let i: u32 = 0; i < n; i++) {
    const entry = windowEntry(i);
    p = entry.operation;
    const hash = entry.hash;
    growSome();
    const slot = windowSlot(entry, p + HEAD, asOperation(p).keyLength);
    if (<u32>asOperation(p).code == Op.SET) {
      writeOperation(p, hash, slot, entry.block, committedKind(p, slot), revision);
    } else if (liveIn(slot)) removeRecord(hash, slot, revision);
    p += operationBytes(p);
  }
  state.place = p;
  return <i32>n;
}

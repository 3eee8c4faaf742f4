/**
 * The steps of a COMMIT with the flag LIST. They take effect together or not at all, and each sees the effects of those
 * before it.
 *
 *     state, at LIST_STATE
 *      0  u32  phase: 1 conditions, 2 effects, 3 writes
 *      4  u32  address of the next STEP
 *      8  u32  end address of the body
 *     12  u32  address of the first STEP of the current step
 *     16  u32  1: a condition of the current step does not hold
 *     20  u32  keys that the current step has changed
 *     24  u32  record that its last part saw, or 0
 *     28  u32  address of the next outcome
 *     32  u32  first new record, or 0
 *     36  u32  last new record
 *     40  u32  index of the new records
 *     44  u32  its mask
 *     48  i64  logical bytes that the new records add
 *     56  u64  revision of the new records
 *     64  u32  pages that the entry might still take when the COMMIT began
 *     68  u32  address of the first outcome
 *     72  u32  1: a step deletes all users' keys
 *     76  u32  last new record before that step, or 0
 *
 *     outcome, 12 bytes
 *      0  u32  kind (outcomes.ts); of an ERROR, also its number << 8
 *      4  i64  the integer; or the address of the record that holds the value
 *
 * The first pass goes through the steps. It builds new records but puts none into the table, so it can still refuse the
 * COMMIT. The second pass puts them there. Both can stop after any part of a step and continue in a later slice.
 *
 * The new records are a list in the order of their steps, linked by REC_PREV. Until it is in the table, a record also
 * belongs to a chain of an index, linked by REC_NEXT, in which the newest record of a key comes first. It holds the
 * key's hash in place of its state hash. A deletion is such a record too, with the flag of deleted ones.
 *
 * A step that deletes all users' keys empties the index. The records before it never get into the table, but last until
 * the outcomes that hold their values are written.
 *
 * The outcomes take the place of the operations that they come from, which are no longer needed: no operation is
 * shorter than an outcome.
 */
import { ERROR_OUT_OF_MEMORY, ERROR_VALUES_CARRIED } from '../errors';
import {
  BYTES,
  DONE,
  ERROR,
  INTEGER,
  LIST,
  NIL,
  putBytes,
  putDone,
  putElements,
  putError,
  putInteger,
  putNil,
} from '../outcomes';
import { finishRecord, fits, recordIn, sizeOf } from './records';
import {
  acceptCarried,
  carryOutcome,
  decideStep,
  FAILED,
  lengthAfter,
  newLength,
  newStepDeadline,
  newStepRecord,
  OUTCOME_BYTES,
  setOutcome,
  ST_OUTCOME,
  stepCommand,
  stepHolds,
  stepOutcome,
  UNCHANGED,
  WRITTEN,
} from './step';
import { hasMore, STEP_DATA, STEP_KEY, valueEffect, WIPE } from './step-format';
import { listIndexBytes, operationBytes } from '../validate';
import { LIST_STATE, STEP_STATE } from '../../layout';
import { alloc, free } from '../../memory/alloc';
import { check, copy, equal, FAIL_MEMORY, FAIL_REVISION } from '../../memory/memory';
import { owedPages, owePages } from '../../memory/pages';
import { hashKey } from '../../table/hash';
import {
  expired,
  FLAG_DELETED,
  freeRecord,
  logicalSize,
  newRecord,
  REC_DEADLINE,
  REC_KEY,
  REC_KEY_LENGTH,
  REC_NEXT,
  REC_PREV,
  REC_REVISION,
  REC_STATE_HASH,
  REC_VALUE_LENGTH,
  recDeadline,
  recDeleted,
  recKeyLen,
  recPrev,
  recValue,
  recValueLen,
} from '../../table/record';
import { growSome, locate } from '../../table/table';
import {
  allKeys,
  dropRecord,
  logicalBytes,
  newestRevision,
  newestTime,
  nextRevision,
  putRecord,
  removeRecord,
  wipe,
} from '../../table/version';
import { systemLogical } from '../../table/wipe';

export const LI_PHASE: u32 = 0;
export const LI_PLACE: u32 = 4;
export const LI_END: u32 = 8;
export const LI_STEP: u32 = 12;
export const LI_FAILED: u32 = 16;
export const LI_CHANGED: u32 = 20;
export const LI_SEEN: u32 = 24;
export const LI_OUTCOME: u32 = 28;
export const LI_FIRST: u32 = 32;
export const LI_LAST: u32 = 36;
export const LI_INDEX: u32 = 40;
export const LI_MASK: u32 = 44;
export const LI_GROWTH: u32 = 48;
export const LI_REVISION: u32 = 56;
export const LI_OWED: u32 = 64;
export const LI_OUTCOMES: u32 = 68;
export const LI_WIPES: u32 = 72;
export const LI_WIPED: u32 = 76;

const CONDITIONS: u32 = 1;
const EFFECTS: u32 = 2;
const WRITES: u32 = 3;

/** Results of `listSome`, besides the errors of a COMMIT that is refused. */
export const GOES_ON: u32 = 0xffffffff;
export const LIST_DONE: u32 = 0xfffffffe;

function get(offset: u32): u32 {
  return load<u32>(LIST_STATE + offset);
}
function set(offset: u32, value: u32): void {
  store<u32>(LIST_STATE + offset, value);
}

/** Begins with the steps between two addresses. */
export function listBegin(at: u32, end: u32): void {
  const bytes = listIndexBytes(end - at);
  const index = alloc(bytes);
  check(index != 0, FAIL_MEMORY);
  memory.fill(index, 0, bytes);
  set(LI_INDEX, index);
  set(LI_MASK, (bytes >> 2) - 1);
  set(LI_END, end);
  set(LI_OUTCOMES, at);
  set(LI_OUTCOME, at);
  set(LI_FIRST, 0);
  set(LI_LAST, 0);
  set(LI_WIPES, 0);
  set(LI_WIPED, 0);
  store<i64>(LIST_STATE, 0, LI_GROWTH);
  store<u64>(LIST_STATE, newestRevision() + 1, LI_REVISION);
  set(LI_OWED, owedPages());
  stepCommand();
  beginStep(at);
}

function beginStep(at: u32): void {
  set(LI_PHASE, CONDITIONS);
  set(LI_PLACE, at);
  set(LI_STEP, at);
  set(LI_FAILED, 0);
  set(LI_CHANGED, 0);
}

/**
 * Does a unit of work: judges a part of a step, carries it out, or puts a record into the table. GOES_ON; LIST_DONE:
 * all steps have taken effect; otherwise the error of a COMMIT that has no effect.
 */
export function listSome(): u32 {
  const at = get(LI_PLACE);
  if (get(LI_PHASE) == WRITES) {
    if (get(LI_FIRST) == 0) return LIST_DONE;
    writeFirst();
    return GOES_ON;
  }
  if (at == get(LI_END)) return endSteps();
  if (get(LI_PHASE) == EFFECTS) return carryOut(at);
  return judge(at);
}

/** How far the steps are, as an address. */
export function listPlace(): u32 {
  return get(LI_PLACE);
}

// ---- the first pass

/**
 * Judges the conditions of a part. After the last part, the effects of the step begin, or the step ends. GOES_ON, or an
 * error if this refuses the whole COMMIT.
 */
function judge(at: u32): u32 {
  const keyLen = load<u32>(at, STEP_KEY);
  const record = live(currentRecord(hashKey(at + STEP_DATA, keyLen), at + STEP_DATA, keyLen));
  if (!stepHolds(at, record)) set(LI_FAILED, 1);
  if (hasMore(at)) {
    set(LI_PLACE, at + operationBytes(at));
    return GOES_ON;
  }
  if (!carryOutcome(at, record)) return refuse(ERROR_VALUES_CARRIED);
  set(LI_SEEN, record);
  if (get(LI_FAILED) == 0) {
    set(LI_PLACE, get(LI_STEP));
    set(LI_PHASE, EFFECTS);
  } else {
    stepOutcome(at, record, lengthAfter(UNCHANGED, record), false, 0);
    endStep(at);
  }
  return GOES_ON;
}

/** Carries out a part of a step whose conditions hold. GOES_ON, or an error if this refuses the whole COMMIT. */
function carryOut(at: u32): u32 {
  if (valueEffect(at) == WIPE) {
    wipeAll();
    setOutcome(DONE, 0);
    endStep(at);
    return GOES_ON;
  }
  const keyLen = load<u32>(at, STEP_KEY);
  const hash = hashKey(at + STEP_DATA, keyLen);
  const old = currentRecord(hash, at + STEP_DATA, keyLen);
  const record = live(old);
  const change = decideStep(at, record);
  if ((change & FAILED) != 0) {
    const error = change & ~FAILED;
    if (error == ERROR_VALUES_CARRIED) return refuse(error);
    setOutcome(ERROR | (error << 8), 0);
    endStep(lastPart(at));
    return GOES_ON;
  }
  if (change != UNCHANGED) {
    const block = change == WRITTEN ? newStepRecord(at, record) : newDeletion(at, keyLen);
    const growth = (change == WRITTEN ? <i64>logicalSize(keyLen + newLength()) : 0) - <i64>sizeOf(old);
    store<i64>(LIST_STATE, load<i64>(LIST_STATE, LI_GROWTH) + growth, LI_GROWTH);
    addRecord(hash, block, keyLen, change);
    set(LI_CHANGED, get(LI_CHANGED) + 1);
  }
  if (hasMore(at)) {
    set(LI_PLACE, at + operationBytes(at));
    return GOES_ON;
  }
  stepOutcome(at, get(LI_SEEN), lengthAfter(change, record), true, get(LI_CHANGED));
  endStep(at);
  return GOES_ON;
}

/** Deletes all users' keys, those that earlier steps have written among them. */
function wipeAll(): void {
  if (get(LI_FIRST) == 0 && get(LI_WIPES) == 0 && allKeys() == 0) return;
  memory.fill(get(LI_INDEX), 0, (get(LI_MASK) + 1) << 2);
  store<i64>(LIST_STATE, <i64>(systemLogical() - logicalBytes()), LI_GROWTH);
  set(LI_WIPES, 1);
  set(LI_WIPED, get(LI_LAST));
}

/** The last part of the step that has a part at `at`. */
function lastPart(at: u32): u32 {
  let part = at;
  while (hasMore(part)) part += operationBytes(part);
  return part;
}

/** Notes the outcome of a step, whose last part is at `at`, and begins with the next step. */
function endStep(at: u32): void {
  const next = at + operationBytes(at);
  const to = get(LI_OUTCOME);
  copy(to, STEP_STATE + ST_OUTCOME, OUTCOME_BYTES);
  set(LI_OUTCOME, to + OUTCOME_BYTES);
  beginStep(next);
}

/** Decides the COMMIT after its last step. GOES_ON, or the error if it has no effect. */
function endSteps(): u32 {
  const growth = load<i64>(LIST_STATE, LI_GROWTH);
  if (growth > 0 && !fits(0, <u64>growth)) return refuse(ERROR_OUT_OF_MEMORY);
  free(get(LI_INDEX));
  acceptCarried();
  if ((get(LI_FIRST) | get(LI_WIPES)) != 0) {
    check(nextRevision() == load<u64>(LIST_STATE, LI_REVISION), FAIL_REVISION);
  }
  if (get(LI_WIPES) != 0) wipe(load<u64>(LIST_STATE, LI_REVISION));
  set(LI_PHASE, WRITES);
  return GOES_ON;
}

/** Frees all that the steps have built. Returns the error. */
function refuse(error: u32): u32 {
  free(get(LI_INDEX));
  for (let record = get(LI_FIRST); record != 0; ) {
    const next = recPrev(record);
    freeRecord(record);
    record = next;
  }
  owePages(get(LI_OWED));
  return error;
}

// ---- new records

/** The record of a key with the effects of earlier steps, expired or not; 0: the key is absent. */
function currentRecord(hash: u64, key: u32, keyLen: u32): u32 {
  let record = load<u32>(get(LI_INDEX) + ((<u32>hash & get(LI_MASK)) << 2));
  while (record != 0 && (recKeyLen(record) != keyLen || !equal(record + REC_KEY, key, keyLen))) {
    record = load<u32>(record, REC_NEXT);
  }
  if (record == 0) return get(LI_WIPES) != 0 ? 0 : recordIn(locate(hash, key, keyLen));
  return recDeleted(record) ? 0 : record;
}

function live(record: u32): u32 {
  return record == 0 || expired(record, newestTime()) ? 0 : record;
}

/** Builds the record that stands for the deletion of a key. */
function newDeletion(at: u32, keyLen: u32): u32 {
  const record = newRecord(keyLen, false);
  check(record != 0, FAIL_MEMORY);
  copy(record + REC_KEY, at + STEP_DATA, keyLen);
  return record;
}

/** Adds a record, of which only key and value are there, to the list and the index. */
function addRecord(hash: u64, record: u32, keyLen: u32, change: u32): void {
  const written = change == WRITTEN;
  store<u64>(record, load<u64>(LIST_STATE, LI_REVISION), REC_REVISION);
  store<u32>(record, 0, REC_PREV);
  store<u32>(record, written ? keyLen : keyLen | FLAG_DELETED, REC_KEY_LENGTH);
  store<u32>(record, written ? newLength() : 0, REC_VALUE_LENGTH);
  store<u64>(record, hash, REC_STATE_HASH);
  store<u64>(record, written ? newStepDeadline() : 0, REC_DEADLINE);
  const chain = get(LI_INDEX) + ((<u32>hash & get(LI_MASK)) << 2);
  store<u32>(record, load<u32>(chain), REC_NEXT);
  store<u32>(chain, record);
  if (get(LI_FIRST) == 0) set(LI_FIRST, record);
  else store<u32>(get(LI_LAST), record, REC_PREV);
  set(LI_LAST, record);
}

// ---- the second pass

/** Puts the first record of the list into the table, unless a later step has deleted all keys. */
function writeFirst(): void {
  const record = get(LI_FIRST);
  if (get(LI_WIPED) != 0) {
    set(LI_FIRST, recPrev(record));
    if (record == get(LI_WIPED)) set(LI_WIPED, 0);
    return dropRecord(record);
  }
  const hash = load<u64>(record, REC_STATE_HASH);
  const keyLen = recKeyLen(record);
  const revision = load<u64>(LIST_STATE, LI_REVISION);
  set(LI_FIRST, recPrev(record));
  growSome();
  const slot = locate(hash, record + REC_KEY, keyLen);
  if (recDeleted(record)) {
    if (recordIn(slot) != 0) removeRecord(hash, slot, revision);
    return freeRecord(record);
  }
  finishRecord(record, record + REC_KEY, keyLen, recValueLen(record), 0, revision, recDeadline(record));
  putRecord(hash, slot, record);
}

// ---- the outcome

/** The most that the outcome of a step takes besides its value, in bytes. */
const MAX_HEAD: u32 = 12;

/** Writes the outcomes of all steps as a LIST. MAX_CARRIED bounds the values in it. */
export function putSteps(o: usize, to: u32): void {
  const end = get(LI_OUTCOME);
  const steps = (end - get(LI_OUTCOMES)) / OUTCOME_BYTES;
  let values: u32 = 0;
  for (let at = get(LI_OUTCOMES); at < end; at += OUTCOME_BYTES) {
    if (load<u32>(at) == BYTES) values += recValueLen(load<u32>(at, 4));
  }
  putElements(o, to, LIST, steps, values + steps * MAX_HEAD);
  for (let at = get(LI_OUTCOMES); at < end; at += OUTCOME_BYTES) putStep(o, load<u32>(at), load<i64>(at, 4));
}

function putStep(o: usize, kind: u32, payload: i64): void {
  if (kind == DONE) putDone(o, 0);
  else if (kind == NIL) putNil(o, 0);
  else if (kind == INTEGER) putInteger(o, 0, payload);
  else if (kind == BYTES) putBytes(o, 0, recValue(<u32>payload), recValueLen(<u32>payload));
  else putError(o, 0, kind >> 8);
}

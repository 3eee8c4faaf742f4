/**
 * The command that is being applied: its place among the operations, the connection that sent it, and its outcome. Each
 * command ends with exactly one of the functions whose names begin with `end`.
 *
 *     state, at COMMAND_STATE
 *      0  u32  address of the next operation
 *      4  u32  end address of the operations
 *      8  u32  destination of the outcomes: 0 none, 1 the requests of an own entry, 2 the caller of `run`
 *     12  u32  slot that sent the current command
 *     16  u32  1: a command has begun and is not finished (a DEL of several keys, a COMMIT)
 *     20  u32  1: the current command has a sequence, so its session must remember the outcome (sessions.ts)
 *     24  u32  1: outcomes since the start refer to the values of records
 *     28  u32  stream for the outcome of the current command, 0: none
 *     32  u64  commands applied so far
 *     40  u64  keys checked for conflicts so far
 */
import { ANSWER_DONE, ANSWER_INTEGER, ANSWER_NIL, errorAnswer, putAnswer, recordAnswer } from './answers';
import { ERROR_CONFLICT } from '../errors';
import {
  FOR_CALLER,
  NO_SLOT,
  putBytes,
  putBytesAt,
  putDone,
  putError,
  putErrorNumber,
  putErrorWord,
  putInteger,
  putNil,
  putSessionNote,
} from '../outcomes';
import { reserveLogical } from './records';
import { currentStream, nextCommandSlot, YIELD } from '../undecided';
import { COMMAND_STATE } from '../../layout';

export const CM_PLACE: u32 = 0;
export const CM_END: u32 = 4;
export const CM_TO: u32 = 8;
export const CM_SLOT: u32 = 12;
export const CM_UNDER_WAY: u32 = 16;
export const CM_SEQUENCED: u32 = 20;
export const CM_REFERS: u32 = 24;
export const CM_STREAM: u32 = 28;
export const CM_COMMANDS: u32 = 32;
export const CM_CHECKED: u32 = 40;

export const FOR_NONE: u32 = 0;
export const FOR_REQUESTS: u32 = 1;
export const FOR_RUN: u32 = 2;

function get(offset: u32): u32 {
  return load<u32>(COMMAND_STATE + offset);
}
function set(offset: u32, value: u32): void {
  store<u32>(COMMAND_STATE + offset, value);
}

export function commandsApplied(): u64 {
  return load<u64>(COMMAND_STATE, CM_COMMANDS);
}
export function keysChecked(): u64 {
  return load<u64>(COMMAND_STATE, CM_CHECKED);
}
export function countChecks(n: u32): void {
  if (get(CM_TO) != FOR_RUN) store<u64>(COMMAND_STATE, keysChecked() + <u64>n, CM_CHECKED);
}

/** Begins with the `bytes` bytes of operations at `at`. */
export function startCommands(at: u32, bytes: u32, to: u32): void {
  set(CM_PLACE, at);
  set(CM_END, at + bytes);
  set(CM_TO, to);
  set(CM_UNDER_WAY, 0);
  set(CM_SEQUENCED, 0);
  set(CM_REFERS, 0);
  reserveLogical(0);
}

/** Address of the next operation. */
export function place(): u32 {
  return get(CM_PLACE);
}

/** End address of the operations. */
export function placeEnd(): u32 {
  return get(CM_END);
}

/** Goes on to the operation at `at`. */
export function goTo(at: u32): void {
  set(CM_PLACE, at);
}

/** Whether the operations come from `run`. */
export function isRun(): bool {
  return get(CM_TO) == FOR_RUN;
}

/**
 * Begins a command, after all earlier requests have their outcomes. False when the slice has produced enough of them:
 * try again in the next one. A command that has begun already continues.
 */
export function beginCommand(): bool {
  if (get(CM_UNDER_WAY) != 0) return true;
  const to = get(CM_TO);
  let slot = NO_SLOT;
  let stream: usize = to == FOR_RUN ? FOR_CALLER : 0;
  if (to == FOR_REQUESTS) {
    slot = nextCommandSlot();
    if (slot == YIELD) return false;
    stream = currentStream();
  }
  set(CM_SLOT, slot);
  set(CM_STREAM, <u32>stream);
  set(CM_UNDER_WAY, 1);
  return true;
}

/** Ends the current command. True when a connection or the caller of `run` gets its outcome, which must follow now. */
export function endCommand(): bool {
  set(CM_UNDER_WAY, 0);
  if (get(CM_TO) != FOR_RUN) store<u64>(COMMAND_STATE, commandsApplied() + 1, CM_COMMANDS);
  return get(CM_STREAM) != 0;
}

/** The stream for the outcome of the current command, which must not be 0. */
export function commandStream(): usize {
  return get(CM_STREAM);
}

/** The slot that sent the current command. */
export function commandSlot(): u32 {
  return get(CM_SLOT);
}

/** Notes that the current command has a sequence, and reserves `bytes` logical bytes for recording its answer. */
export function setSequenced(bytes: u64): void {
  set(CM_SEQUENCED, 1);
  reserveLogical(bytes);
}

/** Lets the session of a command with a sequence remember its answer. */
function remember(code: u32, integer: i64, word: u32, length: u32): void {
  set(CM_SEQUENCED, 0);
  reserveLogical(0);
  recordAnswer(code, integer, word, length);
}

export function endDone(): void {
  if (get(CM_SEQUENCED) != 0) remember(ANSWER_DONE, 0, 0, 0);
  if (endCommand()) putDone(commandStream(), commandSlot());
}

export function endNil(): void {
  if (get(CM_SEQUENCED) != 0) remember(ANSWER_NIL, 0, 0, 0);
  if (endCommand()) putNil(commandStream(), commandSlot());
}

export function endInteger(integer: i64): void {
  if (get(CM_SEQUENCED) != 0) remember(ANSWER_INTEGER, integer, 0, 0);
  if (endCommand()) putInteger(commandStream(), commandSlot(), integer);
}

export function endError(error: u32): void {
  if (get(CM_SEQUENCED) != 0) remember(errorAnswer(error, 0), 0, 0, 0);
  if (endCommand()) putError(commandStream(), commandSlot(), error);
}

/** Ends a COMMIT with a conflict on a key. */
export function endConflict(key: u32, length: u32): void {
  if (get(CM_SEQUENCED) != 0) remember(errorAnswer(ERROR_CONFLICT, length), 0, key, length);
  if (endCommand()) putErrorWord(commandStream(), commandSlot(), ERROR_CONFLICT, key, length);
}

/** Ends a command that has no sequence with a copy of a value. */
export function endBytes(p: u32, length: u32): void {
  if (endCommand()) putBytes(commandStream(), commandSlot(), p, length);
}

/** Ends a GET of `run` with a value, which stays where it is until the outcome is read. */
export function endValue(p: u32, length: u32): void {
  set(CM_REFERS, 1);
  if (endCommand()) putBytesAt(commandStream(), commandSlot(), p, length);
}

/** Whether outcomes since `startCommands` refer to the values of records. */
export function refersToValues(): bool {
  return get(CM_REFERS) != 0;
}

/** Ends a command about a session with an error that names a number. No session remembers it. */
export function endRefused(error: u32, number: u64): void {
  if (endCommand()) putErrorNumber(commandStream(), commandSlot(), error, number);
}

/** Ends a repeated command with the answer that its session remembers. */
export function endRepeated(answer: u32): void {
  if (endCommand()) putAnswer(commandStream(), commandSlot(), answer);
}

/** Offers this session to the connection that sent the current command. The command's outcome must follow. */
export function giveSession(number: u64, owner: u64): void {
  if (get(CM_TO) == FOR_REQUESTS && commandStream() != 0) putSessionNote(commandStream(), commandSlot(), number, owner);
}

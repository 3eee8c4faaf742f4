/**
 * What RESP commands do to a key, as STEPs (docs/formats.md, "Steps"). A command describes its step here, and then
 * sends it: into the open entry, or, between MULTI and EXEC, into the connection's queue (multi.ts).
 *
 * ```
 * step, at F_STEP
 *    0  u32  outcome                    4  u32  condition on the value | condition on the deadline << 4
 *    8  u32  effect on the value | effect on the deadline << 4
 *   12  u32  key, a word               16  u32  operand of the condition, a word (0: none)
 *   20  u32  data: bytes of the head   24  u32  data: address of the rest    28  u32  data: bytes of the rest
 *   32  u64  data: the head            40  i64  time, ms
 * ```
 */
import { keyError, tooLong } from '../input/arguments';
import { CAUSE_AGAIN, CAUSE_ENTRY, CAUSE_NONE, C_QUEUED, C_QUEUED_SHAPES } from '../conn';
import { commandDone, operationsAt } from '../encode';
import { F_QUEUEING, F_STEP, maxKey } from '../front';
import { putPadding } from '../operation';
import { constant, deletionsOnly, refuseOldVersion, writeCause } from '../place';
import { publishedLength } from '../reads/published';
import { reserveCarried, stepsInForce } from '../steps';
import { wordLength, wordStart } from '../input/words';
import { shapeFits, shapeNext, addCurrent } from './shapes';
import { ERROR_DISK_FULL } from '../../apply/errors';
import {
  CLEAR,
  DELETE,
  GIVE_VALUE,
  IF_DIFFERENT,
  IF_EQUAL,
  KEEP_DEADLINE,
  KEEP_VALUE,
  LIFETIME,
  SPLICE,
  STEP_MORE,
  STEP_TIME,
  WIPE,
} from '../../apply/operations/step-format';
import { CODE_STEP, HEAD } from '../../apply/validate';
import { OWN } from '../../layout';
import { pad4 } from '../../memory/memory';
import { listReserve, listTook } from '../lists';

const GIVES: usize = F_STEP;
const CONDITIONS: usize = F_STEP + 4;
const EFFECTS: usize = F_STEP + 8;
const KEY: usize = F_STEP + 12;
const OPERAND: usize = F_STEP + 16;
const HEAD_BYTES: usize = F_STEP + 20;
const DATA: usize = F_STEP + 24;
const DATA_BYTES: usize = F_STEP + 28;
const DATA_HEAD: usize = F_STEP + 32;
const TIME: usize = F_STEP + 40;

/** Times beyond this many ms are cut off: no deadline can be later. */
const LARGEST_TIME: i64 = ((<i64>1) << 53) - 1;

// ---- describing a step

/** Begins with a step on a key, a word (0: the empty key), that has no condition, data or time. */
export function step(key: usize, gives: u32, value: u32, deadline: u32): void {
  memory.fill(OWN + F_STEP, 0, 48);
  store<u32>(OWN, gives, GIVES);
  store<u32>(OWN, value | (deadline << 4), EFFECTS);
  store<u32>(OWN, <u32>key, KEY);
}

export function stepData(w: usize): void {
  store<u32>(OWN, <u32>wordStart(w), DATA);
  store<u32>(OWN, wordLength(w), DATA_BYTES);
}

/** Puts 8 bytes before the data: a number to add, or where to splice. */
export function stepHead(head: u64): void {
  store<u32>(OWN, 8, HEAD_BYTES);
  store<u64>(OWN, head, DATA_HEAD);
}

/** Adds a condition on the value. `operand` is the word that IF_EQUAL and IF_DIFFERENT compare with. */
export function stepIf(condition: u32, operand: usize): void {
  store<u32>(OWN, load<u32>(OWN, CONDITIONS) | condition, CONDITIONS);
  store<u32>(OWN, <u32>operand, OPERAND);
}

export function stepIfDeadline(condition: u32): void {
  store<u32>(OWN, load<u32>(OWN, CONDITIONS) | (condition << 4), CONDITIONS);
}

export function stepTime(ms: i64): void {
  store<i64>(OWN, min(max(ms, -LARGEST_TIME), LARGEST_TIME), TIME);
}

// ---- writing it

function isTimed(): bool {
  return load<u32>(OWN, EFFECTS) >> 4 >= LIFETIME;
}

function valueBytes(): u32 {
  const condition = load<u32>(OWN, CONDITIONS) & 15;
  const compares = condition == IF_EQUAL || condition == IF_DIFFERENT;
  const operand = compares ? 4 + wordLength(load<u32>(OWN, OPERAND)) : 0;
  return operand + load<u32>(OWN, HEAD_BYTES) + load<u32>(OWN, DATA_BYTES);
}

/** Size of the step in bytes. */
export function stepBytes(): u32 {
  return HEAD + pad4(wordLength(load<u32>(OWN, KEY)) + valueBytes()) + (isTimed() ? 8 : 0);
}

/** Writes the step at `at`. `more`: the next one belongs to the same step. Returns the address after it. */
export function putStep(at: usize, more: bool): usize {
  const key: usize = load<u32>(OWN, KEY);
  const flags = (load<u32>(OWN, GIVES) << 4) | (isTimed() ? STEP_TIME : 0) | (more ? STEP_MORE : 0);
  const value = valueBytes();
  const headBytes = load<u32>(OWN, HEAD_BYTES);
  const dataBytes = load<u32>(OWN, DATA_BYTES);
  store<u32>(at, CODE_STEP | (flags << 8) | (load<u32>(OWN, CONDITIONS) << 16) | (load<u32>(OWN, EFFECTS) << 24));
  store<u32>(at, wordLength(key), 4);
  store<u32>(at, value, 8);
  at += HEAD;
  memory.copy(at, wordStart(key), wordLength(key));
  at += wordLength(key);
  if (value != headBytes + dataBytes) {
    const operand: usize = load<u32>(OWN, OPERAND);
    store<u32>(at, wordLength(operand));
    memory.copy(at + 4, wordStart(operand), wordLength(operand));
    at += 4 + wordLength(operand);
  }
  memory.copy(at, OWN + DATA_HEAD, headBytes);
  at += headBytes;
  memory.copy(at, load<u32>(OWN, DATA), dataBytes);
  at = putPadding(at + dataBytes);
  if (!isTimed()) return at;
  store<i64>(at, load<i64>(OWN, TIME));
  return at + 8;
}

// ---- sending it

/** Whether the outcome or the new value has bytes that the entry does not contain. */
export function carries(gives: u32, effects: u32): bool {
  const value = effects & 15;
  return gives == GIVE_VALUE || value == SPLICE || (value == KEEP_VALUE && effects >> 4 >= CLEAR);
}

/** Whether a step with these effects needs room on the disks: it is neither a read nor a deletion. */
export function storesData(effects: u32): bool {
  return effects != (KEEP_VALUE | (KEEP_DEADLINE << 4)) && (effects & 15) != DELETE && effects != WIPE;
}

/** Sends the step, which is the whole command. Returns the cause for which it must wait. */
export function sendStep(c: usize): u32 {
  const key: usize = load<u32>(OWN, KEY);
  if (tooLong(key, maxKey())) return keyError(c, key);
  if (load<u32>(OWN, F_QUEUEING) != 0) return queueStep(c);
  if (!stepsInForce()) return refuseOldVersion(c);
  const effects = load<u32>(OWN, EFFECTS);
  if (deletionsOnly() && storesData(effects)) return constant(c, ERROR_DISK_FULL);
  const cause = writeCause(c);
  if (cause != CAUSE_NONE) return cause;
  if (!shapeFits(c)) return CAUSE_AGAIN;
  if (carries(load<u32>(OWN, GIVES), effects)) {
    if (!reserveCarried(c, publishedLength(wordStart(key), wordLength(key)))) return CAUSE_ENTRY;
  }
  shapeNext(c);
  commandDone(c, putStep(operationsAt(c), false));
  return CAUSE_NONE;
}

/** Queues the step, which is the whole command. */
export function queueStep(c: usize): u32 {
  return queuePart(c, false) && addCurrent(c + C_QUEUED_SHAPES) ? CAUSE_NONE : CAUSE_AGAIN;
}

/** Queues a step of a command with several. `more`: it is one step with the next. False when memory is exhausted. */
export function queuePart(c: usize, more: bool): bool {
  const bytes = stepBytes();
  const at = listReserve(c + C_QUEUED, bytes);
  if (at == 0) return false;
  putStep(at, more);
  listTook(c + C_QUEUED, bytes);
  return true;
}

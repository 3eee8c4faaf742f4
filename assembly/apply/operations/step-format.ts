/**
 * The format of a STEP (docs/formats.md, "Steps"): its codes, its fields, and whether it is well-formed.
 *
 * The value holds the operand of the condition on the value, followed by the data of the effect on the value.
 */
import { pad4 } from '../../memory/memory';

/** The head of an operation (docs/formats.md, "Operation"). Key, value and pad4 follow; with TIME, an i64 of ms. */
@unmanaged
export class Operation {
  code: u8;
  flags: u8; // of a STEP: bit 2 MORE, bit 3 TIME, bits 4 to 7 its outcome
  conditions: u8; // of a STEP: bits 0 to 3 on the value, bits 4 to 7 on the deadline; otherwise 0
  effects: u8; // the same for its effects
  keyLength: u32; // of a COMMIT: number of checks
  valueLength: u32; // of a COMMIT: bytes of its body
}

// @ts-ignore: decorator
@inline
export function asOperation(at: usize): Operation {
  return changetype<Operation>(at);
}

export const STEP_DATA: u32 = 12;

export const STEP_MORE: u32 = 4;
export const STEP_TIME: u32 = 8;

export const IF_ABSENT: u32 = 1;
export const IF_PRESENT: u32 = 2;
export const IF_EQUAL: u32 = 3;
export const IF_DIFFERENT: u32 = 4;
export const IF_REVISION: u32 = 5;

export const IF_UNSET: u32 = 1;
export const IF_SET: u32 = 2;
export const IF_LATER: u32 = 3;
export const IF_EARLIER: u32 = 4;
export const IF_SET_EARLIER: u32 = 5;

export const KEEP_VALUE: u32 = 0;
export const PUT: u32 = 1;
export const DELETE: u32 = 2;
export const ADD: u32 = 3;
export const SPLICE: u32 = 4;
/** Deletes all users' keys. The rest of the STEP is empty. */
export const WIPE: u32 = 5;
/** Puts the revision of the write as STAMP_DIGITS decimal digits, followed by the data. */
export const STAMP: u32 = 6;
/** Enough for 2^53 - 1, the largest revision. */
export const STAMP_DIGITS: u32 = 16;

export const KEEP_DEADLINE: u32 = 0;
export const CLEAR: u32 = 1;
export const LIFETIME: u32 = 2;
export const MOMENT: u32 = 3;
export const LOG_TIME: u32 = 4;
export const FIRST_LIFETIME: u32 = 5;

export const GIVE_STATUS: u32 = 0;
export const GIVE_COUNT: u32 = 1;
export const GIVE_INTEGER: u32 = 2;
export const GIVE_LENGTH: u32 = 3;
export const GIVE_VALUE: u32 = 4;
export const GIVE_TIME_LEFT: u32 = 5;
export const GIVE_DATE: u32 = 6;

/** Data of a splice: u32 offset, u32 greatest length of the new value, the bytes. */
export const SPLICE_LONGEST: u32 = 4;
export const SPLICE_BYTES: u32 = 8;
/** The offset of a splice at the end of the value. */
export const AT_END: u32 = 0xffffffff;

/** The largest number of ms, and its negative the smallest. JavaScript must be able to represent both exactly. */
const LARGEST_TIME: i64 = ((<i64>1) << 53) - 1;

export function outcomeOf(at: u32): u32 {
  return <u32>asOperation(at).flags >> 4;
}
export function valueCondition(at: u32): u32 {
  return <u32>asOperation(at).conditions & 15;
}
export function deadlineCondition(at: u32): u32 {
  return <u32>asOperation(at).conditions >> 4;
}
export function valueEffect(at: u32): u32 {
  return <u32>asOperation(at).effects & 15;
}
export function deadlineEffect(at: u32): u32 {
  return <u32>asOperation(at).effects >> 4;
}
export function hasMore(at: u32): bool {
  return (<u32>asOperation(at).flags & STEP_MORE) != 0;
}

/** The address of the value, which begins with the operand of the condition. */
export function operandOf(at: u32): u32 {
  return at + STEP_DATA + asOperation(at).keyLength;
}

/** The address of the effect's data, which end with the value. */
export function dataOf(at: u32): u32 {
  const operand = operandOf(at);
  const condition = valueCondition(at);
  if (condition == IF_EQUAL || condition == IF_DIFFERENT) return operand + 4 + load<u32>(operand);
  return condition == IF_REVISION ? operand + 8 : operand;
}

export function valueEnd(at: u32): u32 {
  return operandOf(at) + asOperation(at).valueLength;
}

/** Whether the step leaves the value of its key as it is. A splice of no bytes at an offset does, too. */
export function keepsValue(at: u32): bool {
  const effect = valueEffect(at);
  if (effect == KEEP_VALUE) return true;
  return effect == SPLICE && valueEnd(at) - dataOf(at) == SPLICE_BYTES && load<u32>(dataOf(at)) != AT_END;
}

/** The time of a STEP with TIME. */
export function timeOf(at: u32): i64 {
  return load<i64>(at + STEP_DATA + pad4(asOperation(at).keyLength + asOperation(at).valueLength));
}

/**
 * Whether a STEP is well-formed on its own. Its key and value and, if it has the flag TIME, its time must be within the
 * entry.
 */
export function goodStep(at: u32): bool {
  if (!codesFit(at) || !valueFits(at)) return false;
  if ((<u32>asOperation(at).flags & STEP_TIME) == 0) return true;
  const time = timeOf(at);
  return time <= LARGEST_TIME && time >= -LARGEST_TIME;
}

/** Whether the codes exist and go together. */
function codesFit(at: u32): bool {
  if (valueEffect(at) == WIPE) return load<u32>(at) >> 8 == WIPE << 16 && asOperation(at).keyLength == 0;
  const flags = <u32>asOperation(at).flags & 15;
  if ((flags & ~(STEP_MORE | STEP_TIME)) != 0 || outcomeOf(at) > GIVE_DATE) return false;
  if (valueCondition(at) > IF_REVISION || deadlineCondition(at) > IF_SET_EARLIER) return false;
  if (valueEffect(at) > STAMP || deadlineEffect(at) > FIRST_LIFETIME) return false;
  const timed = deadlineEffect(at) >= LIFETIME;
  if (timed != ((flags & STEP_TIME) != 0)) return false;
  if (deadlineCondition(at) >= IF_LATER && (!timed || deadlineEffect(at) == FIRST_LIFETIME)) return false;
  if (valueEffect(at) == DELETE && deadlineEffect(at) != KEEP_DEADLINE) return false;
  return outcomeOf(at) != GIVE_INTEGER || valueEffect(at) == ADD;
}

/** Whether the value has exactly the parts that the condition and the effect need. */
function valueFits(at: u32): bool {
  const condition = valueCondition(at);
  const bytes = asOperation(at).valueLength;
  let operand: u64 = 0;
  if (condition == IF_REVISION) operand = 8;
  else if (condition == IF_EQUAL || condition == IF_DIFFERENT) {
    if (bytes < 4) return false;
    operand = 4 + <u64>load<u32>(operandOf(at));
  }
  if (operand > bytes) return false;
  const left = bytes - <u32>operand;
  const effect = valueEffect(at);
  if (effect == ADD) return left == 8;
  return effect == PUT || effect == STAMP || (effect == SPLICE ? left >= SPLICE_BYTES : left == 0);
}

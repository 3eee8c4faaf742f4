/**
 * The format of a STEP (docs/internals/formats.md, "Steps"): its fields, and whether it is well-formed.
 *
 * The value holds the operand of the condition on the value, followed by the data of the effect on the value.
 */
import { pad4 } from '../../memory/memory';
import { Condition, DeadlineCondition, DeadlineEffect, Effect, OpFlag, Outcome } from '../../format';

/**
 * The head of an operation (docs/internals/formats.md, "Operation"). Key, value and pad4 follow; with TIME, an i64 of
 * ms.
 */
@unmanaged
export class Operation {
  code: u8;
  flags: u8; // in a STEP: bit 2 MORE, bit 3 TIME, bits 4 to 7 the outcome type
  conditions: u8; // in a STEP: bits 0 to 3 value condition, bits 4 to 7 deadline condition; otherwise 0
  effects: u8; // in a STEP: bits 0 to 3 value effect, bits 4 to 7 deadline effect
  keyLength: u32; // in a COMMIT: the number of checks
  valueLength: u32; // in a COMMIT: the body size in bytes

  /** `conditions` and `effects` as one number, for operations that are not a STEP. */
  get reserved(): u16 {
    return load<u16>(changetype<usize>(this), 2);
  }
}

// @ts-ignore: decorator
@inline
export function asOperation(at: usize): Operation {
  return changetype<Operation>(at);
}

export const STEP_DATA: u32 = 12;

/** Number of decimal digits in a stamp, which is the write's revision as text. The largest revision, 2^53 - 1, fits. */
export const STAMP_DIGITS: u32 = 16;

/** The value that a CAS or a condition expects. Its bytes follow, without padding. */
@unmanaged
export class Operand {
  length: u32;
}

// @ts-ignore: decorator
@inline
export function asOperand(at: usize): Operand {
  return changetype<Operand>(at);
}

/** The data of a splice. The bytes to insert follow. */
@unmanaged
export class SpliceData {
  offset: u32;
  maxLength: u32; // greatest length of the new value
}

// @ts-ignore: decorator
@inline
export function asSpliceData(at: usize): SpliceData {
  return changetype<SpliceData>(at);
}

export const SPLICE_BYTES: u32 = 8;
/** Special splice offset that means "append". */
export const AT_END: u32 = 0xffffffff;

/** Maximum magnitude of a time in ms, so that JavaScript can represent it exactly. */
const LARGEST_TIME: i64 = ((<i64>1) << 53) - 1;

export function outcomeOf(at: u32): u32 {
  return (<u32>asOperation(at).flags) >> 4;
}
export function valueCondition(at: u32): u32 {
  return (<u32>asOperation(at).conditions) & 15;
}
export function deadlineCondition(at: u32): u32 {
  return (<u32>asOperation(at).conditions) >> 4;
}
export function valueEffect(at: u32): u32 {
  return (<u32>asOperation(at).effects) & 15;
}
export function deadlineEffect(at: u32): u32 {
  return (<u32>asOperation(at).effects) >> 4;
}
export function hasMore(at: u32): bool {
  return ((<u32>asOperation(at).flags) & OpFlag.MORE) != 0;
}

/** The address of the value, which begins with the operand of the condition. */
export function operandOf(at: u32): u32 {
  return at + STEP_DATA + asOperation(at).keyLength;
}

/** The address of the effect's data, the last part of the step's value. */
export function dataOf(at: u32): u32 {
  const operand = operandOf(at);
  const condition = valueCondition(at);
  if (condition == Condition.EQUAL || condition == Condition.DIFFERENT) return operand + 4 + asOperand(operand).length;
  return condition == Condition.REVISION ? operand + 8 : operand;
}

export function valueEnd(at: u32): u32 {
  return operandOf(at) + asOperation(at).valueLength;
}

/** Whether the step leaves its key's value unchanged: a KEEP effect, or an empty splice at a fixed offset. */
export function keepsValue(at: u32): bool {
  const effect = valueEffect(at);
  if (effect == Effect.KEEP) return true;
  return (
    effect == Effect.SPLICE && valueEnd(at) - dataOf(at) == SPLICE_BYTES && asSpliceData(dataOf(at)).offset != AT_END
  );
}

/** The time operand (ms) of a STEP that has the TIME flag. */
export function timeOf(at: u32): i64 {
  return load<i64>(at + STEP_DATA + pad4(asOperation(at).keyLength + asOperation(at).valueLength));
}

/**
 * Whether a STEP is well-formed in isolation. The caller must have checked that the whole STEP lies within the entry.
 */
export function goodStep(at: u32): bool {
  if (!hasValidCodes(at) || !valueFits(at)) return false;
  if (((<u32>asOperation(at).flags) & OpFlag.TTL) == 0) return true;
  const time = timeOf(at);
  return time <= LARGEST_TIME && time >= -LARGEST_TIME;
}

/** Whether the step's condition, effect and outcome codes are known and compatible. */
function hasValidCodes(at: u32): bool {
  if (valueEffect(at) == Effect.WIPE) return load<u32>(at) >> 8 == Effect.WIPE << 16 && asOperation(at).keyLength == 0;
  const flags = (<u32>asOperation(at).flags) & 15;
  if ((flags & ~(OpFlag.MORE | OpFlag.TTL)) != 0 || outcomeOf(at) > Outcome.DATE) return false;
  if (valueCondition(at) > Condition.REVISION || deadlineCondition(at) > DeadlineCondition.SET_EARLIER) return false;
  if (valueEffect(at) > Effect.STAMP || deadlineEffect(at) > DeadlineEffect.FIRST_TTL) return false;
  const hasTime = deadlineEffect(at) >= DeadlineEffect.TTL;
  if (hasTime != ((flags & OpFlag.TTL) != 0)) return false;
  if (deadlineCondition(at) >= DeadlineCondition.LATER && (!hasTime || deadlineEffect(at) == DeadlineEffect.FIRST_TTL))
    return false;
  if (valueEffect(at) == Effect.DELETE && deadlineEffect(at) != DeadlineEffect.KEEP) return false;
  return outcomeOf(at) != Outcome.INTEGER || valueEffect(at) == Effect.ADD;
}

/** Whether the value has exactly the parts that the condition and the effect need. */
function valueFits(at: u32): bool {
  const condition = valueCondition(at);
  const bytes = asOperation(at).valueLength;
  let operand: u64 = 0;
  if (condition == Condition.REVISION) operand = 8;
  else if (condition == Condition.EQUAL || condition == Condition.DIFFERENT) {
    if (bytes < 4) return false;
    operand = 4 + <u64>asOperand(operandOf(at)).length;
  }
  if (operand > bytes) return false;
  const left = bytes - <u32>operand;
  const effect = valueEffect(at);
  if (effect == Effect.ADD) return left == 8;
  return effect == Effect.PUT || effect == Effect.STAMP || (effect == Effect.SPLICE ? left >= SPLICE_BYTES : left == 0);
}

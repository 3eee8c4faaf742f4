/**
 * The arguments after WITH in a COMMIT (src/shared/protocol/final-writes.ts). Only the host parses them. The
 * front hides them, so that permission checks and key mapping see only the key after IFVALUE.
 */
import { front } from '../front';
import { isOption, tooLong } from '../input/arguments';
import { argAt, argCount, argsBytes, hiddenArgCount, hideArgs, putArgs } from '../input/arg-list';
import { equal } from '../../memory/memory';

/** At least `maxFinalArgs`. */
const MAX_FINAL_ARGS: u32 = 1024;

/** Checks a COMMIT that has arguments, and hides WITH and all after it. */
export function parseCommit(): bool {
  const end: u32 = isOption(argAt(1), ascii('IFVALUE')) ? 4 : 1;
  if (argCount() > end + 1 && isOption(argAt(end), ascii('WITH'))) hideArgs(end);
  return argCount() == end;
}

export function finalArgCount(): u32 {
  return max<u32>(hiddenArgCount(), 1) - 1;
}

export function finalArgsAreTooLarge(): bool {
  for (let i = argCount() + 1, end = i + finalArgCount(); i < end; i++)
    if (tooLong(argAt(i), front.maxValue)) return true;
  return finalArgCount() > MAX_FINAL_ARGS;
}

export function finalArgsBytes(): u32 {
  return argsBytes(argCount() + 1, finalArgCount());
}

export function putFinalArgs(at: usize): void {
  putArgs(at, argCount() + 1, finalArgCount());
}

/** Whether any argument after WITH equals these bytes, as the key of a final write does. */
export function hasFinalArg(start: u32, length: u32): bool {
  for (let i = argCount() + 1, end = i + finalArgCount(); i < end; i++)
    if (argAt(i).length == length && equal(<u32>argAt(i).start, start, length)) return true;
  return false;
}

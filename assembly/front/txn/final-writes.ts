/**
 * The arguments after WITH in a COMMIT (src/protocol/final-writes.ts). Only the host parses them. The
 * front hides them, so that permission checks and key mapping see only the key after IFVALUE.
 */
import { isOption } from '../input/arguments';
import { argAt, argCount, argsBytes, hiddenArgCount, hideArgs, putArgs } from '../input/arg-list';
import { longArg } from '../line/redis';
import { equal } from '../../memory/memory';

/** Must exceed `maxFinalArgs` by the arguments of COMMIT itself. */
const MAX_COMMIT_ARGS: u32 = 1024;

/** Checks a COMMIT that has arguments, and hides WITH and all after it. */
export function parseCommit(): bool {
  const end: u32 = isOption(argAt(1), ascii('IFVALUE')) ? 4 : 1;
  const n = argCount();
  if (n > end + 1 && n <= MAX_COMMIT_ARGS && isOption(argAt(end), ascii('WITH')) && longArg() == null) hideArgs(end);
  return argCount() == end;
}

export function finalArgCount(): u32 {
  return max<u32>(hiddenArgCount(), 1) - 1;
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

/**
 * The arguments after WITH in a COMMIT (src/protocol/final-writes.ts). The leader validates and authorizes them. The
 * front hides them, so that permission checks and key mapping see only the key after IFVALUE.
 */
import { countCommand } from '../command-stats';
import { Connection } from '../conn';
import { isNumber, isOption, numberIn } from '../input/arguments';
import { argAt, argCount, argsBytes, hiddenArgCount, hideArgs, putArgs } from '../input/arg-list';
import { longArg } from '../line/redis';
import { monitorArgs } from '../monitor';
import { RESP_BASE } from '../permissions';
import { indexOf, redisCommand } from '../redis/names';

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

/** Shows each final write to statistics and monitors as a command of its own. Stops at one that is malformed. */
export function countFinalWrites(c: Connection): void {
  const end = argCount() + hiddenArgCount();
  for (let i = argCount() + 1; i < end; ) {
    const count = isNumber(argAt(i)) ? numberIn(argAt(i)) : 0;
    if (count < 1 || count >= <i64>(end - i)) return;
    const command = redisCommand(argAt(i + 1));
    if (command == null) return;
    countCommand(RESP_BASE + indexOf(command));
    monitorArgs(c, i + 1, <u32>count);
    i += 1 + <u32>count;
  }
}

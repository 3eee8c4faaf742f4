/** The arguments `SEQ n [FROM m] [ORDERED]` before a command. */
import { front } from '../front';
import { beginsWith, isNumber, isOption, numberIn } from '../input/arguments';
import { Arg } from '../input/arg';
import { skipArgs, argAt, argCount } from '../input/arg-list';
import { inRange } from '../../apply/validate';
import { OpFlag } from '../../format';

/** A result of `parseSequence`: no command follows. */
export const NO_COMMAND: u32 = 0xffff;

/** Parses a session number or sequence. Returns 0 if the argument is invalid. */
export function numberAt(arg: Arg): u64 {
  return isNumber(arg) && inRange(numberIn(arg)) ? numberIn(arg) : 0;
}

/**
 * Consumes the SEQ prefix of a command with at least three arguments, and stores it in `front.seq`, which the caller
 * clears after the command. Returns 0 on success. On failure, changes nothing and returns NO_COMMAND or the index of
 * the invalid argument.
 */
export function parseSequence(): u32 {
  const sequence = numberAt(argAt(1));
  if (sequence == 0) return 1;
  let prefixArgs: u32 = 2;
  let lowestSequence: u64 = 0;
  if (isFrom(argAt(2))) {
    if (argCount() < 5) return NO_COMMAND;
    lowestSequence = numberAt(argAt(3));
    if (lowestSequence == 0 || lowestSequence > sequence) return 3;
    prefixArgs = 4;
  }
  const isOrdered = isOption(argAt(prefixArgs), ascii('ORDERED'));
  if (isOrdered && ++prefixArgs == argCount()) return NO_COMMAND;
  skipArgs(prefixArgs);
  front.seqFlags = isOrdered ? OpFlag.ORDERED : 0;
  front.seq = sequence;
  front.seqFrom = lowestSequence;
  return 0;
}

function isFrom(arg: Arg): bool {
  return arg.length == 4 && beginsWith(arg, ascii('FROM'));
}

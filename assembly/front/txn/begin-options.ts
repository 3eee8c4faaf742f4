/** The options of BEGIN, by which a client ties the conflicts of its connection to a call (gates.ts). */
import { Connection } from '../conn';
import { argAt, argCount } from '../input/arg-list';
import { isNumber, isOption, numberIn } from '../input/arguments';
import { forgetConflicts, mustWaitAtGate, mustWaitToRetry } from './gates';

/** Whether the arguments of a BEGIN are `NEW`, or `RETRY` and a duration. */
export function hasBeginOption(): bool {
  if (argCount() == 2) return isOption(argAt(1), ascii('NEW'));
  return argCount() == 3 && isOption(argAt(1), ascii('RETRY')) && isNumber(argAt(2)) && numberIn(argAt(2)) >= 0;
}

/** Whether a BEGIN must wait. If so, the connection has joined the list of its gate. */
export function mustWaitToBegin(c: Connection): bool {
  if (argCount() == 2) forgetConflicts(c);
  return argCount() == 3 ? mustWaitToRetry(c, numberIn(argAt(2))) : mustWaitAtGate(c);
}

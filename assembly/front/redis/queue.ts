/** Queues commands between MULTI and EXEC whose replies are known already (multi.ts). */
import { Cause, Connection } from '../conn';
import { front } from '../front';
import { addTransform, LOCAL_REPLY } from './transforms';
import { asOutcome, BYTES } from '../../apply/outcomes';
import { F_LOCAL_REPLY_BYTES, OWN } from '../../layout';
import { pad4 } from '../../memory/memory';
import { Arg } from '../input/arg';

// @ts-ignore: decorator
@inline
export function isQueueing(): bool {
  return front.queueing != 0;
}

/** Queues a command whose reply is known: the outcome of `bytes` bytes that the front has just written. */
export function queueLocalReply(c: Connection, bytes: u32): u32 {
  const dataAt = addTransform(c.queuedTransformsHolder, LOCAL_REPLY, 0, bytes);
  if (dataAt == 0) return Cause.NO_MEMORY;
  memory.copy(dataAt, OWN + F_LOCAL_REPLY_BYTES, bytes);
  return Cause.NONE;
}

/** Queues a command whose reply is this argument. */
export function queueArg(c: Connection, arg: Arg): u32 {
  const dataAt = addTransform(c.queuedTransformsHolder, LOCAL_REPLY, 0, 8 + pad4(arg.length));
  if (dataAt == 0) return Cause.NO_MEMORY;
  store<u32>(dataAt, BYTES << 16);
  asOutcome(dataAt).length = arg.length;
  memory.copy(dataAt + 8, arg.start, arg.length);
  return Cause.NONE;
}

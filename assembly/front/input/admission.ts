/** Whether a connection may go on with its input now, in whatever protocol it came. */
import {
  CAUSE_AGAIN,
  CAUSE_CONTROL,
  CAUSE_IDLE,
  CAUSE_NONE,
  CAUSE_PAUSE,
  CAUSE_WINDOW,
  Connection,
  connOverWindow,
  IS_BARRIER,
  IS_CONTROL,
  IS_EXPIRED,
  IS_PAUSED,
} from '../conn';
import { QUOTA_BYTES } from '../reads/deferred';
import { front } from '../front';
import { MAX_OUTPUT_BYTES, outputBytes } from '../output';
import { constant } from '../place';
import { endMulti, inMulti } from '../redis/multi';
import { txnDrop } from '../txn/txn';

/**
 * The cause for which no command of this connection can be parsed now, whatever it is. `before` is the size of the
 * output when parsing of the connection's input began.
 */
export function blockedCause(c: Connection, before: u32): u32 {
  const flags = c.flags;
  if ((flags & (IS_PAUSED | IS_CONTROL | IS_BARRIER)) != 0) {
    return (flags & IS_PAUSED) != 0 ? CAUSE_PAUSE : (flags & IS_CONTROL) != 0 ? CAUSE_CONTROL : CAUSE_IDLE;
  }
  if (connOverWindow(c)) return CAUSE_WINDOW;
  const made = outputBytes();
  const isFull = max(made, front.ingested) >= MAX_OUTPUT_BYTES;
  return isFull || made - before >= QUOTA_BYTES ? CAUSE_AGAIN : CAUSE_NONE;
}

/**
 * Refuses a command that has waited for too long. In a transaction only COMMIT or EXEC can wait. Refusing it ends the
 * transaction, and none of its writes takes effect.
 */
export function refuseLate(c: Connection): u32 {
  const cause = constant(c, front.refusedWhy);
  if (cause != CAUSE_NONE) return cause;
  if (c.txn != null) txnDrop(c);
  if (inMulti(c)) endMulti(c);
  c.flags &= ~IS_EXPIRED;
  return CAUSE_NONE;
}

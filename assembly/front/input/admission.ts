/** Whether a connection may continue with its input now, in either protocol. */
import { Cause, Connection, connOverWindow, Flag } from '../conn';
import { QUOTA_BYTES } from '../reads/deferred';
import { front } from '../front';
import { MAX_OUTPUT_BYTES, outputBytes } from '../output';
import { replyWith } from '../place';
import { endMulti, inMulti } from '../redis/multi';
import { txnDrop } from '../txn/txn';

/**
 * The cause for which no command of this connection can be parsed now, whatever it is. `before` is the size of the
 * output when parsing of the connection's input began.
 */
export function blockedCause(c: Connection, before: u32): u32 {
  const flags = c.flags;
  if ((flags & (Flag.PAUSED | Flag.CONTROL | Flag.BARRIER)) != 0) {
    return (flags & Flag.PAUSED) != 0 ? Cause.PAUSE : (flags & Flag.CONTROL) != 0 ? Cause.CONTROL : Cause.IDLE;
  }
  if (connOverWindow(c)) return Cause.WINDOW;
  const made = outputBytes();
  const isFull = max(made, front.ingested) >= MAX_OUTPUT_BYTES;
  return isFull || made - before >= QUOTA_BYTES ? Cause.AGAIN : Cause.NONE;
}

/**
 * Refuses a command that has waited for too long. In a transaction only COMMIT or EXEC can wait. Refusing it ends the
 * transaction, and none of its writes takes effect.
 */
export function refuseLate(c: Connection): u32 {
  const cause = replyWith(c, front.refusalError);
  if (cause != Cause.NONE) return cause;
  if (c.txn != null) txnDrop(c);
  if (inMulti(c)) endMulti(c);
  c.flags &= ~Flag.EXPIRED;
  return Cause.NONE;
}

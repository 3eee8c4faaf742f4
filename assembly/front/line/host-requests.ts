/** Hands a command of the line protocol to the host, as a request (output.ts). */
import { Cause, Connection, connIdle, connSlot, Flag } from '../conn';
import { front } from '../front';
import { tooLong } from '../input/arguments';
import { Arg } from '../input/arg';
import { allArgsBytes, putAllArgs, argAt, argCount } from '../input/arg-list';
import { REQUEST_IN_TRANSACTION, REQUEST_RAW, REQUEST_SEQUENCED, requestSpace, SEQUENCE_BYTES } from '../output';

/** Hands the current command to the host. */
export function hostLine(c: Connection): u32 {
  if (!connIdle(c)) return Cause.IDLE;
  sendToHost(c);
  return Cause.NONE;
}

/** The first argument that exceeds the value size limit, or null. */
export function longArg(): Arg | null {
  for (let i: u32 = 1, n = argCount(); i < n; i++) if (tooLong(argAt(i), front.maxValue)) return argAt(i);
  return null;
}

export function sendToHost(c: Connection): void {
  putAllArgs(hostRequestSpace(c, argCount(), allArgsBytes()));
}

/** What a request after SEQ has before its arguments. */
@unmanaged
class HostSequence {
  session: f64;
  sequence: f64;
  lowest: f64;
  flags: u32;
}

/**
 * Queues a request for the host, and holds the connection until its reply. Returns the address for its `n` arguments.
 */
export function hostRequestSpace(c: Connection, n: u32, bytes: u32): usize {
  const seqBytes = front.seq != 0 ? SEQUENCE_BYTES : 0;
  let requestFlags = (seqBytes != 0 ? REQUEST_SEQUENCED : 0) | ((c.flags & Flag.RAW) != 0 ? REQUEST_RAW : 0);
  if (c.txn != null) requestFlags |= REQUEST_IN_TRANSACTION;
  c.flags |= Flag.CONTROL;
  const at = requestSpace(connSlot(c), n | requestFlags, seqBytes + bytes);
  if (seqBytes != 0) {
    const numbers = changetype<HostSequence>(at);
    numbers.session = <f64>c.session;
    numbers.sequence = <f64>front.seq;
    numbers.lowest = <f64>front.seqFrom;
    numbers.flags = front.seqFlags;
  }
  return at + seqBytes;
}

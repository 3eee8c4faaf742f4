/** Whether a connection may continue with its input now, in either protocol. */
import { Cause, Connection, connIdle, connTimedOut, connOverWindow, Flag } from '../conn';
import { QUOTA_BYTES } from '../reads/deferred';
import { front } from '../front';
import { MAX_OUTPUT_BYTES, outputBytes } from '../output';
import { replyWith } from '../place';
import { currentCommand } from '../command-stats';
import { Cmd } from '../messages';
import { endAfterReply } from '../txn/transact';
import { Err } from '../../apply/errors';
import { ownChannel } from '../../memory/fronts';
import { owedPages } from '../../memory/pages';

/**
 * Why none of this connection's input can be parsed now, or Cause.NONE. `before` is the output size when parsing of its
 * input began.
 */
export function blockedCause(c: Connection, before: u32): u32 {
  const flags = c.flags;
  if ((flags & (Flag.PAUSED | Flag.CONTROL | Flag.BARRIER)) != 0) {
    return (flags & Flag.PAUSED) != 0 ? Cause.PAUSE : (flags & Flag.CONTROL) != 0 ? Cause.CONTROL : Cause.IDLE;
  }
  if (connOverWindow(c)) return Cause.WINDOW;
  const outputSize = outputBytes();
  const isFull = max(outputSize, front.ingestedBytes) >= MAX_OUTPUT_BYTES;
  return isFull || outputSize - before >= QUOTA_BYTES ? Cause.AGAIN : Cause.NONE;
}

/**
 * Handles a command that cannot run yet. Returns the reason to wait, or Cause.NONE after refusing the command because
 * it timed out or memory is exhausted.
 */
export function waitOrRefuse(c: Connection, cause: u32): u32 {
  if (cause == Cause.LATE) return refuse(c, front.refusalError);
  if (cause != Cause.NO_MEMORY) return cause;
  // Waiting helps only while work in progress will free memory. Idle clients, or this command's own line and arguments,
  // may hold the rest forever.
  if (!connIdle(c)) return Cause.IDLE;
  const isBusy = front.gatheredCount != 0 || ownChannel().commands != 0 || owedPages() != 0;
  return isBusy && !connTimedOut(c) ? Cause.AGAIN : refuse(c, Err.REQUESTS_FULL);
}

/** Refuses a waiting command. If that is a COMMIT, its transaction ends. */
function refuse(c: Connection, error: u32): u32 {
  const cause = replyWith(c, error);
  return currentCommand() == Cmd.COMMIT ? endAfterReply(c, cause) : cause;
}

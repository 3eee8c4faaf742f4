/**
 * Serves a poll among the deferred reads (watcher.ts has the overview).
 *
 * A reply that contains changes needs no read barrier, because the changes are committed. An empty reply says that the
 * client is up to date, which a partitioned node cannot know. So an empty reply is sent only after a barrier that began
 * when the wait had ended. A position that is still ahead after that barrier comes from another cluster.
 */
import { countReply, sendLocalReply } from '../answer';
import { conn, Connection, connSlot } from '../conn';
import { selectedDb } from '../databases';
import { front } from '../front';
import { localOutcome } from '../local-reply';
import { mayReadAll } from '../permissions';
import { joinRequest } from '../place';
import { clearTransform } from '../redis/transforms';
import { hasDatabases } from '../stored-keys';
import { putChanges } from './reply';
import { scan, scanRing } from './scan';
import { advance, listen, NOW, POLL_BYTES, PollRequest, polls, stopListening, Watcher, watcherOf } from './watcher';
import { Err } from '../../apply/errors';
import { putError, putErrorNumber } from '../../apply/outcomes';
import { CHANGES, requestSlot } from '../../apply/requests';
import { omittedIn, ring } from '../../table/ring';
import { published } from '../../table/version';

/**
 * Does one slice of a poll. True when the poll leaves the deferred reads: it is answered, parked or in a batch of
 * reads.
 */
export function pollSlice(request: usize): bool {
  const c = conn(requestSlot(request));
  const w = watcherOf(c);
  const isConfirmed = changetype<PollRequest>(request).isConfirmed != 0;
  stopListening(w);
  if (!w.isAuthorized && !mayReadAll(c, w.argAt(0), w.count + 1)) return refuse(c, Err.MAY_NOT_WATCH);
  w.isAuthorized = true;
  if (w.after == NOW) {
    if (!isConfirmed) return requestBarrier(c, w);
    w.after = published();
  }
  const oldestRevision = max(ring.floor, hasDatabases() ? omittedIn(selectedDb(c)) : ring.omitted);
  // An entry that is being applied can overrun the ring. Nobody has missed its changes until it is published.
  if (w.after < min(oldestRevision, published())) return refuseCompacted(c, oldestRevision);
  const isAhead = w.after + min(w.skip, 1) > published();
  if (isAhead && isConfirmed && front.readsAreStale == 0) {
    putErrorNumber(localOutcome(), 0, Err.NOT_REACHED, published());
    return sendOutcome(c);
  }
  scanRing(w);
  if (scan.erased != 0) return refuseCompacted(c, scan.erased);
  const isTimedOut = w.deadline <= front.now;
  w.hasChange = false;
  if (scan.count != 0) {
    advance(w, scan.first.revision - 1);
    w.hasChange = true;
    // Reply if a change ends the wait. Touch events alone are delayed, but only until they risk leaving the ring.
    if (scan.endsWait || scan.isTruncated || isTimedOut || w.after < ring.agedUpTo) return reply(c, w);
    return park(w);
  }
  w.after = scan.after;
  w.skip = scan.skip;
  if (scan.isTruncated) return false;
  if (!isTimedOut) return park(w);
  if (isConfirmed) return reply(c, w);
  // With `--read stale`, only a read that shows time asks the leader.
  if (isAhead) front.gatheringTime = 1;
  return requestBarrier(c, w);
}

function refuseCompacted(c: Connection, oldestRevision: u64): bool {
  putErrorNumber(localOutcome(), 0, Err.COMPACTED, oldestRevision);
  return sendOutcome(c);
}

function park(w: Watcher): bool {
  listen(w);
  w.isParked = true;
  polls.nextDeadline = min(polls.nextDeadline, w.deadline);
  return true;
}

/** Adds the poll to the next read batch, so that a read barrier confirms it. */
function requestBarrier(c: Connection, w: Watcher): bool {
  clearTransform();
  const at = joinRequest(c, CHANGES, POLL_BYTES);
  if (at == 0) return refuse(c, Err.REQUESTS_FULL);
  // Undo the increment in `joinRequest`: the poll already counts as an unanswered request.
  c.unanswered--;
  changetype<PollRequest>(at).bytes = POLL_BYTES - 8;
  changetype<PollRequest>(at).isConfirmed = 1;
  listen(w);
  return true;
}

function reply(c: Connection, w: Watcher): bool {
  if (!putChanges(c, w)) return refuse(c, Err.REPLY_TOO_LONG);
  countReply(c, true);
  front.reads++;
  return true;
}

function refuse(c: Connection, error: u32): bool {
  putError(localOutcome(), 0, error);
  return sendOutcome(c);
}

function sendOutcome(c: Connection): bool {
  sendLocalReply(connSlot(c), true);
  return true;
}

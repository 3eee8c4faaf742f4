/**
 * The input of RESP connections: splits it into requests and carries them out, in order, until one must wait. As for
 * lines (ingest.ts), a chunk is parsed in place, and only the rest is copied into the connection's own buffer. Of a
 * request that is skipped nothing is kept.
 */
import { CAUSE_LATE, CAUSE_NONE, Connection, connHold, IS_CONTROL, IS_OVER } from '../conn';
import { front } from '../front';
import { outputBytes } from '../output';
import { constant, constantNumber, constantWord } from '../place';
import { refuseRequest, runRequest, markAborted } from '../redis/run';
import { extendRun } from '../redis/runs';
import { noteCommand, tallyNoted } from '../tally';
import { blockedCause } from '../input/admission';
import { endWords, wordCount } from '../input/words';
import { MSG_BAD_MARK } from './messages';
import { splitRequest } from './split';
import { MSG_VALUE_TOO_LONG } from '../messages';
import { LAST_MESSAGE, MORE, PartialRequest } from './request';

/**
 * Carries out requests from `p` on, until one is not complete or must wait. In the second case it records the cause.
 * Returns the address at which it stopped.
 */
export function parseRequests(c: Connection, p: usize, end: usize): usize {
  const r = c.request;
  const before = outputBytes();
  while (p < end || isSkipOver(r)) {
    noteCommand(0);
    let cause = inline.always(blockedCause(c, before));
    if (cause == CAUSE_NONE && !isSkipOver(r)) {
      const after = inline.always(splitRequest(r, p, end));
      if (after == MORE) {
        endWords();
        return r.skipped == 0 ? p : dropSkipped(r, p, end);
      }
      if (after <= LAST_MESSAGE) {
        cause = endBadInput(c, r, p, <u32>after);
        if (cause == CAUSE_NONE) return end;
      } else {
        front.ingested += <u32>(after - p);
        if (r.skipped != 0) p = after;
        else {
          if (wordCount() > 0) cause = inline.always(runRequest(c));
          if (cause == CAUSE_LATE) cause = refuseRequest(c);
          if (cause == CAUSE_NONE) p = (c.flags & IS_CONTROL) == 0 ? after : extendRun(c, after, end);
        }
      }
      endWords();
    }
    if (cause == CAUSE_NONE && isSkipOver(r)) cause = answerSkipped(c, r);
    if (cause != CAUSE_NONE) {
      connHold(c, cause);
      return p;
    }
    front.parsed++;
    tallyNoted();
    if ((c.flags & IS_OVER) != 0) return end;
  }
  return p;
}

/** Whether a request was skipped up to its end, and its error is due. */
function isSkipOver(r: PartialRequest): bool {
  return r.skipped != 0 && (r.rest | r.words) == 0;
}

/** Replies to a request that was skipped. */
function answerSkipped(c: Connection, r: PartialRequest): u32 {
  const message = r.skipped;
  const shown = r.shown;
  const cause = message == MSG_VALUE_TOO_LONG ? constantNumber(c, message, shown) : constant(c, message);
  if (cause == CAUSE_NONE) r.skipped = r.shown = 0;
  return markAborted(c, cause);
}

/** Drops what has arrived of a request that is skipped, up to the part that has to be examined. */
function dropSkipped(r: PartialRequest, p: usize, end: usize): usize {
  const rest = r.rest;
  const dropped = min(rest, <u32>(end - p));
  r.rest = rest - dropped;
  return p + dropped;
}

/** Replies to bytes that are no request. Nothing tells where the next one would begin, so the connection ends. */
function endBadInput(c: Connection, r: PartialRequest, p: usize, message: u32): u32 {
  const cause = message == MSG_BAD_MARK ? constantWord(c, message, p + r.rest, 1) : constant(c, message);
  if (cause != CAUSE_NONE) return cause;
  front.parsed++;
  c.flags |= IS_OVER;
  return CAUSE_NONE;
}

/**
 * The input of RESP connections: splits it into requests and carries them out, in order, until one must wait. As for
 * lines (ingest.ts), a chunk is parsed in place, and only the rest is copied into the connection's own buffer. Of a
 * request that is skipped nothing is kept.
 */
import { C_REQUEST, CAUSE_LATE, CAUSE_NONE, connFlags, connHold, connSet, IS_CONTROL, IS_OVER } from '../conn';
import { count, F_INGESTED, F_PARSED } from '../front';
import { outputBytes } from '../output';
import { constant, constantNumber, constantWord } from '../place';
import { refuseRequest, runRequest, spoil } from '../redis/run';
import { blockedCause } from '../input/admission';
import { endWords, wordCount } from '../input/words';
import { MSG_BAD_MARK } from './messages';
import { morePublishes } from './publishes';
import { splitRequest } from './split';
import { MSG_VALUE_TOO_LONG } from '../messages';
import { OWN } from '../../layout';
import { LAST_MESSAGE, MORE, RQ_REST, RQ_SHOWN, RQ_SKIPPED } from './request';

/**
 * Carries out requests from `p` on, until one is not complete or must wait. In the second case it records the cause.
 * Returns the address at which it stopped.
 */
export function parseRequests(c: usize, p: usize, end: usize): usize {
  const r = c + C_REQUEST;
  const before = outputBytes();
  while (p < end || isSkipOver(r)) {
    let cause = inline.always(blockedCause(c, before));
    if (cause == CAUSE_NONE && !isSkipOver(r)) {
      const after = inline.always(splitRequest(r, p, end));
      if (after == MORE) {
        endWords();
        return load<u32>(r, RQ_SKIPPED) == 0 ? p : dropSkipped(r, p, end);
      }
      if (after <= LAST_MESSAGE) {
        cause = endBadInput(c, r, p, <u32>after);
        if (cause == CAUSE_NONE) return end;
      } else {
        store<u32>(OWN, load<u32>(OWN, F_INGESTED) + <u32>(after - p), F_INGESTED);
        if (load<u32>(r, RQ_SKIPPED) != 0) p = after;
        else {
          if (wordCount() > 0) cause = inline.always(runRequest(c));
          if (cause == CAUSE_LATE) cause = refuseRequest(c);
          if (cause == CAUSE_NONE) p = (connFlags(c) & IS_CONTROL) == 0 ? after : morePublishes(c, r, after, end);
        }
      }
      endWords();
    }
    if (cause == CAUSE_NONE && isSkipOver(r)) cause = answerSkipped(c, r);
    if (cause != CAUSE_NONE) {
      connHold(c, cause);
      return p;
    }
    count(OWN + F_PARSED);
    if ((connFlags(c) & IS_OVER) != 0) return end;
  }
  return p;
}

/** Whether a request was skipped up to its end, and its error is due. */
function isSkipOver(r: usize): bool {
  return load<u32>(r, RQ_SKIPPED) != 0 && load<u64>(r, RQ_REST) == 0;
}

/** Replies to a request that was skipped. */
function answerSkipped(c: usize, r: usize): u32 {
  const message = load<u32>(r, RQ_SKIPPED);
  const shown = load<u32>(r, RQ_SHOWN);
  const cause = message == MSG_VALUE_TOO_LONG ? constantNumber(c, message, shown) : constant(c, message);
  if (cause == CAUSE_NONE) store<u64>(r, 0, RQ_SKIPPED);
  return spoil(c, cause);
}

/** Drops what has arrived of a request that is skipped, up to the part that has to be examined. */
function dropSkipped(r: usize, p: usize, end: usize): usize {
  const rest = load<u32>(r, RQ_REST);
  const dropped = min(rest, <u32>(end - p));
  store<u32>(r, rest - dropped, RQ_REST);
  return p + dropped;
}

/** Replies to bytes that are no request. Nothing tells where the next one would begin, so the connection ends. */
function endBadInput(c: usize, r: usize, p: usize, message: u32): u32 {
  const cause = message == MSG_BAD_MARK ? constantWord(c, message, p + load<u32>(r, RQ_REST), 1) : constant(c, message);
  if (cause != CAUSE_NONE) return cause;
  count(OWN + F_PARSED);
  connSet(c, IS_OVER);
  return CAUSE_NONE;
}

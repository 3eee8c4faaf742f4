/**
 * Listings: KEYS, COUNT and RANGE. Each walks through a range of the index of keys (walks.ts), so it costs what it
 * examines, not what the table holds.
 *
 * RANGE gives a page: what one slice finds, the revision of that state, and where the next page begins. KEYS and COUNT
 * are complete, however many keys that takes. So they hold a revision while they walk, one slice at each turn of their
 * connection (deferred.ts), and any number of them are under way at the same time.
 *
 * In a transaction all see the state of its BEGIN, and its own writes. They take the same turns there.
 */
import { beginList, beginPage, countReply, dropList, endList, endPage, sendLocalReply } from '../answer';
import { C_DEFERRED, C_DEFERRED_AT, C_TXN, conn, connFlags, IS_DEFERRED, IS_BROKEN, IS_REVOKED } from '../conn';
import { count, F_EXAMINED, F_MAX_REPLY, F_READS, F_SLOTS } from '../front';
import { heapFree, heapAllocate } from '../heap';
import { MSG_PERMISSIONS_CHANGED, MSG_TRANSACTION_BROKEN, MSG_TRANSACTION_EXPIRED } from '../messages';
import { draftBegin, draftDrop, draftStart, outputAt, putText } from '../output';
import { orderWrites } from '../txn/own';
import { txnUsed } from '../txn/txn';
import {
  boundDigest,
  COUNTS,
  findNext,
  GOES_ON,
  IN_TRANSACTION,
  NO_SPACE,
  noteWalk,
  PAGE,
  R_WALK,
  R_WHAT,
  STOPPED,
  WALK_AT,
  WALK_AT_LENGTH,
  WALK_FOUND,
  WALK_REPLY,
  WALK_REPLY_BYTES,
  WALK_REPLY_CAPACITY,
  WALK_REVISION,
  walkBegin,
  walkDrop,
  walkKeys,
  WITH_VALUES,
} from './walks';
import { ERROR_REQUESTS_FULL } from '../../apply/errors';
import { putBytesAt, putError, putInteger, putNil } from '../../apply/outcomes';
import { KEYS, listEnd, requestKind, requestSlot } from '../../apply/requests';
import { F_CHANNEL, OWN } from '../../layout';
import { CH_LISTING } from '../../memory/fronts';
import { ownOutcome } from '../local-reply';
import { Transaction } from '../txn/structures';

/** The most keys that one slice of KEYS or COUNT examines. */
const SLICE: u32 = 1_000;
/** The most keys that a page examines. */
const PAGE_KEYS: u32 = 2_048;
const SLACK: u32 = 32;

/** Does one slice of a listing. False when it is not finished. */
export function listingTurn(request: usize): bool {
  const c = conn(requestSlot(request));
  if ((load<u32>(request, R_WHAT) & IN_TRANSACTION) != 0) {
    const txn = load<Transaction | null>(c, C_TXN);
    if (txn == null) return refuse(request, goneMessage(c));
    txnUsed(txn);
    if (!orderWrites(txn, SLICE)) {
      store<u32>(OWN, SLICE, F_EXAMINED);
      return false;
    }
  }
  const problem = load<u32>(request, R_WALK) == 0 ? walkBegin(request) : 0;
  if (problem != 0) return refuse(request, problem);
  return (load<u32>(request, R_WHAT) & PAGE) != 0 ? pageTurn(c, request) : walkTurn(request);
}

/** The error for a command of a transaction that the node has rolled back. */
export function goneMessage(c: usize): u32 {
  if ((connFlags(c) & IS_REVOKED) != 0) return MSG_PERMISSIONS_CHANGED;
  return (connFlags(c) & IS_BROKEN) != 0 ? MSG_TRANSACTION_BROKEN : MSG_TRANSACTION_EXPIRED;
}

function finish(request: usize): bool {
  walkDrop(request);
  count(OWN + F_READS);
  return true;
}

/** Answers a listing with an error. */
function refuse(request: usize, error: u32): bool {
  putError(ownOutcome(), 0, error);
  sendLocalReply(requestSlot(request), true);
  return finish(request);
}

/** Ends the walk of a connection that gets no turn for now, if it has one. */
export function walkLeave(c: usize): void {
  if ((connFlags(c) & IS_DEFERRED) == 0) return;
  const list: usize = load<u32>(c, C_DEFERRED);
  const request = list + load<u32>(c, C_DEFERRED_AT);
  if (request < listEnd(list) && requestKind(request) == KEYS) walkDrop(request);
}

/** Ends all walks that hold a revision. They begin again. */
export function leaveAll(): void {
  for (let slot: u32 = 0; load<u32>(OWN, F_CHANNEL + CH_LISTING) != 0 && slot < load<u32>(OWN, F_SLOTS); slot++) {
    walkLeave(conn(slot));
  }
}

// ---- KEYS and COUNT

/** Does one slice of KEYS or COUNT. */
function walkTurn(request: usize): bool {
  const walk: usize = load<u32>(request, R_WALK);
  const counts = (load<u32>(request, R_WHAT) & COUNTS) != 0;
  if (!counts) draftBegin();
  let outcome = walkKeys(request, walk, SLICE);
  if (!counts && !replyKeep(walk)) outcome = NO_SPACE;
  const isOver = load<u32>(walk, WALK_REPLY_BYTES) > load<u32>(OWN, F_MAX_REPLY);
  const goesOn = outcome == GOES_ON && !isOver;
  let problem = ERROR_REQUESTS_FULL;
  if (goesOn) problem = boundDigest(request, walk);
  else if (outcome != NO_SPACE) problem = noteWalk(request, walk, outcome == GOES_ON ? STOPPED : outcome);
  if (problem != 0) return refuse(request, problem);
  if (goesOn) return false;
  answerWalk(request, walk);
  return finish(request);
}

/** Moves the draft to the end of the reply. False when its buffer cannot grow. */
function replyKeep(walk: usize): bool {
  const from = draftStart();
  const bytes = <u32>(outputAt() - from);
  draftDrop();
  const used = load<u32>(walk, WALK_REPLY_BYTES);
  if (used + bytes > load<u32>(walk, WALK_REPLY_CAPACITY)) {
    const freeSpace = used == 0 ? bytes : (used + bytes) * 2;
    const reply = heapAllocate(freeSpace + SLACK);
    if (reply == 0) return false;
    if (used != 0) {
      memory.copy(reply, load<u32>(walk, WALK_REPLY), used);
      heapFree(load<u32>(walk, WALK_REPLY));
    }
    store<u32>(walk, reply, WALK_REPLY);
    store<u32>(walk, freeSpace, WALK_REPLY_CAPACITY);
  }
  memory.copy(load<u32>(walk, WALK_REPLY) + used, from, bytes);
  store<u32>(walk, used + bytes, WALK_REPLY_BYTES);
  return true;
}

/** Replies with what a walk has found. */
function answerWalk(request: usize, walk: usize): void {
  const slot = requestSlot(request);
  if ((load<u32>(request, R_WHAT) & COUNTS) != 0) {
    putInteger(ownOutcome(), 0, load<u32>(walk, WALK_FOUND));
    return sendLocalReply(slot, true);
  }
  const c = conn(slot);
  beginList(c);
  if (load<u32>(walk, WALK_REPLY) != 0) putText(load<u32>(walk, WALK_REPLY), load<u32>(walk, WALK_REPLY_BYTES));
  endList(c, load<u32>(walk, WALK_FOUND));
  countReply(c, true);
}

// ---- RANGE

/** Replies with a page. */
function pageTurn(c: usize, request: usize): bool {
  const walk: usize = load<u32>(request, R_WALK);
  beginPage(c, (load<u32>(request, R_WHAT) & WITH_VALUES) != 0, load<u64>(walk, WALK_REVISION));
  let outcome = walkKeys(request, walk, PAGE_KEYS);
  if (outcome == GOES_ON || outcome == STOPPED) outcome = findNext(request, walk);
  const problem = outcome == NO_SPACE ? ERROR_REQUESTS_FULL : noteWalk(request, walk, outcome);
  if (problem != 0) {
    dropList();
    return refuse(request, problem);
  }
  if (outcome == STOPPED) putBytesAt(ownOutcome(), 0, load<u32>(walk, WALK_AT), load<u32>(walk, WALK_AT_LENGTH));
  else putNil(ownOutcome(), 0);
  endPage();
  countReply(c, true);
  return finish(request);
}

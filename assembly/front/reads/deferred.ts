/**
 * Reads set aside. Their read index is applied, so any state that is published from now on may answer them. There are
 * two reasons to set a read aside:
 *
 * - The client does not accept replies at present (the host has paused the connection).
 * - The reply is long, or the read is a listing. Short replies to other clients go first.
 *
 * Each connection keeps its reads in a list of its own (apply/requests.ts), in order. C_DEFERRED_AT is the offset of
 * the first unanswered one. Connections that can continue are in a queue, and each gets a turn of TURN_BYTES or one
 * long reply. So for a client that does not read, the store keeps commands instead of replies, and a client that asks
 * for much delays others by one reply at most.
 *
 * Invariants: a connection with reads set aside has IS_DEFERRED, and all its later reads are set aside too. It is
 * either in the queue or paused. Only the first read of a connection in the queue can have a walk under way
 * (listing.ts).
 */
import {
  C_DEFERRED,
  C_DEFERRED_AT,
  C_TURN,
  conn,
  connAnswered,
  connClear,
  connFlags,
  connRetire,
  connSet,
  connSlot,
  IS_DEFERRED,
  IS_CLOSED,
  IS_IN_TURN,
  IS_PAUSED,
} from '../conn';
import { F_DEFERRED, F_EXAMINED, F_SLOTS, F_TURN_FIRST, F_TURN_LAST } from '../front';
import { heapFree } from '../heap';
import { ERROR_REQUESTS_FULL } from '../../apply/errors';
import { listReserve, listTook } from '../lists';
import { BEGIN, KEYS, LIST_HEADER, listEnd, requestBytes, requestKind, requestSlot } from '../../apply/requests';
import { mayHold, releaseUnused } from '../txn/holding';
import { listingTurn, walkLeave } from '../listing/listing';
import { outputBytes, sliceBegin, sliceFull } from '../output';
import { answerRead, refuseRead } from './published';
import { noticeArrivals } from '../redis/watch';
import { holdsSoon } from '../listing/walks';
import { OWN } from '../../layout';

/**
 * Results of `evalReads` and `resumeReads`: all reads are done; some are left, call again; the state half must pin
 * revisions first (table/holders.ts), then call again.
 */
export const SOME: u32 = 0;
export const ALL: u32 = 1;
export const ASK: u32 = 2;

/** The most keys that one slice looks up. */
export const LOOKUPS: u32 = 16_384;
/** What it takes to examine a key of a listing, in lookups. */
const LOOKUPS_EACH: u32 = 4;
/**
 * A slice of the reads that are set aside looks up as many keys as it takes to list 1,000 keys. The node takes in and
 * answers writes between two slices, so this is what they wait for, however many clients list keys.
 */
const LOOKUPS_ASIDE: u32 = 1_000 * LOOKUPS_EACH;
/** A connection's turn ends when its replies have this many bytes. */
export const TURN_BYTES: u32 = 64 << 10;

/** Appends a copy of a read to those that are set aside for its connection. */
export function setAside(request: usize): void {
  const c = conn(requestSlot(request));
  const bytes = requestBytes(request);
  if ((connFlags(c) & IS_DEFERRED) != 0) packDeferred(c);
  const at = listReserve(c + C_DEFERRED, bytes);
  if (at == 0) {
    failDeferred(c, ERROR_REQUESTS_FULL);
    return refuseRead(request, ERROR_REQUESTS_FULL, true);
  }
  memory.copy(at, request, bytes);
  listTook(c + C_DEFERRED, bytes);
  if ((connFlags(c) & IS_DEFERRED) != 0) return;
  connSet(c, IS_DEFERRED);
  store<u32>(c, LIST_HEADER, C_DEFERRED_AT);
  store<u32>(OWN, load<u32>(OWN, F_DEFERRED) + 1, F_DEFERRED);
  joinQueue(c);
}

/**
 * Removes answered reads from the list when they are more than half of it, so that the list does not grow while the
 * client continues to send reads.
 */
function packDeferred(c: usize): void {
  const list: usize = load<u32>(c, C_DEFERRED);
  const at = load<u32>(c, C_DEFERRED_AT);
  const left = <u32>(listEnd(list) - list) - at;
  if (at - LIST_HEADER <= left) return;
  memory.copy(list + LIST_HEADER, list + at, left);
  store<u32>(list, LIST_HEADER + left, 4);
  store<u32>(c, LIST_HEADER, C_DEFERRED_AT);
}

/** Adds the connection to the end of the queue, unless it is paused or already there. */
export function joinQueue(c: usize): void {
  if ((connFlags(c) & (IS_PAUSED | IS_IN_TURN)) != 0) return;
  const slot = connSlot(c) + 1;
  connSet(c, IS_IN_TURN);
  store<u32>(c, 0, C_TURN);
  if (load<u32>(OWN, F_TURN_FIRST) == 0) store<u32>(OWN, slot, F_TURN_FIRST);
  else store<u32>(conn(load<u32>(OWN, F_TURN_LAST) - 1), slot, C_TURN);
  store<u32>(OWN, slot, F_TURN_LAST);
}

/** Detaches the list of reads from the connection. The caller must free it. */
function detach(c: usize): usize {
  const list: usize = load<u32>(c, C_DEFERRED);
  walkLeave(c);
  store<u32>(c, 0, C_DEFERRED);
  connClear(c, IS_DEFERRED);
  store<u32>(OWN, load<u32>(OWN, F_DEFERRED) - 1, F_DEFERRED);
  return list;
}

/** Answers one slice of the reads that are set aside. */
export function resumeReads(): u32 {
  const result = resumeSome();
  if (result != ASK) releaseUnused();
  return result;
}

function resumeSome(): u32 {
  sliceBegin();
  let left = <i32>LOOKUPS_ASIDE;
  while (load<u32>(OWN, F_TURN_FIRST) != 0) {
    if (left <= 0 || sliceFull()) return SOME;
    const c = conn(load<u32>(OWN, F_TURN_FIRST) - 1);
    const flags = connFlags(c);
    const answers = (flags & (IS_CLOSED | IS_PAUSED | IS_DEFERRED)) == IS_DEFERRED;
    if (answers && needsRevision(c) && !mayHold(load<u32>(OWN, F_DEFERRED))) return ASK;
    store<u32>(OWN, load<u32>(c, C_TURN), F_TURN_FIRST);
    connClear(c, IS_IN_TURN);
    if ((flags & IS_CLOSED) != 0) connRetire(c);
    else if ((flags & IS_PAUSED) != 0) walkLeave(c);
    else if (answers) left -= takeTurn(c);
  }
  return ALL;
}

/** Whether the next read of a connection holds a revision from now on. */
function needsRevision(c: usize): bool {
  const request = load<u32>(c, C_DEFERRED) + load<u32>(c, C_DEFERRED_AT);
  const kind = requestKind(request);
  return kind == BEGIN || (kind == KEYS && holdsSoon(request));
}

/** Answers reads of one connection until its turn is over. Returns the approximate number of keys looked up. */
function takeTurn(c: usize): i32 {
  const before = outputBytes();
  // This counts for the slice and not for the turn, which must answer at least one read.
  const watched = noticeArrivals(c);
  let lookups: u32 = 0;
  while (lookups < LOOKUPS_ASIDE && outputBytes() - before < TURN_BYTES) {
    const list: usize = load<u32>(c, C_DEFERRED);
    const request = list + load<u32>(c, C_DEFERRED_AT);
    const next = request + requestBytes(request);
    lookups += 1 + (requestBytes(request) >> 4);
    if (requestKind(request) != KEYS) answerRead(request, u32.MAX_VALUE);
    else {
      store<u32>(OWN, 0, F_EXAMINED);
      const isDone = listingTurn(request);
      lookups += load<u32>(OWN, F_EXAMINED) * LOOKUPS_EACH;
      if (!isDone) break;
    }
    store<u32>(c, <u32>(next - list), C_DEFERRED_AT);
    if (next < listEnd(list)) continue;
    heapFree(<u32>detach(c));
    return <i32>(watched + lookups);
  }
  joinQueue(c);
  return <i32>(watched + lookups);
}

/** Answers all reads that are set aside for a connection with an error. */
function failDeferred(c: usize, error: u32): void {
  if ((connFlags(c) & IS_DEFERRED) == 0) return;
  const at = load<u32>(c, C_DEFERRED_AT);
  const list = detach(c);
  const end = listEnd(list);
  for (let request = list + at; request < end; request += requestBytes(request)) refuseRead(request, error, true);
  heapFree(<u32>list);
}

export function failAllDeferred(error: u32): void {
  for (let slot: u32 = 0; load<u32>(OWN, F_DEFERRED) != 0 && slot < load<u32>(OWN, F_SLOTS); slot++)
    failDeferred(conn(slot), error);
}

/** Discards the reads that are set aside for a connection whose client has disconnected. */
export function dropDeferred(c: usize): void {
  if ((connFlags(c) & IS_DEFERRED) == 0) return;
  const at = load<u32>(c, C_DEFERRED_AT);
  const list = detach(c);
  const end = listEnd(list);
  for (let request = list + at; request < end; request += requestBytes(request)) connAnswered(c);
  heapFree(<u32>list);
}

/** The number of connections with reads set aside. */
export function aside(): u32 {
  return load<u32>(OWN, F_DEFERRED);
}

/**
 * Deferred reads. They have passed their read barrier, so they can be answered from any later published state. There
 * are two reasons to defer a read:
 *
 * - The client does not accept replies at present (the host has paused the connection).
 * - The reply is long, or the read is a listing or a poll for changes. Short replies to other clients go first.
 *
 * Each connection keeps its reads in a list of its own (apply/requests.ts), in order. `deferredAt` is the offset of
 * the first unanswered one. Connections that can continue are in a queue, and each gets a quota of QUOTA_BYTES or one
 * long reply. So for a client that does not read, the store keeps commands instead of replies, and a client that
 * requests a lot of data delays other clients by one reply at most.
 *
 * Invariants: a connection with deferred reads has Flag.DEFERRED, and all its later reads are deferred too. Such a
 * connection is queued, paused, or waiting for the host to answer its first read (large.ts). Only the first read of a
 * connection in the queue can have a walk in progress (listing.ts).
 */
import { conn, connAnswered, Connection, connReplied, connRetire, connSlot, Flag } from '../conn';
import { pollSlice } from '../changes/poll';
import { front } from '../front';
import { heapFree } from '../heap';
import { Err } from '../../apply/errors';
import { listReserve, listAdvance } from '../lists';
import * as requests from '../../apply/requests';
import { mayHold, releaseUnused } from '../txn/holding';
import { listingSlice, dropWalkOf } from '../listing/listing';
import { emit, EVENT_CLOSE, outputBytes, sliceBegin, sliceFull } from '../output';
import { handOver } from './large';
import { answerRead, ANY_LENGTH, refuseRead } from './published';
import { Listing } from '../listing/structures';
import { needsPin } from '../listing/walks';

/**
 * Results of `evalReads` and `resumeReads`. READS_LEFT: call again. ALL: every read is done. ASK: call again after the
 * state half has pinned revisions (table/holders.ts).
 */
export const READS_LEFT: u32 = 0;
export const ALL: u32 = 1;
export const ASK: u32 = 2;

/** Maximum number of keys that one slice looks up. */
export const LOOKUPS: u32 = 16_384;
/** The cost of examining a key of a listing, in lookups. */
const LOOKUPS_PER_KEY: u32 = 4;
/**
 * The lookup budget of one slice of deferred reads, equivalent to listing 1,000 keys. The node accepts and answers
 * writes between two slices, so one slice bounds the delay of writes, however many clients list keys.
 */
const DEFERRED_LOOKUPS: u32 = 1_000 * LOOKUPS_PER_KEY;
/** A connection's quota: after replies of this many bytes, the next connection is served. */
export const QUOTA_BYTES: u32 = 64 << 10;

/** The approximate cost of a read, in key lookups. Finding a collection field costs several lookups. */
// @ts-ignore: decorator
@inline
export function lookupsOf(request: usize): u32 {
  return 1 + (requests.requestBytes(request) >> (requests.requestKind(request) == requests.COLLECTION ? 1 : 4));
}

/** Appends a copy of a read to the deferred reads of its connection. */
export function deferRead(request: usize): void {
  const c = conn(requests.requestSlot(request));
  const bytes = requests.requestBytes(request);
  if ((c.flags & Flag.DEFERRED) != 0) packDeferred(c);
  const at = listReserve(c.deferredHolder, bytes);
  if (at == 0 && (c.flags & Flag.CONTROL) != 0) {
    // Out of memory. An error reply would overtake the host's pending reply, so close the connection instead.
    if ((c.flags & Flag.CLOSING) == 0) emit(EVENT_CLOSE, connSlot(c), 0);
    c.flags |= Flag.CLOSING | Flag.INPUT_ENDED;
    return connAnswered(c);
  }
  if (at == 0) {
    failDeferred(c, Err.REQUESTS_FULL);
    return refuseRead(request, Err.REQUESTS_FULL, true);
  }
  memory.copy(at, request, bytes);
  listAdvance(c.deferredHolder, bytes);
  if ((c.flags & Flag.DEFERRED) != 0) return;
  c.flags |= Flag.DEFERRED;
  c.deferredAt = requests.LIST_HEADER;
  front.deferredCount++;
  joinQueue(c);
}

/**
 * Removes answered reads from the list when they are more than half of it, so that the list does not grow while the
 * client continues to send reads.
 */
function packDeferred(c: Connection): void {
  const list: usize = c.deferred;
  const at = c.deferredAt;
  const left = <u32>(requests.listEnd(list) - list) - at;
  if (at - requests.LIST_HEADER <= left) return;
  memory.copy(list + requests.LIST_HEADER, list + at, left);
  requests.asList(list).end = requests.LIST_HEADER + left;
  c.deferredAt = requests.LIST_HEADER;
}

/** Adds the connection to the end of the queue, unless it has to wait or is already there. */
export function joinQueue(c: Connection): void {
  if ((c.flags & (Flag.PAUSED | Flag.CONTROL | Flag.IN_READ_QUEUE)) != 0) return;
  const slot = connSlot(c) + 1;
  c.flags |= Flag.IN_READ_QUEUE;
  c.nextDeferred = 0;
  if (front.deferredFirst == 0) front.deferredFirst = slot;
  else conn(front.deferredLast - 1).nextDeferred = <u16>slot;
  front.deferredLast = slot;
}

/** Detaches the list of reads from the connection. The caller must free it. */
function detach(c: Connection): usize {
  const list: usize = c.deferred;
  dropWalkOf(c);
  c.deferred = 0;
  c.flags &= ~Flag.DEFERRED;
  front.deferredCount--;
  return list;
}

/** Answers one slice of the deferred reads. */
export function resumeReads(): u32 {
  const result = resumeSome();
  if (result != ASK) releaseUnused();
  return result;
}

function resumeSome(): u32 {
  sliceBegin();
  let left = <i32>DEFERRED_LOOKUPS;
  while (front.deferredFirst != 0) {
    if (left <= 0 || sliceFull()) return READS_LEFT;
    const c = conn(front.deferredFirst - 1);
    const flags = c.flags;
    const canAnswer = (flags & (Flag.CLOSED | Flag.PAUSED | Flag.DEFERRED)) == Flag.DEFERRED;
    if (canAnswer && needsRevision(c) && !mayHold(front.deferredCount)) return ASK;
    front.deferredFirst = c.nextDeferred;
    c.flags &= ~Flag.IN_READ_QUEUE;
    if ((flags & Flag.CLOSED) != 0) connRetire(c);
    else if ((flags & Flag.PAUSED) != 0) dropWalkOf(c);
    else if (canAnswer) left -= answerDeferred(c);
  }
  return ALL;
}

/** Whether the connection's next deferred read needs to pin a revision. */
function needsRevision(c: Connection): bool {
  const request = c.deferred + c.deferredAt;
  const kind = requests.requestKind(request);
  return kind == requests.BEGIN || (kind == requests.KEYS && needsPin(changetype<Listing>(request)));
}

/** Answers reads of one connection until its quota is used. Returns the approximate number of keys looked up. */
function answerDeferred(c: Connection): i32 {
  const outputBytesBefore = outputBytes();
  let lookups: u32 = 0;
  while (lookups < DEFERRED_LOOKUPS && outputBytes() - outputBytesBefore < QUOTA_BYTES) {
    const list: usize = c.deferred;
    const request = list + c.deferredAt;
    const next = request + requests.requestBytes(request);
    lookups += lookupsOf(request);
    const kind = requests.requestKind(request);
    if (kind == requests.HANDED_OVER) connReplied(c, front.maxValue, true);
    else if (kind != requests.KEYS && kind != requests.CHANGES) {
      if (!answerRead(request, ANY_LENGTH)) {
        handOver(c, request);
        return <i32>lookups;
      }
    } else {
      front.keysExamined = 0;
      const isDone = kind == requests.KEYS ? listingSlice(changetype<Listing>(request)) : pollSlice(request);
      lookups += front.keysExamined * LOOKUPS_PER_KEY;
      if (!isDone) break;
    }
    c.deferredAt = <u32>(next - list);
    if (next < requests.listEnd(list)) continue;
    heapFree(<u32>detach(c));
    return <i32>lookups;
  }
  joinQueue(c);
  return <i32>lookups;
}

/** Fails all of a connection's deferred reads, unless the host is still answering the first of them. */
function failDeferred(c: Connection, error: u32): void {
  if ((c.flags & (Flag.DEFERRED | Flag.CONTROL)) != Flag.DEFERRED) return;
  const at = c.deferredAt;
  const list = detach(c);
  const end = requests.listEnd(list);
  for (let request = list + at; request < end; request += requests.requestBytes(request)) {
    if (requests.requestKind(request) == requests.HANDED_OVER) connAnswered(c);
    else refuseRead(request, error, true);
  }
  heapFree(<u32>list);
}

export function failAllDeferred(error: u32): void {
  for (let slot: u32 = 0; front.deferredCount != 0 && slot < front.slots; slot++) failDeferred(conn(slot), error);
}

/** Discards the deferred reads for a connection whose client has disconnected. */
export function dropDeferred(c: Connection): void {
  if ((c.flags & Flag.DEFERRED) == 0) return;
  const at = c.deferredAt;
  const list = detach(c);
  const end = requests.listEnd(list);
  for (let request = list + at; request < end; request += requests.requestBytes(request)) connAnswered(c);
  heapFree(<u32>list);
}

/** The number of connections with deferred reads. */
export function deferredConnections(): u32 {
  return front.deferredCount;
}

/**
 * Read batches. New reads gather in one batch while the previous batch is in flight, waiting for its read index to be
 * applied.
 *
 * A batch is answered from the published state, in passes over 64 requests. Each pass first touches the slots and
 * records of all keys, so that the cache misses overlap, and then writes the replies. Reads with a long reply, reads of
 * a client that does not accept replies at present, and all listings are deferred (deferred.ts), so that no client
 * waits while another one lists many keys.
 */
import { TINY_REPLY } from '../reserved';
import { ALL, ASK, LOOKUPS, deferRead, lookupsOf, READS_LEFT } from './deferred';
import { conn, connAnswered, connWakeWaiting, Flag } from '../conn';
import { front } from '../front';
import { mayHold, releaseUnused } from '../txn/holding';
import { sliceBegin, sliceFull } from '../output';
import { answerRead, refuseRead } from './published';
import { putError } from '../../apply/outcomes';
import { listBytes } from '../lists';
import * as requests from '../../apply/requests';
import { asRequest } from '../../apply/requests';
import { heapFree } from '../heap';
import { hashKey } from '../../table/hash';
import { FIRST_BYTES, LOOKUP, touchRecords, touchValues } from '../../table/touch';
import { F_LOCAL_REPLY_BYTES, F_LOOKUPS, F_SCRATCH, OWN } from '../../layout';
import { localReplyBytes, localOutcome } from '../local-reply';
import { asPackedArg } from '../../apply/packed-arg';

export const GROUP: u32 = 64;
/** A read with a longer reply than this, in bytes, is deferred, so that short replies go first. */
const SHORT_REPLY: u32 = 16_384;

/** Makes the gathered reads the in-flight batch. Returns false if there are none, or a batch is already in flight. */
export function sealReads(): bool {
  const list = front.gathering;
  if (list == 0 || front.inFlight != 0) return false;
  // If the batch was full, wake the connections that are waiting for space in it.
  if (listBytes(front.gatheringHolder) >= requests.MAX_REQUESTS) connWakeWaiting();
  front.inFlight = list;
  front.inFlightAt = list + requests.LIST_HEADER;
  front.flightTime = front.gatheringTime;
  front.flightBegins = front.gatheringBegins;
  front.gathering = 0;
  front.gatheredCount = 0;
  front.gatheringTime = 0;
  front.gatheringBegins = 0;
  return true;
}

/** Whether any read in flight depends on log time. */
export function readsShowTime(): u32 {
  return front.flightTime;
}

/** Answers one slice of the reads in flight, or defers them. */
export function evalReads(isStale: u32): u32 {
  const list: usize = front.inFlight;
  if (list == 0) return ALL;
  front.readsAreStale = isStale;
  const beginCount = front.flightBegins;
  if (beginCount != 0 && !mayHold(beginCount)) return ASK;
  sliceBegin();
  const end = requests.listEnd(list);
  let lookups: u32 = 0;
  while (front.inFlightAt < <u32>end) {
    const from: usize = front.inFlightAt;
    const to = touchGroup(from, end);
    lookups += answerGroup(from, to);
    if (lookups >= LOOKUPS || sliceFull()) return READS_LEFT;
  }
  endFlight(list);
  return ALL;
}

function endFlight(list: usize): void {
  front.inFlight = 0;
  releaseUnused();
  heapFree(<u32>list);
}

/** Prefetches the data that the next requests will read. Returns the end of the group. */
function touchGroup(from: usize, end: usize): usize {
  const firstLookup = <u32>(OWN + F_LOOKUPS);
  let lookup = firstLookup;
  let request = from;
  for (let i: u32 = 0; i < GROUP && request < end; i++) {
    const kind = requests.requestKind(request);
    if (kind == requests.GET || kind == requests.TTL || kind == requests.PTTL || kind == requests.EXPIRES)
      lookup = addLookup(lookup, request + 4);
    else if (kind == requests.MGET || kind == requests.EXISTS || kind == requests.ENTRY)
      lookup = addLookups(lookup, request);
    request += requests.requestBytes(request);
  }
  touchRecords(firstLookup, lookup);
  touchValues(firstLookup, lookup, FIRST_BYTES);
  return request;
}

/** Adds prefetch lookups for up to GROUP keys of a multi-key request. Returns the address for the next lookup. */
function addLookups(lookup: u32, request: usize): u32 {
  const end = asRequest(request).data + asRequest(request).length;
  let key = asRequest(request).data;
  for (let i: u32 = 0; i < GROUP && key < end; i++) {
    lookup = addLookup(lookup, key);
    key += asPackedArg(key).size;
  }
  return lookup;
}

/** Adds a lookup for the length-prefixed key at `key`. Returns the address for the next lookup. */
function addLookup(lookup: u32, key: usize): u32 {
  store<u64>(lookup, hashKey(<u32>asPackedArg(key).start, asPackedArg(key).length));
  return lookup + LOOKUP;
}

/** Answers the requests of a group. Returns the approximate number of keys looked up. */
function answerGroup(from: usize, to: usize): u32 {
  let lookups: u32 = 0;
  for (let request = from; request < to && !sliceFull();) {
    const bytes = requests.requestBytes(request);
    lookups += lookupsOf(request);
    const c = conn(requests.requestSlot(request));
    const flags = c.flags;
    // While memory is short, divide the SHORT_REPLY limit among the connection's pending reads.
    const maxBytes = front.holdsLongReplies == 0 ? SHORT_REPLY : max(SHORT_REPLY / c.unanswered, TINY_REPLY);
    if ((flags & Flag.CLOSED) != 0) connAnswered(c);
    else if ((flags & (Flag.PAUSED | Flag.DEFERRED)) != 0 || !answerRead(request, maxBytes)) deferRead(request);
    request += bytes;
    front.inFlightAt = <u32>request;
  }
  return lookups;
}

/** Answers the remaining reads in flight with an error. */
export function failReads(error: u32): void {
  const list: usize = front.inFlight;
  if (list == 0) return;
  const end = requests.listEnd(list);
  for (let read: usize = front.inFlightAt; read < end; read += requests.requestBytes(read)) failRead(read, error);
  endFlight(list);
}

/** The head of a request that is built at F_SCRATCH. */
@unmanaged @at(F_SCRATCH)
class ScratchRequest {
  slotAndKind: u32;
  length: u32;
}

/** Answers a read with an error, after the connection's deferred reads. */
function failRead(request: usize, error: u32): void {
  const slot = requests.requestSlot(request);
  if ((conn(slot).flags & Flag.DEFERRED) == 0) return refuseRead(request, error, false);
  if (requests.requestKind(request) == requests.ANSWERED) return deferRead(request);
  putError(localOutcome(), 0, error);
  const bytes = localReplyBytes();
  const answered = changetype<ScratchRequest>(OWN);
  answered.slotAndKind = slot | (requests.ANSWERED << 16);
  answered.length = bytes;
  memory.copy(OWN + F_SCRATCH + 8, OWN + F_LOCAL_REPLY_BYTES, bytes);
  deferRead(OWN + F_SCRATCH);
}

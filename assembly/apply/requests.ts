/**
 * Requests: what clients wait for, in the order in which each connection must get its replies. A request list
 * belongs to the open entry, to a sealed entry, or to a read batch. A front makes it (front/lists.ts), and hands
 * the list of its open entry to the state half.
 *
 * ```
 * request:  0  u32  slot | kind << 16
 *           COMMAND, COUNT, BEGIN   nothing more
 *           EXEC_BARRIER            the same
 *           ANSWERED                u32 bytes, the outcome that the front has made already
 *           GET, TTL, PTTL, EXPIRES u32 bytes, the key, pad4
 *           TYPE                    the same
 *           EXISTS, MGET, WATCH     u32 bytes that follow, then for each key u32 bytes, the key, pad4
 *           ENTRY                   the same
 *           KEYS                    u32 bytes that follow, see front/listing/structures.ts
 *           CHANGES                 u32 bytes that follow, see front/changes/watcher.ts
 *           COLLECTION              u32 bytes that follow, u32 the command's row, then key and fields as for MGET
 * ```
 *
 * A COMMAND stands for one command of the entry. Every other request sits between commands and sees the state at that
 * point. BEGIN, KEYS, WATCH and COLLECTION are only in read batches. KEYS stands for all listings: also for RANGE, and
 * COUNT with a prefix.
 */
import { pad4 } from '../memory/memory';
import { Channel } from '../memory/fronts';

/** The header of a list. Its requests begin at LIST_HEADER. */
@unmanaged
export class RequestList {
  next: RequestList; // next sealed list
  end: u32; // bytes used, including this header
  capacity: u32; // buffer size in bytes
  state: u32; // UNDECIDED, GIVEN_UP or SETTLED (undecided.ts); a list of watched keys reuses it (front/redis/watch.ts)
  sequence: u64; // the entry's sequence (0: abandoned before it had one)
  forReads: u32; // error for reads, if the list is given up
  forWrites: u32; // error for writes, if the list is given up
  channel: Channel; // channel of the front that made the list (memory/fronts.ts)
}

// @ts-ignore: decorator
@inline
export function asList(at: usize): RequestList {
  return changetype<RequestList>(at);
}

export const COMMAND: u32 = 0;
export const GET: u32 = 1;
export const EXISTS: u32 = 2;
export const MGET: u32 = 3;
export const COUNT: u32 = 4;
export const ANSWERED: u32 = 5;
export const BEGIN: u32 = 6;
export const KEYS: u32 = 7;
export const TTL: u32 = 8;
export const PTTL: u32 = 9;
export const WATCH: u32 = 10;
export const EXPIRES: u32 = 11;
export const ENTRY: u32 = 12;
export const CHANGES: u32 = 13;
export const TYPE: u32 = 14;
/** Marks a GET, MGET or COLLECTION request that was handed to the host (front/reads/large.ts). */
export const HANDED_OVER: u32 = 15;
export const COLLECTION: u32 = 16;
/** An empty read that makes an EXEC wait for a read barrier (front/redis/watch.ts). Only in read batches. */
export const EXEC_BARRIER: u32 = 17;
/** Offset of the key length in a COLLECTION request. */
export const COLLECTION_KEY: u32 = 12;

/** Limit in bytes for the requests of one read batch or of one entry. */
export const MAX_REQUESTS: u32 = 4 << 20;
export const LIST_HEADER: u32 = 40;

export function listEnd(list: usize): usize {
  return list + asList(list).end;
}

/** A view of a request, as drawn above. */
@unmanaged
export class Request {
  slotAndKind: u32;
  length: u32; // size of `data` in bytes; kinds without data lack this field

  get data(): usize {
    return changetype<usize>(this) + 8;
  }
}

// @ts-ignore: decorator
@inline
export function asRequest(at: usize): Request {
  return changetype<Request>(at);
}

export function requestKind(request: usize): u32 {
  return asRequest(request).slotAndKind >> 16;
}

export function requestSlot(request: usize): u32 {
  return asRequest(request).slotAndKind & 0xffff;
}

/**
 * Whether the outcome of a read depends on log time: it shows the remaining TTL or a deadline, or it fixes the
 * log time of a transaction. ENTRY and RANGE also show TTLs, but use the last entry's time instead: clients poll locks
 * with them, and polling must not create log entries.
 */
export function showsTime(kind: u32): bool {
  return kind == TTL || kind == PTTL || kind == EXPIRES || kind == BEGIN;
}

export function requestBytes(request: usize): u32 {
  switch (requestKind(request)) {
    case COMMAND:
    case COUNT:
    case BEGIN:
    case EXEC_BARRIER:
      return 4;
    default:
      return 8 + pad4(asRequest(request).length);
  }
}

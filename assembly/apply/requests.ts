/**
 * Requests: what clients wait for, in the order in which each connection must get its replies. A list of requests
 * belongs to the open entry, to a sealed entry, or to a batch of reads. A front makes it (front/lists.ts), and hands
 * the list of its open entry to the state half.
 *
 * ```
 * list:
 *  0  u32  next sealed list
 *  4  u32  bytes used, including this header
 *  8  u32  capacity of the buffer, bytes
 * 12  u32  state, see undecided.ts; in a list of watched keys, see front/redis/watch.ts
 * 16  u64  sequence of the entry (0: given up before it had one)
 * 24  u32  error for reads, if the list is given up
 * 28  u32  error for writes, if the list is given up
 * 32  u32  channel of the front that made it (memory/fronts.ts)
 * 40  requests
 *
 * request:  0  u32  slot | kind << 16
 *           COMMAND, COUNT, BEGIN   nothing more
 *           ANSWERED                u32 bytes, the outcome that the front has made already
 *           GET, TTL, PTTL, EXPIRES u32 bytes, the key, pad4
 *           EXISTS, MGET, WATCH     u32 bytes that follow, then for each key u32 bytes, the key, pad4
 *           KEYS                    u32 bytes that follow, see front/listing/walks.ts
 * ```
 *
 * A COMMAND stands for one command of the entry. All other requests have their place between the commands: their
 * outcome is that of this place. BEGIN, KEYS and WATCH are only in batches of reads. KEYS stands for all listings: also
 * for RANGE, and COUNT with a prefix.
 */
import { pad4 } from '../memory/memory';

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

/** Limit in bytes for the requests of one batch of reads or of one entry. */
export const MAX_REQUESTS: u32 = 4 << 20;
export const LIST_HEADER: u32 = 40;
export const L_NEXT: usize = 0;
export const L_END: usize = 4;
export const L_CAPACITY: usize = 8;
export const L_STATE: usize = 12;
export const L_SEQUENCE: usize = 16;
export const L_FOR_READS: usize = 24;
export const L_FOR_WRITES: usize = 28;
export const L_CHANNEL: usize = 32;

export function listEnd(list: usize): usize {
  return list + load<u32>(list, L_END);
}

export function requestKind(request: usize): u32 {
  return load<u32>(request) >> 16;
}

export function requestSlot(request: usize): u32 {
  return load<u32>(request) & 0xffff;
}

/**
 * Whether the outcome of a read depends on log time: it shows the remaining time to live or a deadline, or it fixes the
 * log time of a transaction.
 */
export function showsTime(kind: u32): bool {
  return kind == TTL || kind == PTTL || kind == EXPIRES || kind == BEGIN;
}

export function requestBytes(request: usize): u32 {
  switch (requestKind(request)) {
    case COMMAND:
    case COUNT:
    case BEGIN:
      return 4;
    default:
      return 8 + pad4(load<u32>(request, 4));
  }
}

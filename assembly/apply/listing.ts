/** The request of a listing, and the state of its walk (front/listing/walks.ts). */
import { pad4 } from '../memory/memory';
import { isBefore } from '../order/word';

/** The bits of `Listing.flags`. KEYS has none of these. */
export const COUNTS: u32 = 1;
export const PAGE: u32 = 2;
export const REVERSE: u32 = 4;
export const WITH_VALUES: u32 = 8;
/** The listing was requested inside a transaction. */
export const IN_TRANSACTION: u32 = 16;
/** Each value is followed by its revision and its TTL. WITH_VALUES is set too. */
export const WITH_REVISIONS: u32 = 32;
/** The request needs no read index. */
export const MAY_BE_STALE: u32 = 64;
/** Each key is followed by its logical size. Not allowed with WITH_VALUES or in a transaction. */
export const WITH_SIZES: u32 = 128;

/** A page of RANGE results ends once it has examined this many keys, or reaches this many bytes. */
export const PAGE_KEYS: u32 = 2_048;
export const PAGE_BYTES: u32 = 1 << 20;

export const NO_DATABASES = u32.MAX_VALUE;

/** The request of a listing (requests.ts). `prefix`, `from` and `to` follow it, each with pad4. */
@unmanaged
export class Listing {
  slot: u16;
  kind: u16;
  /** Bytes that follow this field. */
  bytes: u32;
  /** Maximum number of keys to list. */
  limit: u32;
  /** The options of the listing: the flags above. */
  flags: u32;
  /** The walk's state; null until the listing has begun. */
  walk: Walk | null;
  fromLength: u32;
  /** Length of the exclusive upper bound `to`. 0 means the end of the database. */
  toLength: u32;
  /** Length of the argument of FOLLOW; 0 without that option. */
  prefixLength: u32;
  /** The connection's database, or NO_DATABASES; set when the listing begins. */
  database: u32;

  get prefix(): usize {
    return changetype<usize>(this) + offsetof<Listing>();
  }
  get from(): usize {
    return this.prefix + pad4(this.prefixLength);
  }
  get to(): usize {
    return this.from + pad4(this.fromLength);
  }
}


@unmanaged
export class Walk {
  /** The revision that the walk reads, and that revision's log time. */
  revision: u64;
  time: u64;
  /** Number of keys found. */
  found: u32;
  /** Address of a copy of the last key visited; 0 if there is none. */
  at: u32;
  atLength: u32;
  /** Buffer with the reply so far; 0: none. */
  reply: u32;
  replyBytes: u32;
  replyCapacity: u32;
  /** The digest of the committed keys (order/digest.ts): seed (0: no digest), sum of their hashes, their number. */
  seed: u64;
  sum: u64;
  digestedKeys: u32;
}

/** Whether a key is still inside the range, checking only the bound that the walk is moving towards. */
export function isWithinRange(request: Listing, key: u32, length: u32): bool {
  if ((request.flags & REVERSE) != 0) {
    return !isBefore(key, length, <u32>request.from, request.fromLength);
  }
  const end = request.toLength;
  return end == 0 || isBefore(key, length, <u32>request.to, end);
}

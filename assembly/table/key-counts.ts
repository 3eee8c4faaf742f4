/**
 * Hits, misses and expired keys, which the host reads in place (src/core/store/command-stats.ts). They are not
 * replicated.
 */
import { KEY_COUNTS_STATE } from '../layout';


@unmanaged
export class KeyCounts {
  lookups: u64;
  hits: u64;
  expired: u64;
}
export const keyCounts = changetype<KeyCounts>(KEY_COUNTS_STATE);

/** Adds to the lookup and hit counts. Call it only when the read is answered, because deferred reads are retried. */
// @ts-ignore: decorator
@inline
export function countLookups(keys: u32, hitCount: u32): void {
  keyCounts.lookups += <u64>keys;
  keyCounts.hits += <u64>hitCount;
}

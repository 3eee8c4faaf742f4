/**
 * Hits, misses and expired keys, which the host reads in place (src/store/command-stats.ts). They are not replicated.
 */
import { KEY_COUNTS_STATE } from '../layout';

@unmanaged
export class KeyCounts {
  lookups: u64;
  hits: u64;
  expired: u64;
}
export const keyCounts = changetype<KeyCounts>(KEY_COUNTS_STATE);

/** Counts the keys of a read. A read may be deferred and tried again, so only its answer counts. */
// @ts-ignore: decorator
@inline
export function countLookups(keys: u32, found: u32): void {
  keyCounts.lookups += <u64>keys;
  keyCounts.hits += <u64>found;
}

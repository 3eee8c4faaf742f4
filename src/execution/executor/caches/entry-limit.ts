/**
 * Limits the size of log entries when the caches have little memory. The leader can evict only between entries, so all
 * commands of one entry must fit into the free or evictable space.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { MIB } from '../../../shared/base/sizes.js';
import type { Caches } from './caches.js';
import { EvictableScan } from './evictable.js';

interface Dependencies {
  readonly caches: Caches;
  readonly replica: ReplicaApi;
}

/** Upper bound for the memory that a command uses, as a multiple of its encoded size. */
const maxExpansion = 4;
/** With this many free or evictable bytes, log entries of the default size fit. */
const ampleBytes = maxExpansion * MIB;
const minEntryBytes = 8 * 1024;
const checkIntervalMs = 250;
/** The number of keys scanned per check. It is small, because every node runs these checks. */
const maxScannedKeys = 1_024;

export class EntryLimit {
  readonly #executor: Dependencies;
  #checkedAt = Number.NEGATIVE_INFINITY;
  #checkedIndex = 0;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  /** To be called at the end of each loop iteration, and every second. */
  tick(): void {
    const { caches, replica } = this.#executor;
    const { store } = replica;
    if ((caches.list.length === 0 && this.#checkedIndex === 0) || store.loading) return;
    if (this.#checkedIndex === store.applied || replica.now() - this.#checkedAt < checkIntervalMs) return;
    [this.#checkedAt, this.#checkedIndex] = [replica.now(), caches.list.length === 0 ? 0 : store.applied];
    store.limitEntries?.(Math.max(this.#availableBytes() / maxExpansion, minEntryBytes));
  }

  /**
   * A lower bound for the free or evictable bytes under the logical and resident limits. Counting stops at
   * `ampleBytes`.
   */
  #availableBytes(): number {
    const { caches, replica } = this.#executor;
    const { logicalBytes, limitBytes, residentBytes, residentLimitBytes } = replica.store.stats();
    if (caches.list.length === 0 || limitBytes === 0) return ampleBytes;
    const freeBytes = Math.max(limitBytes - logicalBytes, 0);
    const freeResidentBytes = Math.max((residentLimitBytes || Number.POSITIVE_INFINITY) - residentBytes, 0);
    const scan = new EvictableScan(replica.store, caches.ranges, maxScannedKeys);
    scan.hasAtLeast(ampleBytes - freeBytes, ampleBytes - freeResidentBytes);
    return Math.min(freeBytes + scan.bytes, freeResidentBytes + scan.residentBytes);
  }
}

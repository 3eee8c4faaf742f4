/**
 * Checks whether eviction could bring memory use below the warning level, since memory filled by caches is healthy.
 * Each node scans one step per second, and assumes that eviction helps until a scan completes.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { nearShare } from '../../../shared/protocol/shortage.js';
import type { Caches } from './caches.js';
import { EvictableScan } from './evictable.js';

interface Dependencies {
  readonly caches: Caches;
  readonly replica: ReplicaApi;
}

/** The bytes by which usage exceeds the memory warning threshold. */
const bytesOverWarningLevel = (bytes: number, limit: number): number => (limit === 0 ? 0 : bytes - nearShare * limit);

export class EvictionHeadroom {
  readonly #executor: Dependencies;
  #scan: EvictableScan | undefined;
  /** The applied index at which the last scan began. */
  #scannedIndex = 0;
  #hasTooFewEvictableBytes = false;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  get evictingHelps(): boolean {
    return this.#executor.caches.list.length > 0 && !this.#hasTooFewEvictableBytes;
  }

  tick(): void {
    const { caches, replica } = this.#executor;
    const { store } = replica;
    if (caches.list.length === 0 || store.loading || (!this.#scan && this.#scannedIndex === store.applied)) return;
    if (!this.#scan?.resume())
      [this.#scan, this.#scannedIndex] = [new EvictableScan(store, caches.ranges), store.applied];
    const { logicalBytes, limitBytes, residentBytes, residentLimitBytes } = store.stats();
    const hasEnoughEvictable = this.#scan.hasAtLeast(
      bytesOverWarningLevel(logicalBytes, limitBytes),
      bytesOverWarningLevel(residentBytes, residentLimitBytes),
    );
    if (hasEnoughEvictable !== undefined)
      [this.#hasTooFewEvictableBytes, this.#scan] = [!hasEnoughEvictable, undefined];
  }
}

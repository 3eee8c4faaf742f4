/**
 * Checks whether eviction could bring memory use below the warning level, since memory filled by caches and by the
 * windows of history is healthy.
 * Each node scans one step per second, and assumes that eviction helps until a scan completes.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { quarterOf } from '../../../core/store/reserve.js';
import type { StoreStats } from '../../../core/store/store.js';
import { nearShare } from '../../../shared/protocol/shortage.js';
import { forgetCost } from '../../budget/deferred-cost.js';
import { HistoryReader } from '../../commands/history/reader.js';
import type { Limits } from '../../commands/limits.js';
import type { Caches } from './caches.js';
import { EvictableScan } from './evictable.js';

interface Dependencies {
  readonly caches: Caches;
  readonly limits: Limits;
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

  /** The store's sizes without what the windows can give back. Unlike the leader's `spareBytes`, any node knows it. */
  get firmSizes(): StoreStats {
    const { limits, replica } = this.#executor;
    const { store } = replica;
    const stats = store.stats();
    if (store.loading || !limits.hasRetention) return stats;
    // A window without changes has only marks and leases, which stay. So does a part of the reserve, for watches.
    const windows = limits.history.filter((one) => {
      const [oldest] = one.isKept ? [] : new HistoryReader(store, one).changes(0, 1);
      return oldest !== undefined;
    });
    forgetCost();
    const spareBytes = windows.reduce((sum, { id }) => sum + store.historyBytes(id), -quarterOf(stats.limitBytes));
    if (spareBytes <= 0) return stats;
    const logicalBytes = stats.logicalBytes - spareBytes;
    // The resident part of a history is not counted, so it is taken to be that of all data.
    return { ...stats, logicalBytes, residentBytes: (stats.residentBytes * logicalBytes) / stats.logicalBytes };
  }

  tick(): void {
    const { caches, replica } = this.#executor;
    const { store } = replica;
    if (caches.list.length === 0 || store.loading || (!this.#scan && this.#scannedIndex === store.applied)) return;
    if (!this.#scan?.resume())
      [this.#scan, this.#scannedIndex] = [new EvictableScan(store, caches.ranges), store.applied];
    const { logicalBytes, limitBytes, residentBytes, residentLimitBytes } = this.firmSizes;
    const hasEnoughEvictable = this.#scan.hasAtLeast(
      bytesOverWarningLevel(logicalBytes, limitBytes),
      bytesOverWarningLevel(residentBytes, residentLimitBytes),
    );
    if (hasEnoughEvictable !== undefined)
      [this.#hasTooFewEvictableBytes, this.#scan] = [!hasEnoughEvictable, undefined];
  }
}

/**
 * A cache that fills the memory is healthy. So each node keeps scanning, a step each second, whether evicting could
 * bring the data below the level at which it warns. Until a scan has ended, it assumes so.
 */

import { nearShare } from '../../protocol/shortage.js';
import type { ReplicaApi } from '../../replica/api.js';
import type { Caches } from './caches.js';
import { EvictableScan } from './evictable.js';

interface Dependencies {
  readonly caches: Caches;
  readonly replica: ReplicaApi;
}

/** The bytes above the level of the warning. */
const surplus = (bytes: number, limit: number): number => (limit === 0 ? 0 : bytes - nearShare * limit);

export class EvictionHeadroom {
  readonly #executor: Dependencies;
  #scan: EvictableScan | undefined;
  /** The applied index at which the last scan began. */
  #scannedAt = 0;
  #isTooSmall = false;

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  get evictingHelps(): boolean {
    return this.#executor.caches.list.length > 0 && !this.#isTooSmall;
  }

  tick(): void {
    const { caches, replica } = this.#executor;
    const { store } = replica;
    if (caches.list.length === 0 || store.loading || (!this.#scan && this.#scannedAt === store.applied)) return;
    if (!this.#scan?.resume()) [this.#scan, this.#scannedAt] = [new EvictableScan(store, caches.ranges), store.applied];
    const { logicalBytes, limitBytes, residentBytes, residentLimitBytes } = store.stats();
    const isEnough = this.#scan.hasAtLeast(
      surplus(logicalBytes, limitBytes),
      surplus(residentBytes, residentLimitBytes),
    );
    if (isEnough !== undefined) [this.#isTooSmall, this.#scan] = [!isEnough, undefined];
  }
}

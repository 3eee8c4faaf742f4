/**
 * Fills a new store with the snapshot of a data directory, which it reads only once.
 *
 * Recovery has to verify every block of the newest snapshot before it changes anything, and the load reads the same
 * blocks. So the load comes first (`LogOptions.preload`), and counts as that verification. If recovery then settles on
 * another snapshot, or on none, the store is loaded again, in the same memory.
 *
 * Invariant: after `finish` the store holds the snapshot that the log continues, and no record of any other.
 */

import { assert } from '../../../shared/base/assert.js';
import { equalBytes } from '../../../shared/base/bytes.js';
import type { Timers } from '../../../shared/env/env.js';
import type { Log } from '../../log/log.js';
import type { SnapshotInfo, SnapshotReader } from '../../log/types.js';
import type { SnapshotState } from '../../store/snapshot.js';
import type { Store } from '../../store/store.js';
import type { LoadProgress } from './progress.js';
import { Restore } from './restore.js';

export class FirstLoad {
  readonly store: Store;
  readonly #timers: Timers;
  readonly #progress: LoadProgress;
  /** The empty store's state, saved before the first load so that the store can be reset. */
  #emptyState: SnapshotState | undefined;
  #loadedSnapshot: SnapshotInfo | undefined;

  constructor(store: Store, timers: Timers, progress: LoadProgress) {
    this.store = store;
    this.#timers = timers;
    this.#progress = progress;
  }

  /**
   * Loads a snapshot and closes its reader. Rejects with LogError or NodeError; the latter leaves the store unusable.
   */
  async load(reader: SnapshotReader): Promise<void> {
    if (!this.#emptyState) {
      this.#emptyState = this.store.snapshotBegin();
      this.store.snapshotEnd();
    }
    const restore = new Restore(this.store, reader);
    try {
      while (!restore.step()) {
        this.#progress.report('snapshot', restore.share);
        await new Promise<void>((resolve) => this.#timers.defer(resolve));
      }
    } finally {
      restore.close();
    }
    this.#loadedSnapshot = reader.info;
  }

  async finish(log: Pick<Log, 'snapshot' | 'openSnapshot'>): Promise<void> {
    if (log.snapshot) {
      if (!this.#loadedSnapshot || !equalBytes(this.#loadedSnapshot.meta, log.snapshot.meta))
        await this.load(log.openSnapshot()!);
    } else if (this.#emptyState) {
      this.store.loadBegin();
      const outcome = this.store.loadEnd(this.#emptyState);
      assert(outcome === 'ok', 'snapshots: the store cannot be emptied');
    }
  }
}

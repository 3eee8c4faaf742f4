/**
 * The store's state for a backup, read from memory at the pace of a client, when the disk has no space for a snapshot.
 *
 * It occupies the store's only snapshot slot and retains old versions, so the node closes it when it needs that slot or
 * the memory.
 */

import { NodeError } from '../../config/options.js';
import type { SnapshotState } from '../../store/snapshot.js';
import type { Applier } from '../applier.js';
import type { ReplicaCore } from '../host.js';

export interface PinnedStateDependencies extends Pick<ReplicaCore, 'store' | 'now'> {
  readonly applier: Pick<Applier, 'onMemoryFreed'>;
}

/** A backup whose client has read nothing for this long is closed if the snapshot slot is needed elsewhere. */
const stalledMs = 30_000;

export class PinnedState {
  readonly state: SnapshotState;
  readonly #replica: PinnedStateDependencies;
  #readAt: number;
  #whyClosed: string | undefined;

  /** Pins the current state. The store must not be partway through applying an entry. */
  constructor(replica: PinnedStateDependencies) {
    this.#replica = replica;
    this.state = replica.store.snapshotBegin();
    this.#readAt = replica.now();
  }

  get isOpen(): boolean {
    return this.#whyClosed === undefined;
  }

  /** Returns the next chunk, or undefined at the end. Throws NodeError after `close`. */
  next(maxBytes: number): Uint8Array | undefined {
    if (this.#whyClosed !== undefined) throw new NodeError(this.#whyClosed);
    this.#readAt = this.#replica.now();
    return this.#replica.store.snapshotNext(maxBytes);
  }

  closeIfStalled(): void {
    if (this.#replica.now() - this.#readAt >= stalledMs)
      this.close(`its disk is full, and this program read nothing for ${stalledMs / 1_000} s`);
  }

  close(why = 'it stops, or replaces its state'): void {
    if (!this.isOpen) return;
    this.#whyClosed = why;
    this.#replica.store.snapshotEnd();
    this.#replica.applier.onMemoryFreed();
  }
}

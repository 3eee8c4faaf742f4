/**
 * Brings committed entries into the store. Every node does that, in the order of the log, each entry once.
 *
 * The store takes in several entries at once (`stage`), and carries them out in slices, so that other events run in
 * between. It may have no memory for the next entry. If a snapshot under way keeps old versions, the node waits for the
 * end of that snapshot; otherwise it cannot go on, and stops.
 */

import { assert, InvariantError } from '../assert/assert.js';
import type { Timer } from '../env/env.js';
import { outOfMemory } from './health/memory.js';
import type { Replica } from './replica.js';

/** Maximum bytes of committed entries that the store gets at once. */
const stageBytes = 4 * 1024 ** 2;

/** How soon an entry that waits for a snapshot looks for memory again. */
const retryMs = 2;

export class Applier {
  readonly #replica: Replica;
  /** Index of the last entry that the store received. */
  staged: number;
  /** The store has not finished the entries that it received. */
  isBusy = false;
  /** The store has no memory for the next entry until a snapshot no longer needs old versions. */
  #waitsForMemory = false;
  #retry: Timer | undefined;
  /** The entries that the store is applying. */
  readonly #records: Uint8Array[] = [];

  constructor(replica: Replica) {
    this.#replica = replica;
    this.staged = replica.store.applied;
  }

  /** Applies entries up to `commit`. Returns true if work is left, and other events should run first. */
  apply(commit: number): boolean {
    while (!this.#waitsForMemory && (this.isBusy || this.staged < commit)) {
      if (!this.isBusy) this.#stage(commit);
      const state = this.#replica.store.apply();
      if (state === 'no-memory') this.#waitForMemory();
      else this.isBusy = state === 'more';
      if (!this.isBusy) this.#applied();
      else if (!this.#waitsForMemory) return !this.#awaitsSnapshot();
    }
    return false;
  }

  /** The snapshot needs the disk to go on, so the loop does not spin meanwhile. */
  #awaitsSnapshot(): boolean {
    const { store, env, wake } = this.#replica;
    if (!store.takeSnapshotWait?.()) return false;
    this.#retry?.cancel();
    this.#retry = env.timers.after(retryMs, wake);
    return true;
  }

  #stage(commit: number): void {
    const { store, log, versions, snapshots, users } = this.#replica;
    assert(store.applied === this.staged, 'applier: the store has applied other entries than it received');
    assert(this.#records.length === 0, 'applier: applied entries were not reported');
    const entries = log.entries(this.staged + 1, commit, stageBytes);
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      if (entry.index !== this.staged + 1)
        throw new InvariantError(`entry ${entry.index} came where ${this.staged + 1} was due`);
      if (!versions.admits(entry)) {
        if (!this.isBusy) versions.refuse(entry);
        return;
      }
      if (!store.stage(entry.bytes)) break;
      this.staged = entry.index;
      this.#records.push(entry.bytes);
      snapshots.stages(entry.bytes.length);
      this.isBusy = true;
      // Replies to later entries depend on the users, which the node reads only between groups of entries.
      if (users.staged(entry)) break;
    }
    if (!this.isBusy) throw new Error(`the store has no space for entry ${this.staged + 1}`);
    assert(this.staged <= (this.#replica.raft?.commit ?? 0), 'applier: the store received an uncommitted entry');
  }

  #applied(): void {
    const { options, store, versions, selfCheck, snapshots, capacity, users, application } = this.#replica;
    assert(store.applied === this.staged, 'applier: the store is done, but not with the last entry that it received');
    options.observer?.applied(store);
    versions.applied();
    users.applied();
    application.applied(this.#records);
    this.#records.length = 0;
    if (selfCheck.passed(store.applied)) selfCheck.own(store.stats().checkpoint);
    if (snapshots.applied()) capacity.look(this.#replica.now());
  }

  #waitForMemory(): void {
    const { snapshots, store } = this.#replica;
    this.#waitsForMemory = snapshots.pinned;
    if (!this.#waitsForMemory) throw outOfMemory(`entry ${store.applied + 1}`);
  }

  /** No snapshot keeps old versions any more. The node's loop frees them. */
  memoryIsFree(): void {
    this.#waitsForMemory = false;
    this.#replica.wake();
  }

  /** The store has loaded a snapshot. The entries after `index` come next. */
  loaded(index: number): void {
    const { options, store, versions, selfCheck, users, application } = this.#replica;
    assert(!this.isBusy, 'applier: a snapshot was loaded while entries were being applied');
    assert(store.applied === index, 'applier: the loaded state is not that of its snapshot');
    this.staged = index;
    versions.refresh();
    users.refresh();
    application.loaded();
    selfCheck.reset(store.stats().checkpoint.index);
    options.observer?.applied(store);
  }
}

/**
 * Applies committed entries to the store. Every node does that, in the order of the log, each entry once.
 *
 * The store takes in several entries at once (`stage`), and applies them in slices, so that other events run in
 * between. It may have no memory for the next entry. If a snapshot in progress keeps old versions, the node waits for
 * the end of that snapshot; otherwise it cannot go on, and stops.
 *
 * Invariant: the store gets no entry of a chain (src/core/store/rounds.ts) before the outcome of the chain is
 * committed. A whole chain counts as one entry: the node is busy until its end, so no snapshot begins inside it.
 */

import { assert, InvariantError } from '../../shared/base/assert.js';
import type { Timer } from '../../shared/env/env.js';
import type { Entry } from '../raft/types.js';
import { chainStatus, isConfig, piecesAfter, recordToApply } from '../store/rounds.js';
import type { Application } from './application.js';
import type { Capacity } from './health/capacity.js';
import { outOfMemory } from './health/memory.js';
import type { SelfCheck } from './health/self-check.js';
import type { ReplicaCore } from './host.js';
import type { Versions } from './membership/versions.js';
import type { Users } from './users/users.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'env' | 'wake' | 'log' | 'raft' | 'options' | 'now'> {
  readonly application: Pick<Application, 'applied' | 'loaded'>;
  readonly capacity: Pick<Capacity, 'tick'>;
  readonly selfCheck: Pick<SelfCheck, 'hasNewCheckpoint' | 'own' | 'reset'>;
  readonly snapshots: {
    releaseBackupMemory(): void;
    onStaged(bytes: number): void;
    applied(): boolean;
    readonly pinned: boolean;
  };
  readonly users: Pick<Users, 'onStaged' | 'applied' | 'refresh'>;
  readonly versions: Pick<Versions, 'admits' | 'refuse' | 'applied' | 'refresh'>;
}

/** The maximum bytes of committed entries that are staged in the store at once. */
const maxStagedBytes = 4 * 1024 ** 2;

/** The retry interval for an entry that is waiting for a snapshot to release memory. */
const retryMs = 2;

/** A chain that takes longer than this may wait for a disk that hangs. */
const maxChainMs = 60_000;

export class Applier {
  readonly #replica: Dependencies;
  /** Index of the last entry that the store received. */
  stagedIndex: number;
  /** True until the store has applied all staged entries. */
  #isApplying = false;
  /** The index of the last entry of the most recent committed chain that the store has started to apply. */
  #chainEndIndex = 0;
  /**
   * The next entry, if it begins a chain (a multi-entry commit) whose outcome is undecided; and the commit index when
   * that was last seen.
   */
  #openChain: Entry | undefined;
  #openChainCommitIndex = 0;
  /** True while the store lacks memory for the next entry, and waits for a snapshot to release old record versions. */
  #waitsForMemory = false;
  #retryTimer: Timer | undefined;
  readonly #records: Uint8Array[] = [];
  /** When the store began and finished to apply the last chain. */
  #lastChain: { readonly beganAt: number; endedAt?: number } | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
    this.stagedIndex = replica.store.applied;
  }

  /** The entries that the store is applying. The first of them may already be visible to reads. */
  get records(): readonly Uint8Array[] {
    return this.#records;
  }

  /** True while the store is partway through applying the staged entries or a chain. */
  get isBusy(): boolean {
    return this.#isApplying || this.stagedIndex < this.#chainEndIndex;
  }

  /**
   * Whether the visible state is recent enough for a read index. If the index is inside an unfinished chain, the state
   * before the chain suffices, because no node can have applied the chain yet.
   */
  canServeRead(index: number): boolean {
    return index <= this.#openChainCommitIndex || index <= this.#replica.store.applied;
  }

  /** No entry can be applied before the rest of a chain is committed. */
  get awaitsChain(): boolean {
    return this.#openChain !== undefined;
  }

  /**
   * The latest start of a request that has waited for `ms`. The time of applying a chain does not count: a million
   * deletions take seconds, but then the requests behind them succeed.
   */
  startOfWait(now: number, ms: number): number {
    const { beganAt = now, endedAt = now } = this.#lastChain ?? {};
    return now - ms - (now - endedAt < ms ? Math.min(endedAt - beganAt, maxChainMs) : 0);
  }

  /** Applies entries up to `commit`. Returns true if work is left, and other events should run first. */
  apply(commit: number): boolean {
    const { store } = this.#replica;
    while (!this.#waitsForMemory && (this.#isApplying || this.#stageNext(commit))) {
      const state = store.apply();
      if (state === 'no-memory') this.#waitForMemory();
      else this.#isApplying = state === 'more';
      if (!this.isBusy) this.#onApplied();
      else if (!this.#waitsForMemory && !store.hasPartialChain) return !this.#awaitsSnapshot();
    }
    return false;
  }

  /** Whether the store is waiting for a snapshot. If so, retries on a timer instead of spinning during its disk I/O. */
  #awaitsSnapshot(): boolean {
    const { store, env, wake } = this.#replica;
    if (!store.takeSnapshotWait?.()) return false;
    this.#replica.snapshots.releaseBackupMemory();
    this.#retryTimer?.cancel();
    this.#retryTimer = env.timers.after(retryMs, wake);
    return true;
  }

  /** Stages the next committed entries. Returns false if there are none. */
  #stageNext(commit: number): boolean {
    const { log } = this.#replica;
    if (this.stagedIndex >= this.#chainEndIndex) {
      if (this.stagedIndex < commit && !this.#isChainStillOpen(commit)) this.#stage(commit);
    } else if (this.stagedIndex + 1 >= log.firstIndex()) this.#stagePieces();
    // A snapshot has replaced the log, and will replace the state.
    else this.#chainEndIndex = this.#records.length = 0;
    return this.#isApplying;
  }

  #isChainStillOpen(commit: number): boolean {
    if (this.#openChain && chainStatus(this.#openChain, this.#replica.log, commit) !== 'open')
      this.#openChain = undefined;
    if (this.#openChain) this.#openChainCommitIndex = commit;
    return this.#openChain !== undefined;
  }

  #stage(commit: number): void {
    const { store, log, versions, users } = this.#replica;
    assert(store.applied === this.stagedIndex, 'applier: the store has applied other entries than it received');
    assert(this.#records.length === 0, 'applier: applied entries were not reported');
    const entries = log.entries(this.stagedIndex + 1, commit, maxStagedBytes);
    for (let i = 0; i < entries.length; i++) {
      const entry = entries[i]!;
      if (piecesAfter(entry.bytes) > 0) {
        // Stop staging here, so that the entries before a chain become visible before the chain starts.
        if (i === 0) this.#beginChain(entry, commit);
        return;
      }
      if (!versions.admits(entry)) {
        if (i === 0) versions.refuse(entry);
        return;
      }
      // Stop staging after a change to users or settings, which the node reloads only once all staged entries are
      // applied.
      if (!this.#stageEntry(entry.index, entry.bytes) || users.onStaged(entry) || isConfig(entry.bytes)) return;
    }
  }

  #beginChain(entry: Entry, commit: number): void {
    this.#openChain = entry;
    if (this.#isChainStillOpen(commit)) return;
    const record = recordToApply(entry, this.#replica.log, commit);
    this.#chainEndIndex = entry.index + piecesAfter(record);
    this.#lastChain = { beganAt: this.#replica.now() };
    this.#stageEntry(entry.index, record);
  }

  #stagePieces(): void {
    for (const { index, bytes } of this.#replica.log.entries(this.stagedIndex + 1, this.#chainEndIndex, maxStagedBytes))
      if (!this.#stageEntry(index, bytes)) return;
  }

  /** Stages one entry. Returns false if the store must apply the earlier ones first. */
  #stageEntry(index: number, record: Uint8Array): boolean {
    const { store, snapshots, raft } = this.#replica;
    if (index !== this.stagedIndex + 1)
      throw new InvariantError(`entry ${index} came where ${this.stagedIndex + 1} was due`);
    assert(index <= (raft?.commit ?? 0), 'applier: the store receives an uncommitted entry');
    if (!store.stage(record)) {
      if (!this.#isApplying) throw new Error(`the store has no space for entry ${index}`);
      return false;
    }
    this.stagedIndex = index;
    this.#records.push(record);
    snapshots.onStaged(record.length);
    this.#isApplying = true;
    return true;
  }

  #onApplied(): void {
    const { options, store, versions, selfCheck, snapshots, capacity, users, application } = this.#replica;
    assert(
      store.applied === this.stagedIndex,
      'applier: the store is done, but not with the last entry that it received',
    );
    if (this.#lastChain) this.#lastChain.endedAt ??= this.#replica.now();
    options.observer?.applied(store);
    versions.applied();
    users.applied();
    application.applied(this.#records);
    this.#records.length = 0;
    if (selfCheck.hasNewCheckpoint(store.applied)) selfCheck.own(store.stats().checkpoint);
    if (snapshots.applied()) capacity.tick(this.#replica.now());
  }

  #waitForMemory(): void {
    const { snapshots, store } = this.#replica;
    this.#waitsForMemory = snapshots.pinned;
    if (!this.#waitsForMemory) throw outOfMemory(`entry ${store.applied + 1}`);
    snapshots.releaseBackupMemory();
  }

  /** Resumes applying once no snapshot pins old versions. The node's loop frees them. */
  onMemoryFreed(): void {
    this.#waitsForMemory = false;
    this.#replica.wake();
  }

  /** Called after the store has loaded a snapshot. Applying continues after `index`. */
  loaded(index: number): void {
    const { options, store, versions, selfCheck, users, application } = this.#replica;
    assert(!this.isBusy, 'applier: a snapshot was loaded while entries were being applied');
    assert(store.applied === index, 'applier: the loaded state is not that of its snapshot');
    this.stagedIndex = index;
    this.#openChain = this.#lastChain = undefined;
    this.#chainEndIndex = this.#openChainCommitIndex = 0;
    versions.refresh();
    users.refresh();
    application.loaded();
    selfCheck.reset(store.stats().checkpoint.index);
    options.observer?.applied(store);
  }
}

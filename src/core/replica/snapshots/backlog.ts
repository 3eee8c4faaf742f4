/**
 * Watches a running node that loads a snapshot, or replays the log after a start or a load. With much data that takes
 * minutes. Its log is complete meanwhile, so it may win an election, and the whole cluster would then wait for it.
 */

import type { Applier } from '../applier.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import { LoadProgress } from './progress.js';
import type { Restore } from './restore.js';

export interface BacklogDependencies extends Pick<ReplicaCore, 'store' | 'log' | 'env' | 'options' | 'raft' | 'wake'> {
  readonly applier: Pick<Applier, 'awaitsChain'>;
  readonly consensus: Pick<Consensus, 'transfer'>;
  readonly snapshots: { readonly loading: boolean };
}

/** After a handover the node waits this long before the next one, because all members may be as far behind. */
const coolDownMs = 60_000;

export class Backlog {
  readonly #replica: BacklogDependencies;
  /** The entries to replay have indexes in (`#replayStartIndex`, `#replayEndIndex`]. */
  readonly #replayStartIndex: number;
  readonly #replayEndIndex: number;
  #progress: LoadProgress | undefined;
  #coolDownUntil = 0;

  constructor(replica: BacklogDependencies) {
    this.#replica = replica;
    this.#replayStartIndex = replica.store.applied;
    this.#replayEndIndex = replica.log.lastIndex();
  }

  /**
   * Logs loading progress, and hands over leadership if loading is slow. `restore` is the snapshot load in progress.
   */
  tick(now: number, restore: Restore | undefined): void {
    const { env, options, store, raft, consensus } = this.#replica;
    if (!restore && !this.#isReplaying) {
      this.#progress = undefined;
      return;
    }
    this.#progress ??= new LoadProgress(env.clock, options.log);
    const isLoadSlow = restore
      ? this.#progress.report('snapshot', restore.share)
      : this.#progress.report(
          'replay',
          (store.applied - this.#replayStartIndex) / (this.#replayEndIndex - this.#replayStartIndex),
        );
    if (!isLoadSlow || raft?.role !== 'leader' || now < this.#coolDownUntil) return;
    const successorId = raft.chooseSuccessor();
    if (successorId === 0 || consensus.transfer(successorId) !== undefined) return;
    this.#coolDownUntil = now + coolDownMs;
    options.log('info', `still loading its data: transferring leadership to node ${successorId}`, {
      event: 'leader.loading',
      peer: successorId,
    });
    this.#replica.wake();
  }

  get #isReplaying(): boolean {
    const { store, raft, log, applier, snapshots } = this.#replica;
    if (applier.awaitsChain || snapshots.loading) return false;
    return store.applied < Math.min(this.#replayEndIndex, raft?.commit ?? 0, log.lastApplicable);
  }
}

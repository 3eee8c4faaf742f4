/**
 * A node whose state differs from that of a majority (self-check.ts) replaces it with the state of one of them.
 *
 * From the moment it knows, it neither applies, parses nor reads: clients wait. It still persists, acknowledges and
 * votes, because its log is good. It saves its wrong state as evidence. Then it asks the leader for a snapshot of what
 * the leader has applied, until it gets one, and loads it like any other. If it leads itself, it first hands over the
 * leadership, because only another leader can send a good state.
 *
 *     diverged, marked ─▶ evidence ─▶ ask the leader, if it is one of the majority ─▶ snapshot ─▶ loaded, unmarked
 *                                     └▶ else ask all for their state hash: the leader may agree with a majority by now
 *
 * A restart does not help, because the wrong state may come from the node's own snapshot. So the file `diverged`
 * records that the state is wrong, and which members have the right one.
 */

import { catchDiskError } from '../../../shared/env/disk-errors.js';
import { DiskError } from '../../../shared/env/env.js';
import { readWhole, writeAtomically } from '../../log/files.js';
import { memberIds } from '../../raft/membership.js';
import type { NodeId } from '../../raft/types.js';
import type { Applier } from '../applier.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import { saveState } from './evidence.js';

export interface RebuildDependencies
  extends Pick<ReplicaCore, 'options' | 'env' | 'guard' | 'wake' | 'id' | 'store' | 'log'> {
  readonly applier: Pick<Applier, 'isBusy'>;
  readonly consensus: Pick<Consensus, 'leader' | 'sendToPeer' | 'transfer' | 'membership'>;
}

/** The pause between two requests for a correct snapshot or for the members' state hashes. */
const askAgainMs = 1_000;
/** If a node diverges more often than this within an hour, its hardware may be broken, and it stops. */
const maxRebuilds = 3;
const hourMs = 3_600_000;
/**
 * The file that marks this node's state as diverged. It holds a line of JSON with the index of the entry after which
 * the state was wrong, and the ids of the members whose state is right.
 */
export const DIVERGED_FILE = 'diverged';

interface Mark {
  readonly index: number;
  readonly majority: readonly NodeId[];
}

export class Rebuild {
  readonly #replica: RebuildDependencies;
  #majority: readonly NodeId[] | undefined;
  /** The newest entry after which a majority agreed on a state that is not this node's. */
  #majorityIndex = 0;
  /** The progress of saving the diverged state. A failed attempt also counts as `saved`. */
  #evidenceState: 'due' | 'being saved' | 'saved' = 'due';
  #stopped = false;
  #nextRequestAt = 0;
  #transferAttempts = 0;
  readonly #rebuildTimes: number[] = [];

  constructor(replica: RebuildDependencies) {
    this.#replica = replica;
  }

  /** True while this node's state is known to have diverged, and is not replaced yet. */
  get inProgress(): boolean {
    return this.#majority !== undefined;
  }

  /** Whether the diverged state must be kept, because it is not saved as evidence yet. */
  get isEvidencePending(): boolean {
    return this.inProgress && this.#evidenceState !== 'saved';
  }

  /** Resumes a rebuild after a restart. Returns true if the state had diverged when the node stopped. */
  resume(now: number): boolean {
    const mark = this.#readMark();
    return mark !== undefined && this.begin(mark.index, mark.majority, now);
  }

  /**
   * Begins a rebuild and returns true. If a rebuild is already in progress, only updates the list of members with the
   * correct state. Throws if the node has diverged too often.
   */
  begin(index: number, majority: readonly NodeId[], now: number): boolean {
    const isNewRebuild = this.#majority === undefined;
    if (!isNewRebuild && index < this.#majorityIndex) return false;
    this.#majority = majority;
    this.#majorityIndex = index;
    if (!isNewRebuild) return false;
    this.#writeMark({ index, majority });
    while (this.#rebuildTimes[0] !== undefined && now - this.#rebuildTimes[0] > hourMs) this.#rebuildTimes.shift();
    this.#rebuildTimes.push(now);
    const divergenceText = `the state after entry ${index} is not that of nodes ${majority.join(', ')}`;
    if (this.#rebuildTimes.length > maxRebuilds)
      throw new Error(
        `${divergenceText}, for the ${this.#rebuildTimes.length}th time in an hour: memory or processor may be broken`,
      );
    this.#replica.options.log(
      'error',
      `${divergenceText}, a majority: this node stops serving, and replaces its state with a copy from one of them`,
      { event: 'state.diverged', index },
    );
    this.#evidenceState = 'due';
    this.#nextRequestAt = 0;
    return true;
  }

  #readMark(): Mark | undefined {
    const { env, options } = this.#replica;
    const bytes = readWhole(env.disk, `${options.dataDir}/${DIVERGED_FILE}`);
    if (bytes === undefined) return undefined;
    try {
      const { index, majority } = JSON.parse(new TextDecoder().decode(bytes)) as Partial<Mark>;
      const ids = Array.isArray(majority) ? majority.filter((id) => Number.isSafeInteger(id)) : [];
      return { index: Number.isSafeInteger(index) ? index! : 0, majority: ids };
    } catch {
      // An unreadable `diverged` file still means that the state has diverged.
      return { index: 0, majority: [] };
    }
  }

  /** Writes or deletes the `diverged` file. On a full disk the node continues without that file. */
  #writeMark(mark: Mark | undefined): void {
    const { disk } = this.#replica.env;
    const { dataDir: directory, log } = this.#replica.options;
    const path = `${directory}/${DIVERGED_FILE}`;
    const error = catchDiskError(() => {
      if (mark) writeAtomically(disk, directory, DIVERGED_FILE, new TextEncoder().encode(`${JSON.stringify(mark)}\n`));
      else if (disk.exists(path)) {
        disk.unlink(path);
        disk.syncDir(directory);
      }
    });
    if (error)
      log('warn', `cannot write or delete the divergence marker: ${error.message}`, { event: 'state.mark-failed' });
  }

  /** Takes the next step. To be called in each loop iteration and with each tick. */
  proceed(now: number): void {
    if (this.#majority === undefined || this.#replica.applier.isBusy) return;
    if (this.#evidenceState === 'due') void this.#saveEvidence();
    else if (this.#evidenceState === 'being saved') return;
    else if (now >= this.#nextRequestAt) this.#ask(this.#majority, now);
  }

  async #saveEvidence(): Promise<void> {
    const { options, guard, wake } = this.#replica;
    this.#evidenceState = 'being saved';
    let outcome: string;
    try {
      outcome = `keeps its state as evidence in ${await saveState(this.#replica, () => this.#stopped)}`;
    } catch (error) {
      if (!(error instanceof DiskError))
        guard(() => {
          throw error;
        });
      outcome = `cannot keep its state as evidence: ${(error as Error).message}`;
    }
    if (this.#stopped) return;
    this.#evidenceState = 'saved';
    options.log('warn', outcome, { event: 'state.evidence' });
    wake();
  }

  #ask(majority: readonly NodeId[], now: number): void {
    this.#nextRequestAt = now + askAgainMs;
    const { id, store, log, consensus } = this.#replica;
    const { leader } = consensus;
    if (leader !== 0 && leader !== id && (majority.length === 0 || majority.includes(leader))) {
      consensus.sendToPeer(leader, { type: 'rebuild', least: Math.max(store.applied, log.snapshot?.index ?? 0) });
      return;
    }
    // Transfer leadership to a different correct member on each attempt, because some may be down.
    if (leader === id && majority.length > 0) consensus.transfer(majority[this.#transferAttempts++ % majority.length]!);
    // Asks all members for the state hash of their last checkpoint.
    for (const to of memberIds(consensus.membership))
      if (to !== id) consensus.sendToPeer(to, { type: 'rebuild', least: 0 });
  }

  /** Ends the rebuild, after a correct state has been loaded. */
  finish(): void {
    if (this.#majority !== undefined) this.#writeMark(undefined);
    this.#majority = undefined;
  }

  stop(): void {
    this.#stopped = true;
  }
}

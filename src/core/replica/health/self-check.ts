/**
 * Nodes compare their states. After every entry whose index is a multiple of 1,024, each node sends its state hash to
 * all members, and compares its own with theirs.
 *
 *     apply passes 1,024 n ─▶ tell all ─▶ a majority of voters has the same hash, this node another? ─▶ it has diverged
 *
 * ## Invariants
 *
 * - No node's hash counts more than another's, not even the leader's: only a majority of the voters decides.
 * - Without a majority, the nodes only log the difference.
 */

import { memberIds } from '../../raft/membership.js';
import type { NodeId } from '../../raft/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { Meters } from '../metrics/meters.js';

interface Dependencies extends Pick<ReplicaCore, 'id' | 'options'> {
  readonly consensus: Pick<Consensus, 'membership' | 'sendToPeer'>;
  readonly meters: Pick<Meters, 'hashMismatches'>;
  readonly snapshots: { readonly hasDiverged: boolean; diverged(index: number, majority: readonly NodeId[]): void };
}

/** The number of log entries between two state hash comparisons. */
const checkpointInterval = 1_024;
/** The number of checkpoints whose hashes are kept, so that lagging nodes can still be compared. */
const maxCheckpoints = 64;

export class SelfCheck {
  readonly #replica: Dependencies;
  /** Index of an entry → each member's hash of the state after it. */
  readonly #hashes = new Map<number, Map<NodeId, string>>();
  /** The checkpoint indexes for which a hash mismatch has already been logged. */
  readonly #reportedIndexes = new Set<number>();
  #lastCheckedIndex = 0;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** Whether the applied index has reached a checkpoint whose hash has not been compared yet. */
  hasNewCheckpoint(applied: number): boolean {
    return applied - (applied % checkpointInterval) > this.#lastCheckedIndex;
  }

  /** Sends and compares this node's own hash. */
  own({ index, stateHash }: { readonly index: number; readonly stateHash: string }): void {
    if (index <= this.#lastCheckedIndex) return;
    this.#lastCheckedIndex = index;
    const { id, consensus } = this.#replica;
    for (const to of memberIds(consensus.membership))
      if (to !== id) consensus.sendToPeer(to, { type: 'state', index, hash: stateHash });
    this.onHash(id, index, stateHash);
  }

  /** Records a member's state hash, and compares it with the other hashes for that index. */
  onHash(from: NodeId, index: number, hash: string): void {
    let hashes = this.#hashes.get(index);
    if (hashes === undefined) {
      hashes = new Map();
      this.#hashes.set(index, hashes);
      if (this.#hashes.size > maxCheckpoints) this.#forget(Math.min(...this.#hashes.keys()));
    }
    const hadMismatch = this.#hasMismatch(hashes);
    hashes.set(from, hash);
    if (!hadMismatch && this.#hasMismatch(hashes)) this.#replica.meters.hashMismatches++;
    this.#compareHashes(index, hashes);
  }

  /** Forgets this node's earlier hashes, after it has loaded another state. */
  reset(index: number): void {
    this.#lastCheckedIndex = index;
    for (const hashes of this.#hashes.values()) hashes.delete(this.#replica.id);
  }

  #hasMismatch(hashes: Map<NodeId, string>): boolean {
    return hashes.has(this.#replica.id) && new Set(hashes.values()).size > 1;
  }

  #forget(index: number): void {
    this.#hashes.delete(index);
    this.#reportedIndexes.delete(index);
  }

  #compareHashes(index: number, hashes: Map<NodeId, string>): void {
    const voters = this.#replica.consensus.membership?.voters ?? [];
    const ownHash = hashes.get(this.#replica.id);
    // A diverged node stops applying, so it has no new hash. It uses its peers' hashes to pick a snapshot source.
    const hasDiverged = this.#replica.snapshots.hasDiverged;
    if (!hasDiverged && !this.#hasMismatch(hashes)) return;
    const votersWith = (hash: string): NodeId[] => voters.filter((voter) => hashes.get(voter) === hash);
    const majority = [...new Set(hashes.values())].map(votersWith).find((ids) => ids.length > voters.length / 2);
    if (majority && hashes.get(majority[0]!) !== ownHash) {
      this.#replica.snapshots.diverged(index, majority);
      return;
    }
    if (hasDiverged || this.#reportedIndexes.has(index)) return;
    this.#reportedIndexes.add(index);
    const hashDescriptions = [...hashes].sort(([a], [b]) => a - b).map(([id, hash]) => `node ${id} ${hash}`);
    const majorityText = majority ? 'a majority agrees with this node' : 'there is no majority';
    const message = `the state after entry ${index} is not the same everywhere: ${hashDescriptions.join(', ')}; ${majorityText}`;
    this.#replica.options.log('error', message, { event: 'state.mismatch', index });
  }
}

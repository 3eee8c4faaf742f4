/**
 * Whether a load balancer should send clients to this node (`/readyz`).
 *
 * Once a second the node asks Raft for a read index, as a linearizable read does. The answer proves that a majority
 * followed one leader after the question, and applying that index proves that this node has caught up. So an idle
 * cluster stays ready without writing, and a node that is cut off, leader or not, gets no answer.
 *
 * Invariant: a probe's validity starts when it is sent, not when it is answered. So no node is ready 5 s after it was
 * cut off.
 */

import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { Rejoining } from '../membership/rejoining.js';
import type { Snapshots } from '../snapshots/snapshots.js';

interface Dependencies extends Pick<ReplicaCore, 'options' | 'wake' | 'raft' | 'store' | 'now'> {
  readonly consensus: Pick<Consensus, 'raftForInput'>;
  readonly freeSpace: { readonly isCutOff: boolean };
  readonly rejoining: Pick<Rejoining, 'refusesClients'>;
  readonly snapshots: Pick<Snapshots, 'hasDiverged' | 'loading'>;
  readonly versions: { readonly allowsWrites: boolean };
}

/** How long a confirmed probe keeps the node ready. */
const probeValidMs = 5_000;
/** The longest leader lease that a probe may rely on, because the lease is subtracted from the probe's validity. */
const maxLeaseMs = 2_000;

interface Probe {
  /** The read index request id. It is negative, to avoid clashing with read batch ids (read-barrier.ts). */
  readonly id: number;
  readonly validUntil: number;
  /** The read index. Undefined until a majority has confirmed it. */
  index: number | undefined;
}

export class Readiness {
  readonly #replica: Dependencies;
  #probes: Probe[] = [];
  #lastId = 0;
  #endReason: string | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** Sends a new probe, if the node has an HTTP listener. Call it every second, and when the leader changes. */
  tick(now: number): void {
    const { options, consensus } = this.#replica;
    if (options.httpPort === undefined) return;
    const raft = consensus.raftForInput();
    for (const { id, validUntil } of this.#probes) if (validUntil <= now) raft?.cancelRead(id);
    this.#probes = this.#probes.filter(({ validUntil }) => validUntil > now);
    const leaseMs = options.read === 'lease' ? Math.min(options.electionMs[0], maxLeaseMs) : 0;
    this.#probes.push({ id: --this.#lastId, validUntil: now + probeValidMs - leaseMs, index: undefined });
    raft?.readIndex(this.#lastId);
    this.#replica.wake();
  }

  /** Receives Raft's read index for a probe, or -1 if no node could answer. */
  onReadIndex(id: number, index: number): void {
    const probe = this.#probes.find((one) => one.id === id);
    if (probe && index >= 0) probe.index = index;
  }

  /** Marks the node as permanently not ready. */
  end(reason: string): void {
    this.#endReason = reason;
  }

  /** Why the node is not ready; undefined if it is. */
  get notReadyReason(): string | undefined {
    const { raft, snapshots, store } = this.#replica;
    if (this.#endReason !== undefined) return this.#endReason;
    if (!raft) return 'this node belongs to no cluster yet';
    if (this.#replica.rejoining.refusesClients) return 'this node was restored, and waits for the other nodes';
    if (!raft.isVoter) return 'this node is not a voter';
    if (raft.abstaining) return 'this node repairs its log';
    if (snapshots.hasDiverged) return 'the state of this node differs from that of the majority';
    if (snapshots.loading) return 'this node loads a snapshot';
    if (this.#replica.freeSpace.isCutOff) return 'the disk of this node is full, and it has fallen behind';
    const now = this.#replica.now();
    const confirmedIndexes = this.#probes.flatMap(({ index, validUntil }) => (validUntil > now ? (index ?? []) : []));
    if (confirmedIndexes.length === 0)
      return `no majority was confirmed within 5 s${raft.leader === 0 ? ': this node knows no leader' : ''}`;
    const neededIndex = Math.min(...confirmedIndexes);
    if (store.applied < neededIndex)
      return `this node catches up: it has applied entry ${store.applied} of ${neededIndex}`;
    return this.#replica.versions.allowsWrites
      ? undefined
      : 'the leader has not raised the data version yet, so writes wait';
  }
}

/**
 * Lets clients see time pass while nothing is written.
 *
 * Log time moves only with entries, so `TTL`, `PTTL` and `BEGIN` would show the time of the last write. The time that
 * clients see must never go back either, even under a new leader, so it must be a time that is in the log. A read that
 * shows time gets the leader's present log time together with its read index (read-barrier.ts). If the last applied
 * entry is older than `maxAgeMs`, the read waits for an empty entry. This node asks its leader for one, by forwarding
 * an entry without a payload.
 *
 * After a short restart a node continues from its last entry, so the time since then would be added to all TTLs.
 * While keys or fields have deadlines, the leader therefore records the time every few seconds, and before it stops or
 * hands over.
 *
 * Invariant: the leader appends no empty entry while its last entry is younger than `maxAgeMs` or not committed,
 * however many requests come. That entry then serves the request too, or the node that asked asks again.
 */

import type { Application } from '../application.js';
import { type Consensus, emptyEntry } from '../consensus.js';
import type { ClusterSpace } from '../health/free-space.js';
import type { ReplicaCore } from '../host.js';
import type { Rejoining } from '../membership/rejoining.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'now'> {
  readonly application: Pick<Application, 'hasExpiringFields' | 'hasEtcdLeases'>;
  readonly consensus: Pick<
    Consensus,
    'leading' | 'raft' | 'sendToPeer' | 'proposeEmpty' | 'logTime' | 'pendingOutageMs'
  >;
  readonly freeSpace: Pick<ClusterSpace, 'refuses'>;
  readonly rejoining: Pick<Rejoining, 'refusesClients'>;
}

const maxAgeMs = 100;
/** The maximum age of the log time while disks are full. It is longer, to save log space for important entries. */
const maxAgeOnFullDisksMs = 10_000;
/** How often an idle leader records the log time. With one tick a second, a crash extends TTLs by at most 4 s. */
const recordEveryMs = 3_000;
/** The longest that reads wait for an entry with a recent log time. This is longer than most elections take. */
export const recentEntryTimeoutMs = 2_000;

export class PassingTime {
  readonly #replica: Dependencies;
  /** The entry with which this node has last counted an outage, and when it appended that. */
  #counted = { term: 0, index: 0, at: 0 };

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** How far the time that a client sees may lag behind the leader's log time, ms. */
  get maxAgeMs(): number {
    return this.#replica.freeSpace.refuses === undefined ? maxAgeMs : maxAgeOnFullDisksMs;
  }

  /** The leader's present log time, if this node leads. */
  get now(): number | undefined {
    return this.#replica.consensus.leading()?.logTime;
  }

  /** Requests an entry younger than `maxAgeMs`, for a waiting read on this node or a follower. */
  requestRecentEntry(): void {
    const { consensus } = this.#replica;
    const { raft } = consensus;
    if (raft === undefined || raft.leader === 0) return;
    if (raft.role !== 'leader') consensus.sendToPeer(raft.leader, { type: 'forward', sequence: 1, ...emptyEntry() });
    else if (this.#isOlderThan(this.maxAgeMs)) consensus.proposeEmpty();
  }

  /** On the leader: counts the pending outage. Full disks get an entry for it only if something may have expired. */
  countOutage(): void {
    const { consensus, store, freeSpace, application } = this.#replica;
    consensus.logTime.countOutage();
    const { term, logTime } = consensus.leading()!;
    const isKnown = store.applied === consensus.raft!.lastIndex && !application.hasExpiringFields();
    if (freeSpace.refuses && isKnown && (store.earliestDeadline ?? Number.POSITIVE_INFINITY) > logTime) return;
    this.#counted = { term, index: consensus.proposeEmpty()!, at: this.#replica.now() };
  }

  /** False if this node leads, and a read at this index could see keys that have expired during an outage. */
  hasCountedOutageAt(index: number): boolean {
    const { consensus, freeSpace } = this.#replica;
    if (consensus.pendingOutageMs > 0) return false;
    if (index >= this.#counted.index || consensus.raft?.term !== this.#counted.term) return true;
    // Reads must continue where no entry can be written.
    return freeSpace.refuses !== undefined && this.#replica.now() - this.#counted.at >= recentEntryTimeoutMs;
  }

  /** To be called every second. */
  tick(): void {
    this.record(recordEveryMs);
  }

  /** Appends an empty entry if any TTLs exist and the last entry is older than `ageMs`. Returns the entry's index. */
  record(ageMs = maxAgeMs): number | undefined {
    const { consensus, store, freeSpace, rejoining, application } = this.#replica;
    if (!this.#isOlderThan(ageMs) || freeSpace.refuses || rejoining.refusesClients || store.loading) return undefined;
    const hasDeadlines = store.stats().expiringKeys > 0 || application.hasExpiringFields() || application.hasEtcdLeases;
    return hasDeadlines ? consensus.proposeEmpty() : undefined;
  }

  /** Whether this node leads, and its last entry is committed and older than `ageMs`. */
  #isOlderThan(ageMs: number): boolean {
    const { raft, logTime } = this.#replica.consensus;
    return raft?.role === 'leader' && raft.commit === raft.lastIndex && logTime.age(raft.term) > ageMs;
  }
}

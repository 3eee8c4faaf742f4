/**
 * The members' memory: the data must fit into that of each voter.
 *
 * ## Concept
 *
 * The cluster has one replicated memory limit, and every member applies it in the same way. Data within the limit may
 * still be more than a member can hold: its machine or container has less memory than the others, or values of
 * unfortunate sizes take more memory than their logical bytes. So each member estimates how many logical bytes of such
 * data it could hold, and reports that to the leader. When the data comes close to what the smallest voter can hold,
 * the leader lowers the limit to that. From then on the limit refuses writes with a definite error, and clients can
 * delete keys.
 *
 *     member  capacity of its store ─▶ leader  smallest of all voters ─▶ limit, in an entry
 *
 * ## Invariants
 *
 * - Nothing here decides what an entry does. Only the limit in the log does, whatever memory a member has.
 * - The leader only lowers the limit, and only when it must. An operator who gives a member more memory raises it
 *   again.
 *
 * ## Caveats
 *
 * Members check every second, and after every few megabytes of entries. In a very small memory, writes can be faster
 * than that. A member with an older program does not report its memory.
 */

import type { NodeId } from '../../raft/types.js';
import type { SpaceNotice } from '../../transport/types.js';
import type { Goal } from '../membership/changes.js';
import { dueExcess, excessGoal, limitGoal } from '../membership/changes.js';
import type { Replica } from '../replica.js';
import { nextLimitIn } from '../settings.js';
import { inMiB, MIB } from './memory.js';

/** From this share of the capacity on, the leader lowers the limit. */
const closeShare = 0.9;
/**
 * The leader leaves a limit that is above the capacity by less than this factor, because the estimate varies a little.
 */
const tolerance = 1.05;
/** How long a member's report counts. */
const reportValidMs = 5_000;

export class Capacity {
  readonly #replica: Replica;
  readonly #reports = new Map<NodeId, { readonly bytes: number; readonly at: number }>();
  #now = 0;
  /** Logical bytes that this node can hold; 0: unknown, or far more than there are. */
  own = 0;
  /** The limit that this node has already reported as too high for its memory. */
  #warnedOf = 0;
  /** A change of the settings is under way. */
  #isChanging = false;

  constructor(replica: Replica) {
    this.#replica = replica;
  }

  /** Notes a member's report. */
  heard(notice: SpaceNotice): void {
    const { from, holds } = notice;
    this.#replica.freeSpace.heard(notice);
    if (holds > 0) this.#reports.set(from, { bytes: holds, at: this.#now });
    else this.#reports.delete(from);
  }

  /** To be called every second, and after every few megabytes of entries. */
  look(now: number): void {
    this.#now = now;
    const { store, raft } = this.#replica;
    const { logicalBytes, limitBytes } = store.stats();
    const capacity = Math.floor(store.capacity());
    this.own = logicalBytes > capacity / 2 ? capacity : 0;
    if (this.own > 0) this.#warn(limitBytes);
    if (raft?.role === 'leader') this.#limit(logicalBytes, limitBytes);
    else if (this.own > 0) this.#replica.freeSpace.tellLeader();
  }

  #warn(limitBytes: number): void {
    if (!isAbove(limitBytes, this.own)) this.#warnedOf = 0;
    else if (this.#warnedOf !== limitBytes) {
      this.#warnedOf = limitBytes;
      const what = `this node has memory for about ${inMiB(this.own)} of such data, less than the cluster's memory limit`;
      this.#replica.options.log(
        'warn',
        `${what}: give it more, or the limit will be lowered when the data comes close to that`,
        { event: 'memory.below-limit', capacityBytes: this.own, limitBytes },
      );
    }
  }

  /** The leader lowers the limit if the smallest voter needs that, and keeps the reserve above the data. */
  #limit(logicalBytes: number, limitBytes: number): void {
    const { options, store, raft } = this.#replica;
    const { voters } = raft!.membership.membership;
    let smallest = { id: options.id, bytes: this.own || Number.POSITIVE_INFINITY };
    for (const id of voters) {
      const report = this.#reports.get(id);
      if (report && this.#now - report.at < reportValidMs && report.bytes < smallest.bytes)
        smallest = { id, bytes: report.bytes };
    }
    const { id, bytes } = smallest;
    if (this.#isChanging) return;
    if (!isAbove(limitBytes, bytes) || logicalBytes < closeShare * bytes) {
      if (dueExcess(store) !== undefined) this.#change(excessGoal(store));
      return;
    }
    const raise = 'once it has more, raise the limit with: distributed cluster memory-limit SIZE';
    options.log(
      'warn',
      `node ${id} has memory for ${inMiB(bytes)} of data: the memory limit is lowered to that; ${raise}`,
      { event: 'memory.limit-lowered', peer: id, limitBytes: bytes },
    );
    const limit = Math.max(MIB, Math.floor(bytes / MIB) * MIB);
    this.#change(limitGoal(store, Math.min(limit, nextLimitIn(store) ?? limit)));
  }

  #change(goal: Goal): void {
    this.#isChanging = true;
    this.#replica.changes.add(goal, () => {
      this.#isChanging = false;
    });
  }
}

/** 0: no limit. */
function isAbove(limitBytes: number, capacity: number): boolean {
  return limitBytes === 0 || limitBytes > tolerance * capacity;
}

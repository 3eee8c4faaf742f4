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
 * With a limit above 3 GiB, a member's capacity depends on the size of its arenas and not on the data. Its heap then
 * bounds only the resident bytes (src/core/store/resident.ts). All such heaps are equal, so the leader's own estimate
 * sets their limit. No operator can enlarge a heap, so that limit also rises again by itself.
 *
 * ## Invariants
 *
 * - Nothing here decides what an entry does. Only the limit in the log does, whatever memory a member has.
 * - The leader only lowers the limit, and only when it must. An operator raises it again after adding memory.
 *
 * ## Caveats
 *
 * Members check every second, and after every few megabytes of entries. In a very small memory, writes can be faster
 * than that.
 */

import { MIB } from '../../../shared/base/sizes.js';
import { memberIds } from '../../raft/membership.js';
import type { NodeId } from '../../raft/types.js';
import { HEAP_LIMIT_BYTES } from '../../store/resident.js';
import type { SpaceNotice } from '../../transport/types.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';
import type { Changes, Goal } from '../membership/changes.js';
import {
  excessGoal,
  gradualLimitGoal,
  lacksResidentLimit,
  limitGoal,
  pendingExcess,
  residentLimitGoal,
} from '../membership/changes.js';
import { nextLimitIn } from '../settings.js';
import type { ClusterSpace } from './free-space.js';
import { arenaLimit, inMiB } from './memory.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'id' | 'raft' | 'options'> {
  readonly changes: Pick<Changes, 'add'>;
  readonly consensus: Pick<Consensus, 'membership'>;
  readonly freeSpace: Pick<ClusterSpace, 'onSpaceNotice' | 'reportToLeader'>;
}

/** The leader lowers the memory limit once the data reaches this share of the smallest voter's capacity. */
const lowerLimitAtShare = 0.9;
/** The memory limit may exceed the capacity by this factor before the leader lowers it, because estimates fluctuate. */
const limitTolerance = 1.05;
/**
 * Replaces `limitTolerance` for the resident limit. It is smaller, because new values also need the heap's spare
 * memory.
 */
const residentTolerance = 1.01;
/**
 * Below this size, the estimate mostly reflects that the first pages of memory are partly filled, and is far too low.
 * It counts there only if the memory is so small that the data fills half of it.
 */
const minSampleBytes = 16 * MIB;
/** How long a member's report stays valid. */
const reportValidMs = 5_000;

export class Capacity {
  readonly #replica: Dependencies;
  readonly #reports = new Map<NodeId, { readonly bytes: number; readonly at: number }>();
  /** The arena limit that each member has reported; 0 if it has no arenas. */
  readonly #arenaLimits = new Map<NodeId, number>();
  #now = 0;
  /** Logical bytes that this node can hold. 0 if unknown, or if the data uses at most half of that. */
  ownCapacityBytes = 0;
  /** The limit that this node has already reported as too high for its memory. */
  #warnedLimitBytes = 0;
  /** Whether a settings change is in progress. */
  #isChangingSettings = false;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /** The highest memory limit that this node's arenas allow; 0: it has none. */
  get arenaLimit(): number {
    return arenaLimit(this.#replica.store.maxArenaBytes);
  }

  #arenaLimitOf(id: NodeId): number | undefined {
    return id === this.#replica.id ? this.arenaLimit : this.#arenaLimits.get(id);
  }

  /** Estimates how many logical bytes of the current kind of data this node can hold; 0 if unknown. */
  measure(): number {
    const { store } = this.#replica;
    const { residentLimitBytes, logicalBytes } = store.stats();
    if (residentLimitBytes > 0 && this.arenaLimit > 0) return this.arenaLimit;
    const estimate = Math.floor(store.capacity());
    return logicalBytes >= minSampleBytes || logicalBytes > estimate / 2 ? estimate : 0;
  }

  /**
   * Returns the goal that sets an operator's memory limit. Only an increase beyond `HEAP_LIMIT_BYTES` can be refused.
   */
  limitGoal(bytes: number): Goal {
    const { store } = this.#replica;
    return (members) => {
      const error = bytes > Math.max(HEAP_LIMIT_BYTES, store.stats().limitBytes) && this.#obstacleTo(bytes);
      return error ? { kind: 'refused', error, again: false } : gradualLimitGoal(store, bytes)(members);
    };
  }

  #obstacleTo(bytes: number): string | undefined {
    const id = memberIds(this.#replica.consensus.membership).find((id) => (this.#arenaLimitOf(id) ?? 0) < bytes);
    if (id === undefined) return undefined;
    const maxLimit = this.#arenaLimitOf(id);
    if (maxLimit === undefined)
      return `node ${id} has not reported its memory size to the leader; start it or remove it first`;
    const remedy = `give it ${Math.ceil((2 * bytes) / (1024 * MIB))}GiB of memory`;
    if (maxLimit) return `node ${id} is too small for a limit above ${inMiB(maxLimit)}; ${remedy}`;
    return `node ${id} is too small for a limit above 3GiB; ${remedy}, and run it without ulimit -v and --store js`;
  }

  /** Notes a member's report. */
  onSpaceNotice(notice: SpaceNotice): void {
    const { from, holds } = notice;
    this.#replica.freeSpace.onSpaceNotice(notice);
    this.#arenaLimits.set(from, notice.arenaLimit ?? 0);
    if (holds > 0) this.#reports.set(from, { bytes: holds, at: this.#now });
    else this.#reports.delete(from);
  }

  /** To be called every second, and after every few megabytes of entries. */
  tick(now: number): void {
    this.#now = now;
    const { store, raft } = this.#replica;
    const { logicalBytes, limitBytes } = store.stats();
    const capacity = this.measure();
    this.ownCapacityBytes = logicalBytes > capacity / 2 ? capacity : 0;
    if (this.ownCapacityBytes > 0) this.#warn(limitBytes);
    if (raft?.role === 'leader') this.#adjustLimit(logicalBytes, limitBytes);
    else if (this.ownCapacityBytes > 0) this.#replica.freeSpace.reportToLeader();
  }

  #warn(limitBytes: number): void {
    if (!exceedsCapacity(limitBytes, this.ownCapacityBytes)) this.#warnedLimitBytes = 0;
    else if (this.#warnedLimitBytes !== limitBytes) {
      this.#warnedLimitBytes = limitBytes;
      const warningText = `this node has memory for about ${inMiB(this.ownCapacityBytes)} of such data, less than the cluster's memory limit`;
      this.#replica.options.log(
        'warn',
        `${warningText}: give it more, or the limit will be lowered when the data comes close to that`,
        { event: 'memory.below-limit', capacityBytes: this.ownCapacityBytes, limitBytes },
      );
    }
  }

  /** On the leader: lowers the memory limit to the smallest voter's capacity, keeping the reserve above the data. */
  #adjustLimit(logicalBytes: number, limitBytes: number): void {
    const { options, store, raft } = this.#replica;
    const { voters } = raft!.membership.membership;
    if (this.#isChangingSettings || this.#adjustResidentLimit()) return;
    const { id, bytes } = [options.id, ...voters]
      .map((id) => ({ id, bytes: this.#capacityOf(id) || Number.POSITIVE_INFINITY }))
      .reduce((smallest, other) => (other.bytes < smallest.bytes ? other : smallest));
    if (!exceedsCapacity(limitBytes, bytes) || logicalBytes < lowerLimitAtShare * bytes) {
      if (pendingExcess(store) !== undefined) this.#change(excessGoal(store));
      return;
    }
    const raiseHint = 'once it has more, raise the limit with: distributed cluster memory-limit SIZE';
    options.log(
      'warn',
      `node ${id} has memory for ${inMiB(bytes)} of data: the memory limit is lowered to that; ${raiseHint}`,
      { event: 'memory.limit-lowered', peer: id, limitBytes: bytes },
    );
    const limit = Math.max(MIB, Math.floor(bytes / MIB) * MIB);
    this.#change(limitGoal(store, Math.min(limit, nextLimitIn(store) ?? limit)));
  }

  /**
   * A member's capacity, or 0 if unknown. With a resident limit, its arena limit overrides its possibly outdated
   * report.
   */
  #capacityOf(id: NodeId): number {
    const report = this.#reports.get(id);
    const reportedBytes = report && this.#now - report.at < reportValidMs ? report.bytes : 0;
    const capacityBytes = id === this.#replica.id ? this.ownCapacityBytes : reportedBytes;
    const memberArenaLimit = this.#arenaLimitOf(id);
    if (memberArenaLimit === undefined || this.#replica.store.stats().residentLimitBytes === 0) return capacityBytes;
    return memberArenaLimit || capacityBytes || HEAP_LIMIT_BYTES;
  }

  /** Adapts the resident limit, never below current usage, so the reserve stays usable. Returns true on a change. */
  #adjustResidentLimit(): boolean {
    const { store } = this.#replica;
    const { limitBytes, residentBytes, residentLimitBytes } = store.stats();
    let nextResidentLimit = lacksResidentLimit(store, limitBytes) ? HEAP_LIMIT_BYTES : 0;
    const capacity = residentLimitBytes > 0 && this.arenaLimit > 0 ? Math.floor(store.capacity(true)) : 0;
    if (capacity > 0 && residentBytes > Math.min(capacity, residentLimitBytes) / 2) {
      const targetLimit = Math.min(Math.max(capacity, residentBytes), HEAP_LIMIT_BYTES);
      const isTooLow = Math.min(capacity, HEAP_LIMIT_BYTES) > limitTolerance * residentLimitBytes;
      if (isTooLow || residentLimitBytes > residentTolerance * targetLimit) nextResidentLimit = targetLimit;
    }
    if (nextResidentLimit > 0) this.#change(residentLimitGoal(store, nextResidentLimit));
    return nextResidentLimit > 0;
  }

  #change(goal: Goal): void {
    this.#isChangingSettings = true;
    this.#replica.changes.add(goal, () => {
      this.#isChangingSettings = false;
    });
  }
}

/** Whether the limit clearly exceeds the capacity. A limit of 0 means unlimited. */
function exceedsCapacity(limitBytes: number, capacity: number): boolean {
  return limitBytes === 0 || limitBytes > limitTolerance * capacity;
}

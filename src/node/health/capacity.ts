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
import { limitGoal } from '../membership/changes.js';
import type { Node } from '../node.js';
import { NodeError, type NodeOptions } from '../options.js';

const MIB = 1024 ** 2;
/**
 * The part of the process's memory that the store cannot have: it is for the program, and for buffers of the log and
 * sockets.
 */
const ownBytes = 192 * MIB;
const ownShare = 1 / 16;
const minHeapBytes = 64 * MIB;
/** The largest store, and a memory limit that fits into it whatever the data is. */
const largestHeapBytes = 3_998 * MIB;
const safeLimitBytes = 2_048 * MIB;
/** From this share of the capacity on, the leader lowers the limit. */
const closeShare = 0.9;
/**
 * The leader leaves a limit that is above the capacity by less than this factor, because the estimate varies a little.
 */
const tolerance = 1.05;
/** How long a member's report counts. */
const saidMs = 5_000;

/** Most bytes for the store, of those that the process may use; undefined: as many as the store can address. */
export function heapBytes(memoryBytes: number | undefined): number | undefined {
  if (memoryBytes === undefined) return undefined;
  const bytes = Math.floor(Math.max(minHeapBytes, memoryBytes * (1 - ownShare) - ownBytes));
  return bytes < largestHeapBytes ? bytes : undefined;
}

/** The memory limit of a new cluster: the one in the options, or less if that might not fit into this node's memory. */
export function foundingLimit({ memoryBytes, memoryLimitBytes, log }: NodeOptions): number {
  const heap = heapBytes(memoryBytes);
  if (heap === undefined) return memoryLimitBytes;
  const fits = Math.floor((heap * safeLimitBytes) / largestHeapBytes / MIB) * MIB;
  if (fits >= memoryLimitBytes) return memoryLimitBytes;
  const has = `this process may use ${inMiB(memoryBytes!)}`;
  log('warn', `the memory limit of the new cluster is ${inMiB(fits)}, not ${inMiB(memoryLimitBytes)}: ${has}`);
  return fits;
}

/** The error of a node that cannot hold the data. `what` names the part that does not fit. */
export function outOfMemory(what: string): NodeError {
  return new NodeError(`out of memory: ${what} does not fit; give this node more and start it again`);
}

const inMiB = (bytes: number): string => `${Math.floor(bytes / MIB)}MiB`;

type CapacityHost = Pick<Node, 'options' | 'store' | 'raft' | 'changes' | 'freeSpace'>;

export class Capacity {
  readonly #host: CapacityHost;
  readonly #reports = new Map<NodeId, { readonly bytes: number; readonly at: number }>();
  #now = 0;
  /** Logical bytes that this node can hold; 0: unknown, or far more than there are. */
  own = 0;
  /** The limit that this node has already reported as too high for its memory. */
  #warnedOf = 0;
  #lowering = false;

  constructor(host: CapacityHost) {
    this.#host = host;
  }

  /** Notes a member's report. */
  heard(notice: SpaceNotice): void {
    const { from, holds } = notice;
    this.#host.freeSpace.heard(notice);
    if (holds > 0) this.#reports.set(from, { bytes: holds, at: this.#now });
    else this.#reports.delete(from);
  }

  /** To be called every second, and after every few megabytes of entries. */
  look(now: number): void {
    this.#now = now;
    const { store, raft } = this.#host;
    const { logicalBytes, limitBytes } = store.stats();
    const capacity = Math.floor(store.capacity());
    this.own = logicalBytes > capacity / 2 ? capacity : 0;
    if (this.own > 0) this.#warn(limitBytes);
    if (raft?.role === 'leader') this.#limit(logicalBytes, limitBytes);
    else if (this.own > 0) this.#host.freeSpace.tellLeader();
  }

  #warn(limitBytes: number): void {
    if (!isAbove(limitBytes, this.own)) this.#warnedOf = 0;
    else if (this.#warnedOf !== limitBytes) {
      this.#warnedOf = limitBytes;
      const what = `this node has memory for about ${inMiB(this.own)} of such data, less than the cluster's memory limit`;
      this.#host.options.log(
        'warn',
        `${what}: give it more, or the limit will be lowered when the data comes close to that`,
      );
    }
  }

  /** The leader lowers the limit if the smallest voter needs that. */
  #limit(logicalBytes: number, limitBytes: number): void {
    const { options, changes, raft } = this.#host;
    const { voters } = raft!.membership.membership;
    let smallest = { id: options.id, bytes: this.own || Number.POSITIVE_INFINITY };
    for (const id of voters) {
      const said = this.#reports.get(id);
      if (said && this.#now - said.at < saidMs && said.bytes < smallest.bytes) smallest = { id, bytes: said.bytes };
    }
    const { id, bytes } = smallest;
    if (this.#lowering || !isAbove(limitBytes, bytes) || logicalBytes < closeShare * bytes) return;
    this.#lowering = true;
    const raise = 'once it has more, raise the limit with: distributed cluster memory-limit SIZE';
    options.log(
      'warn',
      `node ${id} has memory for ${inMiB(bytes)} of data: the memory limit is lowered to that; ${raise}`,
    );
    const limit = Math.max(MIB, Math.floor(bytes / MIB) * MIB);
    changes.add(
      limitGoal(() => this.#host.store.stats().limitBytes, limit),
      () => {
        this.#lowering = false;
      },
    );
  }
}

/** 0: no limit. */
function isAbove(limitBytes: number, capacity: number): boolean {
  return limitBytes === 0 || limitBytes > tolerance * capacity;
}

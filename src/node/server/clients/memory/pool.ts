/**
 * One budget of client memory: its allocations, the requests that wait for it, and the rule for stalled clients.
 *
 * A request whose size is known *reserves* it. A request whose reply has an unknown size waits for `space`, and the
 * reply is then counted whatever its size, because it may be the only copy of what a write has removed.
 *
 * Invariants:
 *
 * - Only the oldest reservation may exceed the limit. So one request always completes, and partly received requests
 *   cannot deadlock.
 * - A holder is evicted only while others wait, and only if it has stalled, or is slow and a request is overdue.
 * - Time in which fast readers are served in turn makes no request overdue.
 */

import { assert } from '../../../../shared/base/assert.js';
import type { Timers } from '../../../../shared/env/env.js';

/** The tick interval. Client delays are counted in ticks, so a pause of the node itself is not blamed on clients. */
export const tickMs = 100;
/** A client has stalled when it is `maxStallMs` behind this rate, which is 64 KiB/s. */
export const stallBytesPerMs = 65.536;
export const maxStallMs = 10_000;
/** The total time for which a lagging subscriber may delay other clients. It resets when the subscriber catches up. */
export const maxSubscriberDelayMs = 1_000;
/**
 * A client should read its allocated output within `targetReadTimeMs`. It counts as slow once it is `minLagMs` behind
 * that pace.
 */
const targetReadTimeMs = 5_000;
const minLagMs = 200;
const maxLagMs = 1_000;
/** A waiting request is overdue once slow readers have kept the pool full for this long during its wait. */
export const maxBlockedMs = 8_000;
/** The most waiters admitted per loop iteration. Admitting all at once would exceed the limit, and delay heartbeats. */
const admitBatchSize = 4;

/** The pool usage, as a multiple of its limit, at which reads and writes start to wait. Writes get extra room. */
const waitThresholds = { read: 1, write: 1.5 };
export type Use = keyof typeof waitThresholds;
const uses = Object.keys(waitThresholds) as Use[];

/** The client behind an allocation. */
export interface Holder {
  /** Whether the allocation is waiting for the client to send or read, rather than for the node. */
  isAwaited(): boolean;
  /** A running total of the bytes that the client has sent or read. */
  transferredBytes(): number;
  isSubscriber?(): boolean;
  /** Whether the client could get its output again by repeating a read. Such a client is evicted first. */
  hasOnlyRead?(): boolean;
  /** Evicts the client. The implementation must release the allocation. */
  evict(): void;
}

export class Allocation {
  bytes = 0;
  stallMs = 0;
  lagMs = 0;
  delayMs = 0;
  /** The holder's `transferredBytes()` at the last tick. */
  transferredBytes: number | undefined;
  readonly pool: Pool;
  /** The client that holds the allocation. An allocation without a holder is never evicted. */
  readonly holder: Holder | undefined;

  constructor(pool: Pool, holder?: Holder) {
    this.pool = pool;
    this.holder = holder;
  }

  /** Sets the allocation's size without waiting, for memory that is already in use. */
  resize(bytes: number): void {
    if (bytes !== this.bytes) this.pool.charge(this, bytes - this.bytes);
  }

  /** Frees the allocation's memory, and cancels its pending reservation. */
  release(): void {
    this.pool.withdraw(this);
    this.resize(0);
  }
}

interface Reservation {
  readonly bytes: number;
  readonly granted: () => void;
}

interface Waiter {
  /** The pool's `blockedMs` when the request first began to wait. */
  readonly since: number;
  readonly resolve: () => void;
}

export class Pool {
  bytes = 0;
  /** The total time during which requests were waiting while slow readers alone filled the pool. */
  blockedMs = 0;
  /** The number of requests that wait in the throttle's own queue (throttle.ts). */
  throttledCount = 0;
  readonly limitBytes: number;
  readonly #defer: Timers['defer'];
  readonly #scheduleTick: () => void;
  readonly #allocations = new Set<Allocation>();
  /** All allocations that have called `reserve`, oldest first, and the reservations that are still waiting. */
  readonly #reservers = new Set<Allocation>();
  readonly #reservations = new Map<Allocation, Reservation>();
  readonly #awaitingSpace: Record<Use, Waiter[]> = { read: [], write: [] };
  /** The number of allocations that hold each shared chunk. */
  readonly #chunkRefCounts = new Map<Uint8Array, number>();
  #isAdmitting = false;

  /** When the pool calls `watch`, its owner must call `tick` periodically until `tick` returns false. */
  constructor(limitBytes: number, defer: Timers['defer'], watch: () => void) {
    this.limitBytes = limitBytes;
    this.#defer = defer;
    this.#scheduleTick = watch;
  }

  get waiters(): number {
    return (
      this.#reservations.size + this.#awaitingSpace.read.length + this.#awaitingSpace.write.length + this.throttledCount
    );
  }

  hasSpace(use: Use = 'read'): boolean {
    return this.bytes < waitThresholds[use] * this.limitBytes;
  }

  /**
   * Waits in FIFO order until the pool has space. It always defers, so that a reply that was just built is counted
   * first. A request that waits again passes as `since` the `blockedMs` from before its first wait.
   */
  space(since = this.blockedMs, use: Use = 'read'): Promise<void> {
    this.#admitSoon();
    return new Promise((resolve) => this.#awaitingSpace[use].push({ since, resolve }));
  }

  /** Grows an allocation to `bytes`. Returns false if it has to wait; `granted` is then called once it has grown. */
  reserve(allocation: Allocation, bytes: number, granted: () => void): boolean {
    this.#reservers.add(allocation);
    this.#reservations.delete(allocation);
    const isNextInLine = this.#reservations.size === 0 || this.#isOldest(allocation);
    if (bytes <= allocation.bytes || (isNextInLine && this.#grant(allocation, bytes))) return true;
    this.#reservations.set(allocation, { bytes, granted });
    this.#admitSoon();
    return false;
  }

  withdraw(allocation: Allocation): void {
    this.#reservations.delete(allocation);
    if (this.#reservers.delete(allocation) && this.#reservations.size > 0) this.#admitSoon();
  }

  /** Adds a chunk to an allocation, or removes it. The pool counts it once, however many allocations hold it. */
  share(allocation: Allocation, chunk: Uint8Array, change: 1 | -1): void {
    const oldRefCount = this.#chunkRefCounts.get(chunk) ?? 0;
    const newRefCount = oldRefCount + change;
    if (newRefCount > 0) this.#chunkRefCounts.set(chunk, newRefCount);
    else this.#chunkRefCounts.delete(chunk);
    this.charge(allocation, change * chunk.length, oldRefCount > 0 && newRefCount > 0 ? 0 : change * chunk.length);
  }

  charge(allocation: Allocation, bytes: number, poolBytes = bytes): void {
    allocation.bytes += bytes;
    this.bytes += poolBytes;
    if (allocation.bytes > 0) {
      this.#allocations.add(allocation);
      if (allocation.holder) this.#scheduleTick();
    } else {
      this.#allocations.delete(allocation);
      allocation.stallMs = allocation.lagMs = allocation.delayMs = 0;
      allocation.transferredBytes = undefined;
    }
    assert(allocation.bytes >= 0 && this.bytes >= 0, 'client memory: more is released than was allocated');
    assert(this.#allocations.size > 0 || this.bytes === 0, 'client memory: bytes are left without an allocation');
    if (bytes < 0 && this.waiters > this.throttledCount) this.#admitSoon();
  }

  #isOldest(allocation: Allocation): boolean {
    return this.#reservers.values().next().value === allocation;
  }

  #fits(allocation: Allocation, bytes: number): boolean {
    return this.bytes - allocation.bytes + bytes <= this.limitBytes || this.#isOldest(allocation);
  }

  #grant(allocation: Allocation, bytes: number): boolean {
    if (!this.#fits(allocation, bytes)) return false;
    allocation.resize(bytes);
    assert(
      this.bytes <= this.limitBytes || this.#isOldest(allocation),
      'client memory: a reservation exceeds the limit',
    );
    return true;
  }

  #admitSoon(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    this.#defer(() => this.#admit());
  }

  #admit(): void {
    this.#isAdmitting = false;
    for (const allocation of this.#reservers) {
      const reservation = this.#reservations.get(allocation);
      if (!reservation) continue;
      if (!this.#grant(allocation, Math.max(reservation.bytes, allocation.bytes))) break;
      this.#reservations.delete(allocation);
      reservation.granted();
    }
    for (const use of uses.filter((one) => this.hasSpace(one))) {
      for (const { resolve } of this.#awaitingSpace[use].splice(0, admitBatchSize)) resolve();
      if (this.#awaitingSpace[use].length > 0) this.#admitSoon();
    }
  }

  get #hasBlockedWaiters(): boolean {
    for (const [allocation, { bytes }] of this.#reservations) if (!this.#fits(allocation, bytes)) return true;
    return uses.some((use) => this.#awaitingSpace[use].length > 0 && !this.hasSpace(use));
  }

  /** The subscribers' allocations, largest first. */
  get subscribers(): Allocation[] {
    return [...this.#allocations].filter(({ holder }) => holder?.isSubscriber?.()).sort(largestFirst);
  }

  /**
   * Measures each holder's progress, and evicts stalled or slow holders if requests wait. Returns true if holders
   * remain.
   */
  tick(): boolean {
    const heldAllocations = [...this.#allocations].filter(({ holder }) => holder);
    const awaitedAllocations = heldAllocations.filter(measureProgress);
    const stalledAllocations = awaitedAllocations.filter(({ stallMs }) => stallMs >= maxStallMs);
    if (this.#hasBlockedWaiters) this.#limitSubscribers();
    for (const allocation of stalledAllocations.sort(largestFirst))
      if (allocation.bytes > 0 && this.#hasBlockedWaiters) evict(allocation);
    this.#limitSlowReaders(awaitedAllocations.filter(({ bytes, lagMs }) => bytes > 0 && lagMs >= minLagMs));
    return heldAllocations.length > 0;
  }

  #limitSlowReaders(slowAllocations: Allocation[]): void {
    if (!this.#hasBlockedWaiters || slowAllocations.reduce((sum, { bytes }) => sum + bytes, 0) < this.limitBytes)
      return;
    this.blockedMs += tickMs;
    const isOverdue = ({ since }: Waiter): boolean => this.blockedMs - since >= maxBlockedMs;
    const overdueUse = uses.find((use) => this.#awaitingSpace[use].some(isOverdue));
    if (!overdueUse || this.hasSpace(overdueUse)) return;
    // Evict all slow read-only clients at once, or waiting slow readers would take their places one by one. Evict a
    // writing client only if space is still short, because its reply may be the only copy of the data that it removed.
    for (const allocation of slowAllocations)
      if (allocation.bytes > 0 && allocation.holder!.hasOnlyRead?.()) evict(allocation);
    for (const allocation of slowAllocations.sort(largestFirst))
      if (allocation.bytes > 0 && !this.hasSpace(overdueUse)) evict(allocation);
  }

  #limitSubscribers(): void {
    let otherBytes = 0;
    for (const { holder, bytes } of this.#allocations) if (!holder?.isSubscriber?.()) otherBytes += bytes;
    if (otherBytes >= this.limitBytes) return;
    const laggingAllocations = this.subscribers.filter(({ holder }) => holder!.isAwaited());
    for (const allocation of laggingAllocations) allocation.delayMs += tickMs;
    for (const allocation of laggingAllocations) {
      if (allocation.delayMs < maxSubscriberDelayMs || !this.#hasBlockedWaiters) break;
      evict(allocation);
    }
  }
}

const largestFirst = (a: Allocation, b: Allocation): number => b.bytes - a.bytes;

function evict(allocation: Allocation): void {
  allocation.holder!.evict();
  assert(allocation.bytes === 0, 'client memory: an evicted holder keeps its allocation');
}

/** Updates an allocation's `stallMs` and `lagMs`. Returns whether the node is waiting for its client. */
function measureProgress(allocation: Allocation): boolean {
  const total = allocation.holder!.transferredBytes();
  const isAwaited = allocation.holder!.isAwaited();
  const [bytes, awaitedMs] = [total - (allocation.transferredBytes ?? total), isAwaited ? tickMs : 0];
  allocation.transferredBytes = total;
  allocation.stallMs = Math.min(Math.max(allocation.stallMs + awaitedMs - bytes / stallBytesPerMs, 0), maxStallMs);
  // The lag may be negative, because a socket accepts bytes in bursts.
  const lagMs = allocation.lagMs + awaitedMs - (targetReadTimeMs * bytes) / Math.max(allocation.bytes, 1);
  allocation.lagMs = Math.min(Math.max(lagMs, -maxLagMs), maxLagMs);
  return isAwaited;
}

/**
 * One budget of client memory: its leases, the requests that wait for it, and the rule for stalled clients.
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
 * A client should read its leased output within `targetReadTimeMs`. It counts as slow once it is `minLagMs` behind that
 * pace.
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

/** The client behind a lease. */
export interface Holder {
  /** Whether the lease is waiting for the client to send or read, rather than for the node. */
  isAwaited(): boolean;
  /** A running total of the bytes that the client has sent or read. */
  transferredBytes(): number;
  isSubscriber?(): boolean;
  /** Whether the client could get its output again by repeating a read. Such a client is evicted first. */
  hasOnlyRead?(): boolean;
  /** Evicts the client. The implementation must release the lease. */
  evict(): void;
}

export class Lease {
  bytes = 0;
  stallMs = 0;
  lagMs = 0;
  delayMs = 0;
  /** The holder's `transferredBytes()` at the last tick. */
  transferredBytes: number | undefined;
  readonly pool: Pool;
  /** The client that holds the lease. A lease without a holder is never evicted. */
  readonly holder: Holder | undefined;

  constructor(pool: Pool, holder?: Holder) {
    this.pool = pool;
    this.holder = holder;
  }

  /** Sets the lease's size without waiting, for memory that is already in use. */
  resize(bytes: number): void {
    if (bytes !== this.bytes) this.pool.charge(this, bytes - this.bytes);
  }

  /** Frees the lease's memory, and cancels its pending reservation. */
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
  readonly #leases = new Set<Lease>();
  /** All leases that have called `reserve`, oldest first, and the reservations that are still waiting. */
  readonly #reservers = new Set<Lease>();
  readonly #reservations = new Map<Lease, Reservation>();
  readonly #awaitingSpace: Record<Use, Waiter[]> = { read: [], write: [] };
  /** The number of leases that hold each shared chunk. */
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

  /** Grows a lease to `bytes`. Returns false if it has to wait; `granted` is then called once the lease has grown. */
  reserve(lease: Lease, bytes: number, granted: () => void): boolean {
    this.#reservers.add(lease);
    this.#reservations.delete(lease);
    const isNextInLine = this.#reservations.size === 0 || this.#isOldest(lease);
    if (bytes <= lease.bytes || (isNextInLine && this.#grant(lease, bytes))) return true;
    this.#reservations.set(lease, { bytes, granted });
    this.#admitSoon();
    return false;
  }

  withdraw(lease: Lease): void {
    this.#reservations.delete(lease);
    if (this.#reservers.delete(lease) && this.#reservations.size > 0) this.#admitSoon();
  }

  /** Adds a chunk to a lease, or removes it. The pool counts it once, however many leases hold it. */
  share(lease: Lease, chunk: Uint8Array, change: 1 | -1): void {
    const oldRefCount = this.#chunkRefCounts.get(chunk) ?? 0;
    const newRefCount = oldRefCount + change;
    if (newRefCount > 0) this.#chunkRefCounts.set(chunk, newRefCount);
    else this.#chunkRefCounts.delete(chunk);
    this.charge(lease, change * chunk.length, oldRefCount > 0 && newRefCount > 0 ? 0 : change * chunk.length);
  }

  charge(lease: Lease, bytes: number, poolBytes = bytes): void {
    lease.bytes += bytes;
    this.bytes += poolBytes;
    if (lease.bytes > 0) {
      this.#leases.add(lease);
      if (lease.holder) this.#scheduleTick();
    } else {
      this.#leases.delete(lease);
      lease.stallMs = lease.lagMs = lease.delayMs = 0;
      lease.transferredBytes = undefined;
    }
    assert(lease.bytes >= 0 && this.bytes >= 0, 'client memory: more is released than was leased');
    assert(this.#leases.size > 0 || this.bytes === 0, 'client memory: bytes are left without a lease');
    if (bytes < 0 && this.waiters > this.throttledCount) this.#admitSoon();
  }

  #isOldest(lease: Lease): boolean {
    return this.#reservers.values().next().value === lease;
  }

  #fits(lease: Lease, bytes: number): boolean {
    return this.bytes - lease.bytes + bytes <= this.limitBytes || this.#isOldest(lease);
  }

  #grant(lease: Lease, bytes: number): boolean {
    if (!this.#fits(lease, bytes)) return false;
    lease.resize(bytes);
    assert(this.bytes <= this.limitBytes || this.#isOldest(lease), 'client memory: a reservation exceeds the limit');
    return true;
  }

  #admitSoon(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    this.#defer(() => this.#admit());
  }

  #admit(): void {
    this.#isAdmitting = false;
    for (const lease of this.#reservers) {
      const reservation = this.#reservations.get(lease);
      if (!reservation) continue;
      if (!this.#grant(lease, Math.max(reservation.bytes, lease.bytes))) break;
      this.#reservations.delete(lease);
      reservation.granted();
    }
    for (const use of uses.filter((one) => this.hasSpace(one))) {
      for (const { resolve } of this.#awaitingSpace[use].splice(0, admitBatchSize)) resolve();
      if (this.#awaitingSpace[use].length > 0) this.#admitSoon();
    }
  }

  get #hasBlockedWaiters(): boolean {
    for (const [lease, { bytes }] of this.#reservations) if (!this.#fits(lease, bytes)) return true;
    return uses.some((use) => this.#awaitingSpace[use].length > 0 && !this.hasSpace(use));
  }

  /** The subscribers' leases, largest first. */
  get subscribers(): Lease[] {
    return [...this.#leases].filter(({ holder }) => holder?.isSubscriber?.()).sort(largestFirst);
  }

  /**
   * Measures each holder's progress, and evicts stalled or slow holders if requests wait. Returns true if holders
   * remain.
   */
  tick(): boolean {
    const heldLeases = [...this.#leases].filter(({ holder }) => holder);
    const awaitedLeases = heldLeases.filter(measureProgress);
    const stalledLeases = awaitedLeases.filter(({ stallMs }) => stallMs >= maxStallMs);
    if (this.#hasBlockedWaiters) this.#limitSubscribers();
    for (const lease of stalledLeases.sort(largestFirst)) if (lease.bytes > 0 && this.#hasBlockedWaiters) evict(lease);
    this.#limitSlowReaders(awaitedLeases.filter(({ bytes, lagMs }) => bytes > 0 && lagMs >= minLagMs));
    return heldLeases.length > 0;
  }

  #limitSlowReaders(slowLeases: Lease[]): void {
    if (!this.#hasBlockedWaiters || slowLeases.reduce((sum, { bytes }) => sum + bytes, 0) < this.limitBytes) return;
    this.blockedMs += tickMs;
    const isOverdue = ({ since }: Waiter): boolean => this.blockedMs - since >= maxBlockedMs;
    const overdueUse = uses.find((use) => this.#awaitingSpace[use].some(isOverdue));
    if (!overdueUse || this.hasSpace(overdueUse)) return;
    // Evict all slow read-only clients at once, or waiting slow readers would take their places one by one. Evict a
    // writing client only if space is still short, because its reply may be the only copy of the data that it removed.
    for (const lease of slowLeases) if (lease.bytes > 0 && lease.holder!.hasOnlyRead?.()) evict(lease);
    for (const lease of slowLeases.sort(largestFirst)) if (lease.bytes > 0 && !this.hasSpace(overdueUse)) evict(lease);
  }

  #limitSubscribers(): void {
    let otherBytes = 0;
    for (const { holder, bytes } of this.#leases) if (!holder?.isSubscriber?.()) otherBytes += bytes;
    if (otherBytes >= this.limitBytes) return;
    const laggingLeases = this.subscribers.filter(({ holder }) => holder!.isAwaited());
    for (const lease of laggingLeases) lease.delayMs += tickMs;
    for (const lease of laggingLeases) {
      if (lease.delayMs < maxSubscriberDelayMs || !this.#hasBlockedWaiters) break;
      evict(lease);
    }
  }
}

const largestFirst = (a: Lease, b: Lease): number => b.bytes - a.bytes;

function evict(lease: Lease): void {
  lease.holder!.evict();
  assert(lease.bytes === 0, 'client memory: an evicted holder keeps its lease');
}

/** Updates a lease's `stallMs` and `lagMs`. Returns whether the node is waiting for its client. */
function measureProgress(lease: Lease): boolean {
  const total = lease.holder!.transferredBytes();
  const isAwaited = lease.holder!.isAwaited();
  const [bytes, awaitedMs] = [total - (lease.transferredBytes ?? total), isAwaited ? tickMs : 0];
  lease.transferredBytes = total;
  lease.stallMs = Math.min(Math.max(lease.stallMs + awaitedMs - bytes / stallBytesPerMs, 0), maxStallMs);
  // The lag may be negative, because a socket accepts bytes in bursts.
  const lagMs = lease.lagMs + awaitedMs - (targetReadTimeMs * bytes) / Math.max(lease.bytes, 1);
  lease.lagMs = Math.min(Math.max(lagMs, -maxLagMs), maxLagMs);
  return isAwaited;
}

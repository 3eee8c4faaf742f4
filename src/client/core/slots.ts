/**
 * Limits the number of concurrent transactions.
 *
 * Invariant: each depth of nesting has `poolSize` slots of its own, so nesting is bounded, and cannot deadlock.
 *
 * A call's depth is known only if its caller is *followed* (callers.ts), which is costly. So a large pool keeps its
 * last slot free and follows nothing until it *stalls*: calls wait, and no outermost transaction has started or ended
 * for `stallMs`. The calls that unfollowed functions have made wait among the outermost ones. Once a followed function
 * has nested, all calls that may be such count as nested.
 *
 * A function can also await a transaction that another one has started, as through `cache.getOrSet`. Nothing tells that
 * call from an unrelated one. So after a long stall, the default pool counts all later calls as nested. The
 * awaited call may be anywhere among them, so they get more slots for as long as nothing moves. An explicit `poolSize`
 * is a limit, and causes a warning instead.
 */
import { onAbort, type Signal } from './abort.js';
import { Callers } from './callers.js';
import { cancelled } from './errors.js';
import type { Platform, Timer } from './platform.js';
import { SlotQueue } from './slot-queue.js';

const defaultSize = 64;
/** Smaller pools cannot spare a slot, so they always follow. */
const minUnfollowedSize = 16;
const stallMs = 100;
const longStallMs = 1_000;
/** How long a busy pool follows after a stall or a nested call. */
const followMs = 10_000;

export interface SlotRequest {
  /** Ends the wait. */
  readonly signal: Signal;
  readonly calledAtMs: number;
  /** Whether a deadline, which may be that of a signal, has aborted the request. */
  readonly hasTimedOut: boolean;
  /** Whether the transaction waits for its function, and not for the cluster. */
  readonly isInBody: boolean;
  /** Set by `Slots`: the time spent in the queue. It is infinite while the request is there. */
  waitedMs: number;
}

interface Ticket {
  readonly request: SlotRequest;
  readonly calledAtMs: number;
  /** The number of earlier requests. */
  readonly position: number;
  queue: SlotQueue<Ticket>;
  start(): void;
}

type Clock = Pick<Platform, 'now' | 'after'>;

const ignore = (): void => {};

export class Slots {
  readonly size: number;
  readonly #isLimit: boolean;
  readonly #clock: Clock;
  readonly #warn: ((text: string) => void) | undefined;
  readonly #callers = new Callers<Ticket>();
  readonly #outermost: SlotQueue<Ticket>;
  /** The queues by depth. */
  readonly #queues: SlotQueue<Ticket>[];
  /** The running outermost transactions, oldest first, each with the first position that it may have requested. */
  readonly #running = new Map<Ticket, number>();
  readonly #unfollowed = new Set<Ticket>();
  #requestCount = 0;
  #followsUntilMs = Number.NEGATIVE_INFINITY;
  #advancedAtMs = 0;
  #nestedAdvancedAtMs = 0;
  /** The slots that depth 1 has gained in the present stall. */
  #extraSlotCount = 0;
  #stallTimer: Timer | undefined;
  #hasNested = false;

  /** Without `size`, the pool has the default one. */
  constructor(size: number | undefined, clock: Clock, warn?: (text: string) => void) {
    this.size = size ?? defaultSize;
    this.#isLimit = size !== undefined;
    this.#clock = clock;
    this.#warn = warn;
    this.#outermost = new SlotQueue(0, () => (this.#follows ? this.size : this.size - 1), clock);
    this.#queues = [this.#outermost];
  }

  get hasWaiters(): boolean {
    return this.#outermost.waiters.size > 0;
  }

  get #mayStall(): boolean {
    return this.hasWaiters || (!this.#isLimit && (this.#queues[1]?.waiters.size ?? 0) > 0);
  }

  get #follows(): boolean {
    return this.size < minUnfollowedSize || (this.#followsUntilMs > 0 && this.#clock.now() < this.#followsUntilMs);
  }

  async run<R>(request: SlotRequest, work: () => Promise<R>): Promise<R> {
    if (request.signal.aborted) throw cancelled(request.signal);
    const caller = this.#callers.current.at(-1);
    if (caller) this.#onNestedCall();
    const queue = caller ? this.#queueAt(caller.queue.depth + 1) : this.#outermost;
    const ticket = { request, calledAtMs: request.calledAtMs, position: this.#requestCount++, queue, start: ignore };
    // Always yield, so that the calls of one burst precede all of their functions.
    await (queue.tryAcquire() || this.#wait(ticket));
    const startMs = this.#clock.now();
    try {
      return await (this.#begin(ticket, startMs) ? this.#callers.follow(ticket, work) : work());
    } finally {
      this.#end(ticket, startMs);
    }
  }

  #queueAt(depth: number): SlotQueue<Ticket> {
    this.#queues[depth] ??= new SlotQueue(
      depth,
      () => this.size + (depth === 1 ? this.#extraSlotCount : 0),
      this.#clock,
    );
    return this.#queues[depth];
  }

  #wait(ticket: Ticket): Promise<void> {
    const { request } = ticket;
    const sinceMs = this.#clock.now();
    request.waitedMs = Number.POSITIVE_INFINITY;
    ticket.queue.waiters.add(ticket);
    if (!this.#stallTimer && this.#mayStall) this.#checkStallIn(stallMs);
    return new Promise((resolve, reject) => {
      const stopListening = onAbort(request.signal, () => {
        ticket.queue.waiters.delete(ticket);
        if (request.hasTimedOut) ticket.queue.recordTimeout(ticket);
        reject(cancelled(request.signal));
      });
      ticket.start = () => {
        stopListening();
        request.waitedMs = this.#clock.now() - sinceMs;
        resolve();
      };
    });
  }

  /** Returns whether the transaction is followed. */
  #begin(ticket: Ticket, nowMs: number): boolean {
    if (ticket.queue.depth > 0) {
      this.#nestedAdvancedAtMs = nowMs;
      return true;
    }
    this.#advancedAtMs = nowMs;
    this.#running.set(ticket, this.#requestCount);
    if (this.#follows || this.#unfollowed.size === this.size - 1) return true;
    this.#unfollowed.add(ticket);
    return false;
  }

  #end(ticket: Ticket, startMs: number): void {
    const { request, queue } = ticket;
    const nowMs = this.#clock.now();
    if (this.#running.delete(ticket)) this.#advancedAtMs = nowMs;
    this.#extraSlotCount = 0;
    this.#unfollowed.delete(ticket);
    if (!request.signal.aborted) queue.recordUse(nowMs - startMs);
    else if (request.hasTimedOut && request.waitedMs > 0) queue.recordTimeout(ticket);
    queue.release();
    if (!this.#mayStall) this.#stopCheckingStalls();
    if (this.#outermost.usedCount === 0) this.#followsUntilMs = Number.NEGATIVE_INFINITY;
  }

  #onNestedCall(): void {
    this.#hasNested = true;
    this.#startFollowing();
    this.#nestCallsAfter(this.#unfollowed);
  }

  #startFollowing(): void {
    this.#followsUntilMs = this.#clock.now() + followMs;
    this.#outermost.advance();
  }

  /** Counts the waiting calls as nested that were made after the first of these transactions began. */
  #nestCallsAfter([first]: Iterable<Ticket>): void {
    if (!first) return;
    const firstPosition = this.#running.get(first)!;
    const nested = this.#queueAt(1);
    for (const ticket of this.#outermost.waiters) {
      if (ticket.position < firstPosition) continue;
      this.#outermost.waiters.delete(ticket);
      ticket.queue = nested;
      nested.waiters.add(ticket);
    }
    nested.advance();
  }

  /** The timer keeps the process alive, because the running functions may wait for nothing but the waiters. */
  #checkStallIn(ms: number): void {
    this.#stallTimer = this.#clock.after(ms, () => {
      this.#stallTimer = undefined;
      if (!this.#mayStall) return;
      const stalledMs = this.#clock.now() - this.#advancedAtMs;
      if (stalledMs >= stallMs) this.#onStall(stalledMs);
      if (this.#mayStall) this.#checkStallIn(stalledMs >= stallMs ? stallMs : Math.ceil(stallMs - stalledMs));
    });
  }

  #stopCheckingStalls(): void {
    this.#stallTimer?.cancel();
    this.#stallTimer = undefined;
  }

  #grow(): void {
    this.#nestCallsAfter(this.#running.keys());
    const nested = this.#queueAt(1);
    if (nested.waiters.size === 0 || this.#clock.now() - this.#nestedAdvancedAtMs < longStallMs) return;
    this.#extraSlotCount = nested.usedCount;
    nested.advance();
  }

  #onStall(stalledMs: number): void {
    this.#startFollowing();
    if (this.#hasNested && !this.#isLimit) this.#nestCallsAfter(this.#unfollowed);
    if (stalledMs < longStallMs || ![...this.#running.keys()].every(({ request }) => request.isInBody)) return;
    if (!this.#isLimit) this.#grow();
    else
      this.#warn?.(
        `the functions of ${this.size} transactions have filled poolSize for a second, and more transactions wait. ` +
          'If the functions await those, as with a nested transaction in cache.getOrSet, they block each other ' +
          'until their deadlines: raise poolSize, or leave it unset',
      );
  }
}

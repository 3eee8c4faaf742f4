/**
 * The slots of one depth of nesting (slots.ts), and the transactions that wait for them in call order.
 *
 * Under overload, each would start just before its deadline, and none would commit. So a waiter is passed over while it
 * is almost as old as the last one was when it timed out. That needs no deadline, which a signal would not tell: a
 * waiter that survives that age is served next. Always serving the newest first would starve callers that loop.
 */
import type { Platform } from './platform.js';

export interface Waiter {
  readonly calledAtMs: number;
  /** Called when the waiter has got a slot. */
  start(): void;
}

export class SlotQueue<W extends Waiter> {
  readonly depth: number;
  usedCount = 0;
  readonly waiters = new Set<W>();
  readonly #capacity: () => number;
  readonly #clock: Pick<Platform, 'now'>;
  /** 0 without overload, which ends when a slot is free or a waiter survives this age. */
  #timeoutAgeMs = 0;
  /** A moving average of the time for which a transaction that is not aborted uses its slot. */
  #meanUseMs = 0;

  constructor(depth: number, capacity: () => number, clock: Pick<Platform, 'now'>) {
    this.depth = depth;
    this.#capacity = capacity;
    this.#clock = clock;
  }

  /** Returns false if the caller has to wait. */
  tryAcquire(): boolean {
    if (this.waiters.size > 0 || this.usedCount >= this.#capacity()) return false;
    this.usedCount++;
    this.#timeoutAgeMs = 0;
    return true;
  }

  release(): void {
    this.usedCount--;
    this.advance();
  }

  /** Gives the free slots to waiters. */
  advance(): void {
    while (this.waiters.size > 0 && this.usedCount < this.#capacity()) {
      const next = this.#next();
      this.waiters.delete(next);
      this.usedCount++;
      next.start();
    }
  }

  recordUse(ms: number): void {
    this.#meanUseMs += (ms - this.#meanUseMs) / (this.#meanUseMs > 0 ? 8 : 1);
  }

  /** Called when a transaction that has waited here times out, whether or not it has started. */
  recordTimeout({ calledAtMs }: W): void {
    this.#timeoutAgeMs = this.#clock.now() - calledAtMs;
  }

  /** The oldest waiter that is not passed over, or else the newest. */
  #next(): W {
    const nowMs = this.#clock.now();
    let waiter!: W;
    for (waiter of this.waiters) {
      const leftMs = waiter.calledAtMs + this.#timeoutAgeMs - nowMs;
      // Timers have a resolution of a millisecond.
      if (leftMs < -1) this.#timeoutAgeMs = 0;
      if (leftMs < -1 || leftMs > 2 * this.#meanUseMs) break;
    }
    return waiter;
  }
}

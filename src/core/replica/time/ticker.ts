/**
 * Raft's ticks: two in each heartbeat interval. A leader has nothing to do between two heartbeats, so it takes both
 * ticks at once, and wakes up half as often. A tick is *late* if it comes much later than it should, because the
 * process or its machine stood still.
 */
import type { Timer, Timers } from '../../../shared/env/env.js';
import type { Raft } from '../../raft/raft.js';
import type { Role } from '../../raft/types.js';

/** Raft's ticks in one heartbeat interval. */
export const ticksPerHeartbeat = 2;
/** A tick is late if more than this many intervals have passed since the one before. */
const lateAfterIntervals = 2;

export class Ticker {
  readonly #timers: Timers;
  readonly #tickMs: number;
  readonly #onTick: () => void;
  #timer: Timer;
  /** The number of Raft ticks that each call of `onTick` delivers. */
  #ticksPerCall = 1;
  #tickedAt = 0;
  /** When the timer should fire next; not known before its first call. */
  #dueAt = Number.POSITIVE_INFINITY;

  /** The ticker calls `onTick` when ticks are due; `onTick` must call `deliverTicks`. */
  constructor(timers: Timers, heartbeatMs: number, onTick: () => void) {
    this.#timers = timers;
    this.#tickMs = heartbeatMs / ticksPerHeartbeat;
    this.#onTick = onTick;
    this.#timer = this.#startTimer();
  }

  #startTimer(): Timer {
    this.#dueAt = Number.POSITIVE_INFINITY;
    return this.#timers.every(this.#tickMs * this.#ticksPerCall, this.#onTick);
  }

  /** Gives Raft the ticks that are due. Returns how late they are, in ms. */
  deliverTicks(raft: Raft | undefined, now: number): number {
    const delayMs = Math.max(0, now - this.#dueAt);
    this.#dueAt = now + this.#tickMs * this.#ticksPerCall;
    const isTickLate = now - this.#tickedAt > lateAfterIntervals * this.#tickMs * this.#ticksPerCall;
    this.#tickedAt = now;
    for (let i = 0; i < this.#ticksPerCall; i++) raft?.tick(isTickLate);
    return delayMs;
  }

  /** Adjusts the interval to the node's new role. */
  adaptToRole(role: Role): void {
    const ticksPerCall = role === 'leader' ? ticksPerHeartbeat : 1;
    if (ticksPerCall === this.#ticksPerCall) return;
    this.#ticksPerCall = ticksPerCall;
    this.#timer.cancel();
    this.#timer = this.#startTimer();
  }

  stop(): void {
    this.#timer.cancel();
  }
}

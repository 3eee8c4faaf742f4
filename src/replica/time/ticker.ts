/**
 * Raft's ticks: two in each heartbeat interval. A leader has nothing to do between two heartbeats, so it takes both
 * ticks at once, and wakes up half as often. A tick is *late* if it comes much later than it should, because the
 * process or its machine stood still.
 */
import type { Timer, Timers } from '../../env/env.js';
import type { Raft } from '../../raft/raft.js';
import type { Role } from '../../raft/types.js';

/** Raft's ticks in one heartbeat interval. */
export const ticksPerHeartbeat = 2;
/** A tick is late if more than this many intervals have passed since the one before. */
const lateTicks = 2;

export class Ticker {
  readonly #timers: Timers;
  readonly #tickMs: number;
  readonly #act: () => void;
  #timer: Timer;
  /** Ticks for Raft in one call of `act`. */
  #atOnce = 1;
  #tickedAt = 0;
  /** When the timer should fire next; not known before its first call. */
  #dueAt = Number.POSITIVE_INFINITY;

  /** The ticker calls `act` when ticks are due; `act` must call `pass`. */
  constructor(timers: Timers, heartbeatMs: number, act: () => void) {
    this.#timers = timers;
    this.#tickMs = heartbeatMs / ticksPerHeartbeat;
    this.#act = act;
    this.#timer = this.#begin();
  }

  #begin(): Timer {
    this.#dueAt = Number.POSITIVE_INFINITY;
    return this.#timers.every(this.#tickMs * this.#atOnce, this.#act);
  }

  /** Gives Raft the ticks that are due. Returns how late they are, in ms. */
  pass(raft: Raft | undefined, now: number): number {
    const delayMs = Math.max(0, now - this.#dueAt);
    this.#dueAt = now + this.#tickMs * this.#atOnce;
    const late = now - this.#tickedAt > lateTicks * this.#tickMs * this.#atOnce;
    this.#tickedAt = now;
    for (let i = 0; i < this.#atOnce; i++) raft?.tick(late);
    return delayMs;
  }

  /** Adjusts the interval to the node's new role. */
  pace(role: Role): void {
    const atOnce = role === 'leader' ? ticksPerHeartbeat : 1;
    if (atOnce === this.#atOnce) return;
    this.#atOnce = atOnce;
    this.#timer.cancel();
    this.#timer = this.#begin();
  }

  stop(): void {
    this.#timer.cancel();
  }
}

/**
 * Batches request-response clients into the same replication cycle (group-commit.ts).
 *
 * Left alone, such clients fall into groups that take turns: the first to send again begins a cycle, and the others
 * wait for its end and then for their own. So once commands arrive during a cycle, the node *gathers*: it holds them
 * until that cycle ends, and then until each answered command has been followed by a new one, or a timer ends the wait.
 *
 * Independent arrivals do not follow replies, and gain nothing. Their waits end by the timer, so gathering pauses, for
 * longer each time. A lone client sends nothing during its own cycle, and so never starts it.
 *
 * Invariant: gathering only delays, by at most `stalledMs` (noticed at the next tick) and `maxWaitMs`.
 */

import type { Timer, Timers } from '../../shared/env/env.js';

/** Gathering is worthwhile only if at least this many requests are in flight or waiting. */
const minRequests = 8;
/** How long to wait for more commands, as a fraction of the last cycle's duration. A whole cycle would gain nothing. */
const waitShare = 0.85;
const minWaitMs = 1;
const maxWaitMs = 10;
/** A remaining wait below this counts as over, because so short a timer may not advance a simulated clock. */
const roundingMs = 1e-6;
/** Commands stop waiting for a replication cycle once it has taken this long. */
export const stalledMs = 50;
/**
 * A wait counts as failed if more than this many expected commands did not arrive: a quarter of the answered commands,
 * minus a margin for chance.
 */
const maxMissingCommands = (answeredCommands: number): number => answeredCommands / 4 - 4;
/** A successful wait earns one credit, and a failed one costs several. Gathering pauses below zero. */
const maxCredit = 12;
const failureCost = 3;
const minPauseCycles = 8;
const pauseGrowth = 8;
const maxPauseCycles = 256;
const maxPauseMs = 2_000;

export class Gathering {
  readonly #timers: Timers;
  readonly #wake: () => void;
  #isGathering = false;
  /** The newest cycle's command count, start time and duration (undefined while it is in flight). */
  #cycleCommands = 0;
  #cycleStartedAt = 0;
  #cycleMs: number | undefined = 0;
  /**
   * The newest cycle's request count. It can far exceed `#cycleCommands`, which counts a pipelined run as one command.
   */
  #cycleRequests = 0;
  /** The wait after a cycle ends once this many commands are queued (0 if not waiting), or at `#waitDeadline`. */
  #expectedCommands = 0;
  #waitDeadline = 0;
  #timer: Timer | undefined;
  #credit = 0;
  #pauseCycles = minPauseCycles;
  #pausedUntil = Number.NEGATIVE_INFINITY;

  constructor(timers: Timers, wake: () => void) {
    this.#timers = timers;
    this.#wake = wake;
  }

  get isInFlight(): boolean {
    return this.#cycleMs === undefined;
  }

  /** Called when a cycle begins. A run counts as one command, but may have any number of requests. */
  onCycleStart(now: number, commands: number, requests: number): void {
    this.stop();
    this.#cycleCommands = commands;
    this.#cycleRequests = requests;
    this.#cycleStartedAt = now;
    this.#cycleMs = undefined;
  }

  /** Called when the newest cycle is answered. `waitingCommands` is the number of commands queued for the next one. */
  onCycleEnd(now: number, waitingCommands: number): void {
    this.#cycleMs = now - this.#cycleStartedAt;
    if (!this.#isGathering) return;
    this.#expectedCommands = waitingCommands + this.#cycleCommands;
    this.#waitDeadline = now + Math.min(Math.max(waitShare * this.#cycleMs, minWaitMs), maxWaitMs);
    if (this.#cycleRequests + waitingCommands < minRequests) this.#recordFailedWait(now);
  }

  /** Whether the `waitingCommands` commands should be held back longer. */
  holds(now: number, waitingCommands: number): boolean {
    if (waitingCommands === 0) return false;
    if (!this.isInFlight)
      return this.#expectedCommands > 0 && this.#awaitsMore(now, this.#expectedCommands - waitingCommands);
    if (now - this.#cycleStartedAt >= stalledMs) this.#isGathering = false;
    else if (now >= this.#pausedUntil && this.#cycleRequests + waitingCommands >= minRequests) this.#isGathering = true;
    return this.#isGathering;
  }

  #awaitsMore(now: number, missingCommands: number): boolean {
    if (missingCommands > 0 && this.#waitDeadline - now > roundingMs) {
      this.#timer ??= this.#timers.after(this.#waitDeadline - now, this.#onTimeout);
      return true;
    }
    this.stop();
    if (missingCommands <= 0) this.#recordSuccessfulWait();
    else if (missingCommands > maxMissingCommands(this.#cycleCommands)) this.#recordFailedWait(now);
    else this.#isGathering = false;
    return false;
  }

  /** Wakes the loop. Real timers may fire up to 1 ms early, in which case `holds` sets a new timer. */
  readonly #onTimeout = (): void => {
    this.#timer = undefined;
    this.#wake();
  };

  #recordSuccessfulWait(): void {
    if (this.#credit < maxCredit) this.#credit++;
    else this.#pauseCycles = minPauseCycles;
  }

  #recordFailedWait(now: number): void {
    this.stop();
    this.#isGathering = false;
    this.#credit -= failureCost;
    if (this.#credit >= 0) return;
    this.#credit = 0;
    this.#pausedUntil = now + Math.min(this.#pauseCycles * Math.max(this.#cycleMs!, minWaitMs), maxPauseMs);
    this.#pauseCycles = Math.min(pauseGrowth * this.#pauseCycles, maxPauseCycles);
  }

  /** Ends the present wait. */
  stop(): void {
    this.#expectedCommands = 0;
    this.#timer?.cancel();
    this.#timer = undefined;
  }
}

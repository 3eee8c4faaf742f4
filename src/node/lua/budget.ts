/**
 * What one script may use up, or all scripts of an EXEC. The node does nothing else meanwhile, so it must take much
 * less time than followers wait for their leader.
 *
 * Steps are the same on every machine, and bound memory too. The clock is for a slow or busy machine, and for work that
 * counts as too few steps.
 */
import { ScriptEnd } from './values.js';

/** A step is about the time of a simple statement, and other work counts as several. */
export const mostSteps = 5_000_000;
/** The collection of garbage may add half as much. */
const mostMs = 150;
const stepsPerLook = 2_000;
/** No more counts between two looks at the clock: one pause of the whole process must not end a short script. */
const mostMsPerLook = 75;

export class Budget {
  steps = 0;
  /** The limit that was passed, with its unit. */
  passed: string | undefined;
  readonly #time: () => number;
  #nextLook = stepsPerLook;
  #lookedAt: number;
  #ms = 0;

  /** `time`: the monotonic clock, ms. */
  constructor(time = () => 0) {
    this.#time = time;
    this.#lookedAt = time();
  }

  spend(steps: number): void {
    this.steps += steps;
    // No comparison with NaN is true.
    if (!(this.steps <= this.#nextLook)) this.#look();
  }

  #look(): void {
    const now = this.#time();
    this.#ms += Math.min(now - this.#lookedAt, mostMsPerLook);
    this.#lookedAt = now;
    if (!(this.steps <= mostSteps)) this.passed = `${mostSteps} steps`;
    else if (this.#ms >= mostMs) this.passed = `${mostMs} ms`;
    if (this.passed) throw new ScriptEnd(`the script took more than ${this.passed}`);
    this.#nextLook = Math.min(this.steps + stepsPerLook, mostSteps);
  }
}

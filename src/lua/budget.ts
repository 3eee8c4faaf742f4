/**
 * What one run of a script may use up, or of all scripts of an EXEC. A step is about the time of a simple statement,
 * and other work counts as several. Steps are the same on every machine, however busy it is.
 */
import { ScriptEnd } from './values.js';

/** The run has used up its budget. The script may still succeed with a larger one. */
export class Overrun extends ScriptEnd {}

/** What a thread for scripts offers, and the node's own thread does not. */
export interface OwnThread {
  /** How deep calls may nest. */
  readonly depth: number;
  /** Is asked every few milliseconds, with the steps so far. */
  mayGoOn(steps: number): boolean;
}

const stepsPerLook = 50_000;

export class Budget {
  steps = 0;
  readonly thread: OwnThread | undefined;
  /** Ends a run whose steps take too long. */
  readonly isLate: () => boolean;
  readonly #maxSteps: number;
  #nextLook = 0;

  constructor(maxSteps: number, thread?: OwnThread, isLate = () => false) {
    this.#maxSteps = maxSteps;
    this.isLate = isLate;
    this.thread = thread;
  }

  spend(steps: number): void {
    this.steps += steps;
    // No comparison with NaN is true.
    if (!(this.steps <= this.#nextLook)) this.#look();
  }

  /** Spends steps, and checks the limits however few they are. */
  settle(steps: number): void {
    this.steps += steps;
    this.#look();
  }

  /** Follows work whose time depends on the data more than its steps do. */
  checkClock(): void {
    if (this.isLate()) throw new Overrun();
  }

  #look(): void {
    this.checkClock();
    if (!(this.steps <= this.#maxSteps) || this.thread?.mayGoOn(this.steps) === false) throw new Overrun();
    this.#nextLook = Math.min(this.steps + stepsPerLook, this.#maxSteps);
  }
}

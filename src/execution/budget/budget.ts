/**
 * The instruction budget of one script, or of all scripts of an EXEC. A step is about the time of a simple statement,
 * and other work counts as several. Steps are the same on every machine, however busy it is.
 *
 * Commands and etcd's requests count their work in the same steps (deferred-cost.ts). A request that overruns its
 * budget on the node's own thread runs again on a worker thread.
 */

/** An error that ends the script and that `pcall` cannot catch. */
export class ScriptEnd extends Error {}

/** The script has used up its instruction budget. It may still succeed with a larger one. */
export class Overrun extends ScriptEnd {}

/** Extra capabilities of a script's worker thread, which the node's own thread lacks. */
export interface OwnThread {
  /** Maximum call depth. */
  readonly depth: number;
  /** Maximum length of a string, if that is more than on the node's thread. */
  readonly stringBytes?: number;
  /** Polled every few milliseconds, with the steps so far. */
  mayContinue(steps: number): boolean;
}

const stepsPerCheck = 50_000;

export class Budget {
  steps = 0;
  readonly thread: OwnThread | undefined;
  /** Returns true if the script has taken too much time, which ends it. */
  readonly isLate: () => boolean;
  #maxSteps: number;
  #nextCheck = 0;

  constructor(maxSteps: number, thread?: OwnThread, isLate = () => false) {
    this.#maxSteps = maxSteps;
    this.isLate = isLate;
    this.thread = thread;
  }

  spend(steps: number): void {
    this.steps += steps;
    // Negated, so that NaN also triggers the check.
    if (!(this.steps <= this.#nextCheck)) this.#check();
  }

  /** Spends steps and always checks the limits. */
  settle(steps: number): void {
    this.steps += steps;
    this.#check();
  }

  /** Runs `work`, which executes a script. A subclass may raise the step limit meanwhile. */
  scripting<T>(work: () => T): T {
    return work();
  }

  protected limitTo(maxSteps: number): void {
    this.#maxSteps = maxSteps;
    this.#nextCheck = Math.min(this.#nextCheck, maxSteps);
  }

  /** Runs `work`, which compiles a script for the cache. A subclass may exclude that time from its time limit. */
  compiling<T>(work: () => T): T {
    return work();
  }

  /** Throws Overrun if the time limit has passed. Call it after work that may take longer than its steps suggest. */
  checkClock(): void {
    if (this.isLate()) throw new Overrun();
  }

  #check(): void {
    this.checkClock();
    if (!(this.steps <= this.#maxSteps) || this.thread?.mayContinue(this.steps) === false) throw new Overrun();
    this.#nextCheck = Math.min(this.steps + stepsPerCheck, this.#maxSteps);
  }
}

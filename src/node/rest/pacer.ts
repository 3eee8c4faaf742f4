/**
 * Lets long responses yield to new connections. Node.js 20 accepts one connection per event loop iteration. If every
 * response advanced in every iteration, the node would accept connections only as fast as it completes responses, and a
 * small request would wait in the listen queue until all requests before it were answered.
 *
 * Watches also share one budget for each iteration. A reader that does not read still takes megabytes, until the
 * buffers of its socket are full, and all readers of a prefix get their changes at the same moment.
 */
import { setImmediate } from 'node:timers/promises';
import { Fifo } from '../../shared/base/fifo.js';

/** The limits of one pause, so that a steady stream of connections cannot starve a response. */
export const maxPauseAccepts = 32;
export const maxPauseMs = 500;
/** The bytes of replies that all watches together turn into events in one iteration: a few milliseconds of work. */
export const watchBudgetBytes = 131_072;

export class Pacer {
  readonly #now: () => number;
  #hasAccepted = false;
  /** All responses share one pause. Otherwise the work of one would use up the pause of another. */
  #pause: Promise<void> | undefined;

  readonly #turns = new Fifo<{ readonly bytes: number; readonly resolve: () => void }>();
  #isServing = false;

  constructor(now: () => number) {
    this.#now = now;
  }

  onAccept(): void {
    this.#hasAccepted = true;
  }

  /** Yields to the event loop until an iteration accepts no connection, or the pause reaches a limit. */
  pause(): Promise<void> {
    this.#pause ??= this.#awaitAccepts();
    return this.#pause;
  }

  /** Resolves when the budget allows work on `bytes`, in the order of the calls. */
  turn(bytes: number): Promise<void> {
    return new Promise((resolve) => {
      this.#turns.push({ bytes, resolve });
      if (!this.#isServing) void this.#serveTurns();
    });
  }

  async #serveTurns(): Promise<void> {
    this.#isServing = true;
    for (let budget = watchBudgetBytes; this.#turns.length > 0; budget = watchBudgetBytes) {
      for (; budget > 0 && this.#turns.length > 0; this.#turns.shift()!.resolve()) budget -= this.#turns.first!.bytes;
      await this.pause();
    }
    this.#isServing = false;
  }

  async #awaitAccepts(): Promise<void> {
    await setImmediate();
    // The time counts from here, because the other responses were still writing until now.
    const deadline = this.#now() + maxPauseMs;
    for (let n = 0; this.#hasAccepted && n < maxPauseAccepts && this.#now() < deadline; n++) {
      this.#hasAccepted = false;
      await setImmediate();
    }
    this.#pause = undefined;
  }
}

/**
 * Lets long responses yield to new connections. Node.js 20 accepts one connection per event loop iteration. If every
 * response advanced in every iteration, the node would accept connections only as fast as it completes responses, and a
 * small request would wait in the listen queue until all requests before it were answered.
 */
import { setImmediate } from 'node:timers/promises';

/** The limits of one pause, so that a steady stream of connections cannot starve a response. */
export const maxPauseAccepts = 32;
export const maxPauseMs = 500;

export class Pacer {
  readonly #now: () => number;
  #hasAccepted = false;
  /** All responses share one pause. Otherwise the work of one would use up the pause of another. */
  #pause: Promise<void> | undefined;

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

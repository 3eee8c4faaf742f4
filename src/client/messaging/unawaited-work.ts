/**
 * Warns of a loop that starts work on an entry without awaiting it, as `Readable.from(…).forEach` does. Renewal ends
 * with the loop's body, so that entry comes again while the work still runs.
 */
import type { Timer } from '../core/platform.js';
import type { Consumer } from './consumer.js';

/** Bounds the reads that a fast loop causes. */
const maxChecks = 32;
const advice = 'work that the body does not await gets no renewal, so use work() for concurrency';

export class UnawaitedWork {
  readonly #consumer: Consumer;
  readonly #claimAfterMs: number;
  readonly #checks = new Set<Timer>();
  /** Runs from the start of a body until the event loop's next timers. */
  #firstTick: Timer | undefined;

  constructor(consumer: Consumer, claimAfterMs: number) {
    this.#consumer = consumer;
    this.#claimAfterMs = claimAfterMs;
  }

  onBodyStart(): void {
    this.#firstTick = this.#consumer.after(0, () => {
      this.#firstTick = undefined;
    });
  }

  onBodyEnd(id: string): void {
    this.#firstTick?.cancel();
    if (!this.#firstTick || this.#checks.size === maxChecks) return;
    const check = this.#consumer.after(this.#claimAfterMs / 2, async () => {
      if ((await this.#consumer.pendingIfReachable(id))?.length)
        this.#consumer.warn('unawaited', `the loop continued at once, and entry ${id} is still pending; ${advice}`);
      this.#checks.delete(check);
    });
    this.#checks.add(check);
  }

  end(): void {
    for (const check of this.#checks) check.cancel();
  }
}

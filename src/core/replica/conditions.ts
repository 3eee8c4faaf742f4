/** Waits for conditions that only the node's loop makes true, so they are checked once an iteration, not polled. */
import type { Timers } from '../../shared/env/env.js';

export class Conditions {
  readonly #timers: Timers;
  readonly #waiters = new Map<() => void, () => boolean>();

  constructor(timers: Timers) {
    this.#timers = timers;
  }

  /** Resolves when the condition holds, or after `maxMs`. */
  async until(condition: () => boolean, maxMs: number): Promise<void> {
    if (condition()) return;
    await new Promise<void>((resolve) => {
      const end = (): void => {
        timer.cancel();
        this.#waiters.delete(end);
        resolve();
      };
      const timer = this.#timers.after(maxMs, end);
      this.#waiters.set(end, condition);
    });
  }

  check(): void {
    if (this.#waiters.size > 0) for (const [end, condition] of this.#waiters) if (condition()) end();
  }
}

/** Wakes the node when the wait of a CHANGES is over. Waiting clients keep the node no busier than this one timer. */

import type { Timer } from '../../env/env.js';
import type { PartHost } from '../../replica/host.js';

export class WaitTimer {
  readonly #host: PartHost;
  #timer: Timer | undefined;
  #due = Number.POSITIVE_INFINITY;

  constructor(host: PartHost) {
    this.#host = host;
  }

  /** Call it at the end of each loop iteration. A timer for an earlier time stays: then this sets the next one. */
  look(): void {
    const host = this.#host;
    const due = host.store.waitsDue;
    if (due >= this.#due) return;
    this.stop();
    this.#due = due;
    this.#timer = host.env.timers.after(Math.max(0, Math.ceil(due - host.now())), () => {
      this.#due = Number.POSITIVE_INFINITY;
      host.wake();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}

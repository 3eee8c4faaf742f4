/** Wakes the node when a CHANGES wait times out. All waiting clients share this one timer. */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Timer } from '../../../shared/env/env.js';

export class WaitTimer {
  readonly #replica: ReplicaApi;
  #timer: Timer | undefined;
  #dueAtMs = Number.POSITIVE_INFINITY;

  constructor(replica: ReplicaApi) {
    this.#replica = replica;
  }

  /** Called at the end of each loop iteration. Sets the timer, unless an earlier one is pending. */
  tick(): void {
    const replica = this.#replica;
    const dueAtMs = replica.store.nextWaitDeadline;
    if (dueAtMs >= this.#dueAtMs) return;
    this.stop();
    this.#dueAtMs = dueAtMs;
    this.#timer = replica.env.timers.after(Math.max(0, Math.ceil(dueAtMs - replica.now())), () => {
      this.#dueAtMs = Number.POSITIVE_INFINITY;
      replica.wake();
    });
  }

  stop(): void {
    this.#timer?.cancel();
  }
}

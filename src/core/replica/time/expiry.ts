/**
 * Removes expired keys while nothing is written. Log time moves with entries, and each entry removes a bounded number
 * of expired keys. So the leader appends an empty entry when the earliest deadline is due, and more while expired keys
 * remain.
 *
 * Invariants: only the leader appends, only once its log time has reached the deadline, and only one such entry at a
 * time. There is at most one timer, and none without deadlines.
 */

import type { Timer } from '../../../shared/env/env.js';
import type { Consensus } from '../consensus.js';
import type { ReplicaCore } from '../host.js';

interface Dependencies extends Pick<ReplicaCore, 'store' | 'env' | 'wake'> {
  readonly consensus: Pick<Consensus, 'leading' | 'proposeEmpty'>;
}

/** The maximum timer delay, because a deadline may be centuries away. */
const maxTimerMs = 3_600_000;

export class ExpiryClock {
  readonly #replica: Dependencies;
  #entryInFlight: { readonly term: number; readonly index: number } | undefined;
  #timer: { readonly handle: Timer; readonly deadline: number } | undefined;

  constructor(replica: Dependencies) {
    this.#replica = replica;
  }

  /**
   * At the end of each loop iteration: appends an entry if the earliest deadline is due, and otherwise sets a timer for
   * it.
   */
  tick(): void {
    const { store, consensus } = this.#replica;
    const deadline = store.earliestDeadline;
    const leaderState = deadline === undefined ? undefined : consensus.leading();
    if (deadline === undefined || leaderState === undefined) return;
    if (deadline > leaderState.logTime) {
      this.#wait(deadline, deadline - leaderState.logTime);
      return;
    }
    const { term } = leaderState;
    if (this.#entryInFlight?.term === term && store.applied < this.#entryInFlight.index) return;
    const index = consensus.proposeEmpty();
    this.#entryInFlight = index === undefined ? undefined : { term, index };
  }

  /** Sets the timer for `deadline`, unless an earlier timer is pending. Each `tick` sets the next timer. */
  #wait(deadline: number, ms: number): void {
    if (this.#timer !== undefined && this.#timer.deadline <= deadline) return;
    this.stop();
    const handle = this.#replica.env.timers.after(Math.min(ms, maxTimerMs), () => {
      this.#timer = undefined;
      this.#replica.wake();
    });
    this.#timer = { handle, deadline };
  }

  stop(): void {
    this.#timer?.handle.cancel();
    this.#timer = undefined;
  }
}

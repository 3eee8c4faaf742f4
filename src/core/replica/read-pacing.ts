/**
 * Bounds the work of deferred reads, such as listings, during a commit.
 *
 * Their slices follow each other without a gap, so the node's thread never sleeps. On a machine without a spare core,
 * the thread that writes the log may then wait for the scheduler's next tick, which is several commits long. So after a
 * few slices within one commit, reads pause until it is applied.
 *
 * Invariants: reads pause once in a commit, for about `maxPauseMs`. Over time, they pause for at most `maxPausedShare`
 * of it, however slow the commits are.
 */
import type { Timer } from '../../shared/env/env.js';
import type { ReplicaCore } from './host.js';

const slicesPerCommit = 2;
const maxPauseMs = 1;
const maxPausedShare = 1 / 6;
/** The most pause time that can be saved up, or owed. */
const maxCreditMs = 4;

export class ReadPacing {
  readonly #replica: Pick<ReplicaCore, 'env' | 'wake' | 'log' | 'store'>;
  /** The applied index, and the slices until the pause of the commit after it. Infinite once that pause is over. */
  #applied = 0;
  #slicesLeft = slicesPerCommit;
  #creditMs = 0;
  #checkedAt = 0;
  /** Set during a pause. */
  #timer: Timer | undefined;

  constructor(replica: Pick<ReplicaCore, 'env' | 'wake' | 'log' | 'store'>) {
    this.#replica = replica;
  }

  /** Whether the next slice must wait. The node wakes up when the pause ends. */
  pauses(now: number): boolean {
    const { env, store } = this.#replica;
    this.#settleCredit(now);
    if (store.applied !== this.#applied) {
      this.#applied = store.applied;
      this.#slicesLeft = slicesPerCommit;
      this.#timer?.cancel();
      this.#timer = undefined;
    }
    if (this.#slicesLeft <= 0 && this.#creditMs > 0) this.#timer ??= env.timers.after(maxPauseMs, this.#endPause);
    return this.#timer !== undefined;
  }

  /** Called after a slice that has left reads waiting. */
  onFullSlice(): void {
    if (this.#replica.log.lastIndex() > this.#applied) this.#slicesLeft--;
  }

  #settleCredit(now: number): void {
    const change = (now - this.#checkedAt) * (this.#timer ? maxPausedShare - 1 : maxPausedShare);
    this.#creditMs = Math.max(-maxCreditMs, Math.min(this.#creditMs + change, maxCreditMs));
    this.#checkedAt = now;
  }

  readonly #endPause = (): void => {
    this.#settleCredit(this.#replica.env.clock.monotonic());
    this.#timer = undefined;
    this.#slicesLeft = Number.POSITIVE_INFINITY;
    this.#replica.wake();
  };
}

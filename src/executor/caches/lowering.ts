/**
 * A lower memory limit would refuse writes until the caches have shrunk. So it is first announced in the settings. The
 * leader evicts for it, while the old limit still applies to writes, and then sets it. A new leader goes on with that.
 *
 * Invariant: the evictor holds writes to the new limit before its entry is appended.
 */

import { MIB } from '../../base/sizes.js';
import type { ReplicaApi } from '../../replica/api.js';
import { type Goal, limitGoal } from '../../replica/membership/changes.js';
import { nextLimitIn } from '../../replica/settings.js';

export class Lowering {
  readonly targetLimit: number;
  /** Writes wait while the data exceeds this size. It falls more slowly than rounds evict, so only a flood waits. */
  allowedBytes: number;
  #isFinishing = false;

  constructor(targetLimit: number, usedBytes: number) {
    this.targetLimit = targetLimit;
    this.allowedBytes = Math.max(targetLimit, usedBytes + 16 * MIB);
  }

  /** Lowers the threshold after a round has evicted `bytes`. A large collection frees its bytes only later. */
  onEvicted(bytes: number): void {
    this.allowedBytes = Math.max(this.targetLimit, this.allowedBytes - Math.min(bytes, MIB) / 2);
  }

  /** Sets the limit, unless another one has been asked for by then. */
  finish({ store, changes, wake }: ReplicaApi): void {
    if (this.#isFinishing) return;
    [this.#isFinishing, this.allowedBytes] = [true, this.targetLimit];
    const goal: Goal = (members) =>
      nextLimitIn(store) === this.targetLimit ? limitGoal(store, this.targetLimit)(members) : { kind: 'reached' };
    changes.add(goal, () => {
      this.#isFinishing = false;
    });
    wake();
  }
}

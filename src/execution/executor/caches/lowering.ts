/**
 * Lowers the memory limit gradually, so that writes are not rejected while the caches shrink. The new limit is first
 * announced in the settings. The leader, or its successor, evicts down to it and then puts it into effect.
 *
 * Invariant: the evictor enforces the new limit on writes before the entry that sets the limit is appended.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { type Goal, limitGoal } from '../../../core/replica/membership/changes.js';
import { nextLimitIn } from '../../../core/replica/settings.js';
import { MIB } from '../../../shared/base/sizes.js';

export class Lowering {
  readonly targetLimit: number;
  /** Writes wait while the data exceeds this size. It drops at half the eviction rate, so only heavy writing waits. */
  allowedBytes: number;
  #isFinishing = false;

  constructor(targetLimit: number, usedBytes: number) {
    this.targetLimit = targetLimit;
    this.allowedBytes = Math.max(targetLimit, usedBytes + 16 * MIB);
  }

  /** Lowers `allowedBytes` after a round has evicted `bytes`. A large collection frees its bytes only later. */
  onEvicted(bytes: number): void {
    this.allowedBytes = Math.max(this.targetLimit, this.allowedBytes - Math.min(bytes, MIB) / 2);
  }

  /** Puts the target limit into effect, unless a different limit has been requested meanwhile. */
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

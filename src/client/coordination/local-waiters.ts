/** One client's attempts at one lock, until each holds it or gives up. Only the oldest lists and watches. */

import type { Core } from '../core/core.js';
import { perClient } from '../core/per-client.js';
import { takeTurn } from '../messaging/waiting.js';
import type { Listing } from './queue-listing.js';

const waitersOf = perClient(() => new Map<string, LocalWaiters>());

export class LocalWaiters {
  count = 0;
  /** The latest listing that has granted the lock. It may grant it to the next waiters too, without a request. */
  grantingListing: Listing | undefined;

  /** Runs an attempt. `turn` resolves when the attempt is the oldest one. */
  static async run<R>(
    core: Core,
    signal: AbortSignal,
    name: string,
    attempt: (waiters: LocalWaiters, turn: Promise<unknown>) => Promise<R>,
  ): Promise<R> {
    const all = waitersOf(core);
    const waiters = all.get(name) ?? new LocalWaiters();
    all.set(name, waiters);
    waiters.count++;
    // Writes take effect in call order, so the turns are in the order of the tokens, and cannot deadlock.
    const turn = takeTurn(core, signal, `lock ${name}`);
    const endTurn = turn.catch(() => undefined);
    try {
      return await attempt(waiters, turn);
    } finally {
      if (--waiters.count === 0) all.delete(name);
      void endTurn.then((end) => end?.());
    }
  }
}

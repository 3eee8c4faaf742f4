/**
 * The counters of the declared keys that a round has written. The stores count only when they apply the round, but its
 * later requests need the same numbers.
 *
 * Invariant: these equal what the stores will write (src/core/store/twin/history.ts).
 */
import { type Declaration, declarationOf } from '../../../core/store/history.js';
import { assert } from '../../../shared/base/assert.js';
import type { Effect, Item } from '../layer.js';
import type { Counters, HistoryReader } from './reader.js';

interface Written {
  readonly revision: number;
  /** Undefined if the key is older than the round. */
  readonly creation: number | undefined;
  /** The writes since its creation, or since the round began. */
  readonly count: number;
  readonly isLeased: boolean;
}

export class RoundCounters {
  readonly #written = new Map<string, Written>();

  /** Notes the effects of an accepted request. Returns whether any of them is on a declared key. */
  note(effects: readonly Effect[], declared: readonly Declaration[], revision: number): boolean {
    let hasAny = false;
    for (const { key, oldDeadline, isLeased = false } of effects) {
      if (!declarationOf(declared, key)) continue;
      assert((this.#written.get(key)?.revision ?? 0) <= revision, 'history: a round counts writes out of order');
      const earlier = oldDeadline === undefined ? { creation: revision, count: 0 } : this.#written.get(key);
      this.#written.set(key, { revision, creation: earlier?.creation, count: (earlier?.count ?? 0) + 1, isLeased });
      hasAny = true;
    }
    return hasAny;
  }

  /** The counters of a key that exists. `reader` reads the store beneath the round. */
  of(key: string, item: Item, reader: HistoryReader): Counters {
    const written = this.#written.get(key);
    if (!written) return reader.countersOf(key, item.revision!);
    const { revision, creation, count, isLeased } = written;
    const base = creation === undefined ? reader.present(key)! : { creation, version: 0 };
    return { revision, creation: base.creation, version: base.version + count, isLeased };
  }
}

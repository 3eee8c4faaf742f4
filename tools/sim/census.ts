/** Counts how often the code paths for large requests run, which replies do not reveal. It checks nothing. */

import type { Entry } from '../../src/core/raft/types.js';
import { versionSetBy } from '../../src/core/replica/membership/versions.js';
import { ValueType } from '../../src/core/store/collections.js';
import { EffectCode, EffectReader, isRound, readRound } from '../../src/core/store/rounds.js';
import type { Store } from '../../src/core/store/store.js';
import { readResults, splitResults } from '../../src/execution/executor/batch.js';
import { LARGE_VERSION } from '../../src/shared/protocol/data-versions.js';

export class LargeRequestStats {
  readonly counts = {
    chains: 0,
    'chains of several pieces': 0,
    'chains interrupted': 0,
    'footprints reserved': 0,
    'requests parked': 0,
    'plain writes held': 0,
    'log times held': 0,
    'large strings written': 0,
    'subtrees cut': 0,
    'upgrades to large requests': 0,
  };
  readonly #isUpgraded: boolean;
  /** The chains that leaders have appended, by their first index. */
  readonly #chains = new Map<number, { readonly term: number; readonly end: number }>();

  /** `isUpgraded` means that the run begins on an older version. */
  constructor(isUpgraded: boolean) {
    this.#isUpgraded = isUpgraded;
  }

  /** Called when a leader appends entries. */
  appended(entries: readonly Entry[]): void {
    for (const entry of entries) {
      this.#countInterrupted(entry);
      if (isRound(entry.bytes)) this.#countRound(entry);
      else if (this.#isUpgraded && (versionSetBy(entry) ?? 0) >= LARGE_VERSION)
        this.counts['upgrades to large requests']++;
    }
  }

  /** Whether a log that ends with this entry has only a part of a chain. */
  isInChain({ index, term }: Entry): boolean {
    return [...this.#chains].some(([first, chain]) => chain.term === term && first <= index && index < chain.end);
  }

  #countInterrupted({ index, term }: Entry): void {
    for (const [first, chain] of this.#chains) {
      if (chain.term >= term) continue;
      if (first < index && index <= chain.end) this.counts['chains interrupted']++;
      this.#chains.delete(first);
    }
  }

  #countRound({ index, term, bytes }: Entry): void {
    const { counts } = this;
    const { origins, pieces, effects, results } = readRound(bytes)!;
    if (pieces > 0) {
      counts.chains++;
      this.#chains.set(index, { term, end: index + pieces });
    }
    if (pieces > 1) counts['chains of several pieces']++;
    for (const effect = new EffectReader(effects); effect.next(); ) {
      if (effect.type === ValueType.largeString) counts['large strings written']++;
      if (effect.code === EffectCode.trash) counts['subtrees cut']++;
    }
    if (results.length === 0) return;
    for (const { stop } of splitResults(results).slice(0, origins.length).flatMap(readResults))
      if (stop === 'reserved') counts['requests parked']++;
  }

  /** Called when the leader accepts a request from a reservation's holder. */
  reserved(verb: string): void {
    if (verb === 'keys') this.counts['footprints reserved']++;
    if (verb === 'time') this.counts['log times held']++;
  }

  /** Counts each time that the front of this store finds the key of a write reserved. */
  watch(store: Store): void {
    const holdWrites = store.holdWrites?.bind(store);
    if (!holdWrites) return;
    store.holdWrites = (isReserved) =>
      holdWrites(
        isReserved &&
          ((...key) => {
            const isHeld = isReserved(...key);
            if (isHeld) this.counts['plain writes held']++;
            return isHeld;
          }),
      );
  }
}

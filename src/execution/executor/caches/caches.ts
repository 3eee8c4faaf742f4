/**
 * A *cache* is a range of keys that an administrator has declared by its prefix. It uses the memory that other data
 * does not need: the leader evicts its keys in rounds, so an eviction is an ordinary committed deletion.
 *
 *     caches.ts    on every node: the declarations, and the figures of each cache
 *     hits.ts      on every node: reports reads to the others, and keeps them in usage.ts
 *     evictor.ts   on the leader: when to evict, how much, and which writes wait for it
 *     lowering.ts  on the leader: evicts down to a reduced memory limit before it takes effect
 *     headroom.ts  on every node: whether a full memory is a cause for a warning
 *     victims.ts   which keys to evict; evictable.ts: whether evicting can free enough
 *
 * Invariant: only the settings are replicated. Losing anything else here costs hit rate, and never data.
 */

import type { Cache } from '../../../core/replica/application.js';
import { nextLimitIn, settingsIn } from '../../../core/replica/settings.js';
import { EffectCode, EffectFlag, EffectReader, isConfig, isRound, readRound } from '../../../core/store/rounds.js';
import type { KeyRange, KeyTest, Store } from '../../../core/store/store.js';
import { endOf } from '../../../shared/base/prefix.js';

/** The number of keys sampled to measure all caches, which takes a few milliseconds. */
const sampleKeyCount = 8_192;

export class Caches {
  /** The declared caches as of the last applied entry, sorted by prefix. */
  list: readonly Cache[] = [];
  /** The key ranges of all caches, disjoint and sorted. */
  ranges: readonly KeyRange[] = [];
  /** Total evictions, including those from removed caches. */
  evictions = 0;
  /** A lower memory limit that takes effect once enough keys have been evicted. */
  nextLimit: number | undefined;
  readonly #store: Store;
  readonly #declarationIndex: number;
  #measuredIndex = 0;

  /** `declarationIndex` is the log index of a cache declaration that the node must replay, or 0 if there is none. */
  constructor(store: Store, declarationIndex: number) {
    this.#declarationIndex = declarationIndex;
    this.#store = store;
    this.refresh();
  }

  /** Whether the node has restarted, and has not replayed the declarations yet. */
  get arePending(): boolean {
    return this.#declarationIndex > 0 && this.#store.applied < this.#declarationIndex;
  }

  /** Reloads the cache declarations from the settings. */
  refresh(): void {
    this.nextLimit = nextLimitIn(this.#store);
    const prefixes = settingsIn(this.#store).caches ?? [];
    this.list = prefixes.map(
      (prefix) => this.list.find((old) => old.prefix === prefix) ?? { prefix, evictions: 0, hits: 0, misses: 0 },
    );
    const outermostPrefixes = prefixes.filter(
      (prefix) => prefixes.find((other) => prefix.startsWith(other)) === prefix,
    );
    this.ranges = outermostPrefixes.map((prefix) => [prefix, endOf(prefix)]);
  }

  /** Returns the caches with up-to-date sizes. */
  measured(): readonly Cache[] {
    const store = this.#store;
    if (store.loading || !store.measureKeys || this.#measuredIndex === store.applied) return this.list;
    this.#measuredIndex = store.applied;
    for (const cache of this.list) cache.keys = cache.bytes = 0;
    const bounds = [...new Set(this.list.flatMap(({ prefix }) => [prefix, endOf(prefix)]))].sort();
    for (const [i, from] of bounds.entries()) {
      const cache = this.cacheOf(from);
      if (!cache) continue;
      const { keys, bytes } = store.measureKeys([from, bounds[i + 1] ?? ''], sampleKeyCount / this.list.length);
      cache.keys! += keys;
      cache.bytes! += bytes;
    }
    return this.list;
  }

  /** The innermost cache that has this key. */
  cacheOf(key: string): Cache | undefined {
    return this.list.findLast(({ prefix }) => key.startsWith(prefix));
  }

  /** The innermost cache that contains the key `bytes[start..end)`. */
  find(bytes: Uint8Array, start: number, end: number): Cache | undefined {
    for (let i = this.list.length - 1; i >= 0; i--) {
      const { prefix } = this.list[i]!;
      let matchedLength = 0;
      while (
        matchedLength < prefix.length &&
        start + matchedLength < end &&
        bytes[start + matchedLength] === prefix.charCodeAt(matchedLength)
      )
        matchedLength++;
      if (matchedLength === prefix.length) return this.list[i];
    }
    return undefined;
  }

  /** Called for each applied entry, to reload the settings and count evictions. */
  onApplied(record: Uint8Array): void {
    if (isConfig(record)) this.refresh();
    const round = this.list.length > 0 && isRound(record) && readRound(record);
    if (!round) return;
    // Evictions come before the requests of their round.
    for (const effect = new EffectReader(round.effects); effect.next() && effect.code !== EffectCode.put; )
      if (effect.flags & EffectFlag.evicts) effect.keyPasses(this.#countEviction);
  }

  readonly #countEviction: KeyTest = (bytes, start, end) => {
    const cache = this.find(bytes, start, end);
    if (cache) cache.evictions++;
    this.evictions++;
    return true;
  };
}

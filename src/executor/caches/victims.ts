/**
 * Which keys a round evicts: the idlest (usage.ts) of random samples. So there is no index of ages, and the cost does
 * not depend on the keys outside the caches.
 *
 * Invariant: a victim is in a declared range, and is no key of a lock.
 */

import { isLockKey } from '../../protocol/lock-keys.js';
import type { SampledKey } from '../../store/store.js';
import type { Executor } from '../executor.js';
import { evictableKeys } from './evictable.js';

const sampleSize = 256;
/** One in so many keys of a sample is evicted. */
const selectivity = 5;

/**
 * The victims in order, each once, from a state that must not change. `isUrgent`: a write waits. Only then are reserved
 * keys evicted, and only when a sample has no other, because their long request has to run again.
 */
export function* victims(executor: Executor, logTime: number, isUrgent: boolean): Generator<string> {
  const { replica, hits, reservations } = executor;
  const now = replica.store.stats().revision;
  const reserved = reservations.keys;
  const evicted = new Set<string>();
  for (;;) {
    const sample = sampleOf(executor, logTime, evicted);
    const free = reserved ? sample.filter(({ key }) => !reserved.hasKey(key)) : sample;
    const candidates = free.length === 0 && isUrgent ? sample : free;
    if (candidates.length === 0) return;
    const idleness = candidates.map(({ key, revision }) => hits.usage.idleness(key, revision, now));
    for (const at of highest(idleness, Math.ceil(candidates.length / selectivity))) {
      const { key } = candidates[at]!;
      if (evicted.has(key)) continue;
      evicted.add(key);
      yield key;
    }
  }
}

/** The positions of the `count` highest numbers, from the highest. */
function highest(numbers: readonly number[], count: number): number[] {
  const positions: number[] = [];
  // Insertion sort: most numbers are below the last one, and cost one comparison.
  for (let at = 0; at < numbers.length; at++) {
    let rank = positions.length;
    for (; rank > 0 && numbers[positions[rank - 1]!]! < numbers[at]!; rank--)
      if (rank < count) positions[rank] = positions[rank - 1]!;
    if (rank < count) positions[rank] = at;
  }
  return positions;
}

/** Empty only if no evictable key is left. */
function sampleOf({ replica, caches }: Executor, logTime: number, evicted: ReadonlySet<string>): SampledKey[] {
  const { store, env } = replica;
  const drawn = store.sampleKeys(caches.ranges, sampleSize, logTime, () => env.random.float());
  const sample = drawn.filter(({ key }) => !isLockKey(key) && !evicted.has(key));
  if (sample.length > 0) return sample;
  for (const key of evictableKeys(store, caches.ranges)) {
    const revision = evicted.has(key) ? 0 : store.revisionOf(key, logTime);
    if (revision !== 0 && sample.push({ key, revision }) === sampleSize) break;
  }
  return sample;
}

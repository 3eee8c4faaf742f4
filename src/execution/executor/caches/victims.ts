/**
 * Chooses the keys that a round evicts: the idlest keys (usage.ts) in random samples. So there is no index of ages, and
 * the cost does not depend on the keys outside the caches.
 *
 * Invariant: a victim is in a declared range, and is no key of a lock.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { residentSize } from '../../../core/store/resident.js';
import { type LiveRecord, logicalSize, type SampledKey } from '../../../core/store/store.js';
import { assert } from '../../../shared/base/assert.js';
import type { Reservations } from '../long/reservations.js';
import type { Caches } from './caches.js';
import { evictableKeys, hasPages, isOwned, trashBytesOf } from './evictable.js';
import type { Hits } from './hits.js';

interface Dependencies {
  readonly caches: Caches;
  readonly hits: Hits;
  readonly replica: ReplicaApi;
  readonly reservations: Reservations;
}

const sampleSize = 256;
/** One in this many sampled keys is evicted. */
const samplesPerVictim = 5;

export interface Victim {
  readonly key: string;
  readonly idleness: number;
  /** The key's logical size. */
  readonly bytes: number;
  /** The key's resident size. Undefined for a collection with pages, which the trash frees later. */
  readonly residentBytes: number | undefined;
}

export interface Demand {
  readonly bytes: number;
  readonly maxKeys: number;
  /**
   * True if a write is waiting. Reserved keys may then be evicted as a last resort, which forces the long request that
   * reserved them to rerun.
   */
  readonly isUrgent: boolean;
}

/**
 * Distinct victims, idlest first, that meet the demand unless the caches run out. All samples are drawn before any
 * victim is used, because a later sample may find a large idle value that makes the earlier candidates unnecessary.
 */
export function victims(executor: Dependencies, logTime: number, demand: Demand): Victim[] {
  const { replica, hits, reservations } = executor;
  const currentRevision = replica.store.stats().revision;
  const reservedKeys = reservations.keys;
  const chosenVictims = new Map<string, Victim>();
  let bytes = 0;
  const isDemandMet = (): boolean => bytes >= demand.bytes || chosenVictims.size >= demand.maxKeys;
  while (!isDemandMet()) {
    const sample = sampleOf(executor, logTime, chosenVictims);
    const unreservedKeys = reservedKeys ? sample.filter(({ key }) => !reservedKeys.hasKey(key)) : sample;
    const candidates = unreservedKeys.length === 0 && demand.isUrgent ? sample : unreservedKeys;
    if (candidates.length === 0) break;
    const idleness = candidates.map(({ key, revision }) => hits.usage.idleness(key, revision, currentRevision));
    for (const at of indexesOfHighest(idleness, Math.ceil(candidates.length / samplesPerVictim))) {
      const { key } = candidates[at]!;
      if (isDemandMet() || chosenVictims.has(key)) continue;
      const victim = victimOf(key, idleness[at]!, replica.store.read(key, logTime));
      chosenVictims.set(key, victim);
      bytes += victim.bytes;
    }
  }
  return [...chosenVictims.values()].sort((a, b) => b.idleness - a.idleness);
}

function victimOf(key: string, idleness: number, record: LiveRecord | undefined): Victim {
  assert(record !== undefined, 'evictor: a victim does not exist');
  const { length } = record.value;
  if (hasPages(record)) return { key, idleness, bytes: trashBytesOf(record.value), residentBytes: undefined };
  return { key, idleness, bytes: logicalSize(key.length, length), residentBytes: residentSize(key.length, length) };
}

/** The positions of the `count` highest numbers, from the highest. */
function indexesOfHighest(numbers: readonly number[], count: number): number[] {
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

/** Samples evictable keys. The result is empty only if none is left. */
function sampleOf(
  { replica, caches }: Dependencies,
  logTime: number,
  chosenVictims: ReadonlyMap<string, Victim>,
): SampledKey[] {
  const { store, env } = replica;
  const sampledKeys = store.sampleKeys(caches.ranges, sampleSize, logTime, () => env.random.float());
  const sample = sampledKeys.filter(({ key }) => !chosenVictims.has(key) && !isOwned(store, key));
  if (sample.length > 0) return sample;
  for (const key of evictableKeys(store, caches.ranges)) {
    const revision = chosenVictims.has(key) ? 0 : store.revisionOf(key, logTime);
    if (revision !== 0 && sample.push({ key, revision }) === sampleSize) break;
  }
  return sample;
}

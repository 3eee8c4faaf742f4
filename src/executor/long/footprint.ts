/**
 * The *footprint* of a run: what it has read and listed, compact enough to send to every member. A key is a hash of 52
 * bits, so a million of them are 8 MB, and no object.
 *
 * Invariant: a footprint covers every key that the run has read. It may cover others, which costs a wait or a conflict.
 */

import type { Changes } from '../../commands/keyspace.js';
import { latin1View } from '../../format/latin1.js';
import { ID_BYTES } from '../../store/collections.js';
import { mayWrite } from '../../store/entry-operations.js';
import { EffectCode, EffectReader, isConfig, isRound, readRound } from '../../store/rounds.js';
import type { KeyTest } from '../../store/store.js';

/** The keys from `from` on and before `to` (empty: no end). */
export type Range = readonly [from: string, to: string];

export interface Footprint {
  /** Of the hashes, so that no client can prepare keys with the same one. A u32. */
  readonly seed: number;
  /** Ascending. Of keys, and of page 0 of each id that a new collection has taken. */
  readonly hashes: Float64Array;
  /** Ascending and disjoint. */
  readonly ranges: readonly Range[];
}

export const allKeys: Range = ['', ''];

/** More ranges, or longer bounds, give way to one range around all. */
const maxRanges = 256;
const maxBoundBytes = 256 * 1024;

export function hashOfKey(bytes: Uint8Array, start: number, end: number, seed: number): number {
  let high = seed ^ (end - start);
  let low = ~seed;
  for (let at = start; at < end; at++) {
    high = Math.imul(high ^ bytes[at]!, 0x9e3779b1);
    high ^= high >>> 15;
    low = Math.imul(low + bytes[at]!, 0x85ebca6b);
    low ^= low >>> 13;
  }
  return (Math.imul(high ^ (low >>> 16), 0xc2b2ae35) >>> 0) * 2 ** 20 + ((low ^ (high >>> 7)) & 0xfffff);
}

export function mergedRanges(ranges: readonly Range[]): readonly Range[] {
  const merged: [string, string][] = [];
  for (const [from, to] of ranges.toSorted(([a], [b]) => (a < b ? -1 : Number(a > b)))) {
    const last = merged.at(-1);
    if (!last || (last[1] !== '' && last[1] < from)) merged.push([from, to]);
    else if (last[1] !== '' && (to === '' || to > last[1])) last[1] = to;
  }
  const bytes = merged.reduce((sum, [from, to]) => sum + from.length + to.length, 0);
  return merged.length <= maxRanges && bytes <= maxBoundBytes ? merged : [[merged[0]![0], merged.at(-1)![1]]];
}

function includes(sorted: Float64Array, hash: number): boolean {
  let low = 0;
  for (let high = sorted.length; low < high; ) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]! < hash) low = middle + 1;
    else high = middle;
  }
  return sorted[low] === hash;
}

/** For keys that come as text. It has space for the longest one. */
const scratch = latin1View(new Uint8Array(65_536));
const passes = (test: KeyTest, key: string): boolean => test(scratch, 0, scratch.latin1Write(key, 0, scratch.length));

/** The keys of some footprints, and whether writes touch them. A wipe touches any. */
export class KeySet {
  readonly footprints: Footprint[] = [];

  readonly #hasHash: KeyTest = (bytes, start, end) => {
    for (const { seed, hashes } of this.footprints)
      if (includes(hashes, hashOfKey(bytes, start, end, seed))) return true;
    return false;
  };

  readonly has: KeyTest = (bytes, start, end) => {
    let key: string | undefined;
    for (const { ranges } of this.footprints) {
      for (const [from, to] of ranges) {
        key ??= Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('latin1');
        if (key >= from && (to === '' || key < to)) return true;
      }
    }
    return this.#hasHash(bytes, start, end);
  };

  /** The head of a collection stands for its other pages. */
  readonly #hasPage: KeyTest = (bytes, start, end) => {
    for (let at = start + ID_BYTES; at < end; at++) if (bytes[at] !== 0) return false;
    return this.#hasHash(bytes, start, end);
  };

  hasKey(key: string): boolean {
    return passes(this.has, key);
  }

  isTouchedByChanges({ wipes, effects, pages }: Changes): boolean {
    if (wipes || effects.some(({ key }) => this.hasKey(key))) return true;
    return pages.some(({ key, value }) => value !== null && passes(this.#hasPage, key));
  }

  /** `effects`: as a round has them. */
  isTouchedByEffects(effects: Uint8Array): boolean {
    for (const effect = new EffectReader(effects); effect.next(); ) {
      const { code } = effect;
      const isOnKey = code === EffectCode.put || code === EffectCode.delete || code === EffectCode.deadline;
      if (code === EffectCode.wipe || (isOnKey && effect.keyPasses(this.has))) return true;
      if (code === EffectCode.page && effect.keyPasses(this.#hasPage)) return true;
    }
    return false;
  }

  /** Expiry does not count. */
  isTouchedByEntry(record: Uint8Array): boolean {
    if (!isRound(record)) return !isConfig(record) && mayWrite(record, this.has);
    const round = readRound(record);
    return round !== undefined && this.isTouchedByEffects(round.effects);
  }
}

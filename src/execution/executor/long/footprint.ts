/**
 * The *footprint* of a long request's attempt (attempt.ts): what it has read and listed, compact enough to send to
 * every member. A key is a hash of 52 bits, so a million of them take 8 MB in a single array.
 *
 * Invariant: a footprint covers every key that the attempt has read. It may cover others, which costs a wait or a
 * conflict.
 */

import { ID_BYTES } from '../../../core/store/collections.js';
import { mayWrite } from '../../../core/store/entry-operations.js';
import { EffectCode, EffectReader, isConfig, isRound, readRound } from '../../../core/store/rounds.js';
import type { KeyTest } from '../../../core/store/store.js';
import { latin1View } from '../../../shared/base/latin1.js';
import { clientKey, hasDatabaseMark, MAX_STORED_KEY_BYTES } from '../../../shared/protocol/databases.js';
import { isLockKey } from '../../../shared/protocol/lock-keys.js';
import type { Changes } from '../../commands/keyspace.js';
import { compileGlob, Glob } from '../../commands/listing/glob.js';

/** The keys in [from, to) that match a glob pattern or `anyButLocks`. An empty `to` is unbounded. */
export type Range = readonly [from: string, to: string, pattern: string];
export const anyKey = '*';
export const anyButLocks = '';

export interface Footprint {
  /** The hash seed (u32), so that clients cannot craft colliding keys. */
  readonly seed: number;
  /** Sorted hashes of the keys, and of page 0 of each new collection's id. */
  readonly hashes: Float64Array;
  /** Ranges with the same pattern are sorted and disjoint. */
  readonly ranges: readonly Range[];
}

export const allKeys: Range = ['', '', anyKey];

/**
 * Limits on a footprint's ranges. If one is exceeded, the ranges lose their patterns. If that is not enough, they are
 * merged into a single range.
 */
const maxPatterns = 64;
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

/** Joins the ranges of one pattern that overlap or touch. */
function joinRanges(ranges: readonly Range[], pattern: string): Range[] {
  const merged: [string, string, string][] = [];
  for (const [from, to] of ranges.toSorted(([a], [b]) => (a < b ? -1 : Number(a > b)))) {
    const lastRange = merged.at(-1);
    if (!lastRange || (lastRange[1] !== '' && lastRange[1] < from)) merged.push([from, to, pattern]);
    else if (lastRange[1] !== '' && (to === '' || to > lastRange[1])) lastRange[1] = to;
  }
  return merged;
}

const areWithinLimits = (ranges: readonly Range[]): boolean =>
  ranges.length <= maxRanges && ranges.reduce((sum, [from, to]) => sum + from.length + to.length, 0) <= maxBoundBytes;

export function mergedRanges(ranges: readonly Range[]): readonly Range[] {
  const patterns = [...new Set(ranges.map(([, , pattern]) => pattern))];
  const rangesOf = (pattern: string) =>
    joinRanges(
      ranges.filter(([, , other]) => other === pattern),
      pattern,
    );
  const exactRanges = patterns.length <= maxPatterns ? patterns.flatMap(rangesOf) : undefined;
  if (exactRanges && areWithinLimits(exactRanges)) return exactRanges;
  const patternlessRanges = joinRanges(ranges, anyKey);
  return areWithinLimits(patternlessRanges)
    ? patternlessRanges
    : [[patternlessRanges[0]![0], patternlessRanges.at(-1)![1], anyKey]];
}

/** Whether a stored key matches a client's pattern, either as it is or without its database prefix. */
export const mayMatch = (glob: Glob, key: string): boolean =>
  glob.matches(key) || (hasDatabaseMark(key) && glob.matches(clientKey(key)));

function keyMatcherFor(pattern: string): (key: string) => boolean {
  if (pattern === anyButLocks) return (key) => !isLockKey(key);
  const glob = pattern === anyKey ? undefined : compileGlob(pattern);
  return glob instanceof Glob ? (key) => mayMatch(glob, key) : () => true;
}

function includes(sortedHashes: Float64Array, hash: number): boolean {
  let low = 0;
  for (let high = sortedHashes.length; low < high; ) {
    const middle = (low + high) >>> 1;
    if (sortedHashes[middle]! < hash) low = middle + 1;
    else high = middle;
  }
  return sortedHashes[low] === hash;
}

/** Buffer for converting a key from text to bytes. The longest key fits. */
const scratch = latin1View(new Uint8Array(MAX_STORED_KEY_BYTES));
const keyPassesTest = (test: KeyTest, key: string): boolean =>
  test(scratch, 0, scratch.latin1Write(key, 0, scratch.length));

/** The union of several footprints, with tests for whether a write touches it. A wipe always does. */
export class KeySet {
  readonly footprints: Footprint[] = [];
  /** The distinct ranges. The attempts of a request mostly list the same ones. */
  readonly #ranges = new Map<string, readonly [from: string, to: string, matches: (key: string) => boolean]>();

  add(footprint: Footprint): void {
    this.footprints.push(footprint);
    for (const range of footprint.ranges)
      this.#ranges.set(JSON.stringify(range), [range[0], range[1], keyMatcherFor(range[2])]);
  }

  readonly #hasHash: KeyTest = (bytes, start, end) => {
    for (const { seed, hashes } of this.footprints)
      if (includes(hashes, hashOfKey(bytes, start, end, seed))) return true;
    return false;
  };

  readonly has: KeyTest = (bytes, start, end) => {
    if (this.#ranges.size > 0) {
      const key = Buffer.from(bytes.buffer, bytes.byteOffset + start, end - start).toString('latin1');
      for (const [from, to, matches] of this.#ranges.values())
        if (key >= from && (to === '' || key < to) && matches(key)) return true;
    }
    return this.#hasHash(bytes, start, end);
  };

  /**
   * Tests whether a page key is in the set. Only page 0 can be, because a collection's head key covers its other pages.
   */
  readonly #hasPage: KeyTest = (bytes, start, end) => {
    for (let at = start + ID_BYTES; at < end; at++) if (bytes[at] !== 0) return false;
    return this.#hasHash(bytes, start, end);
  };

  hasKey(key: string): boolean {
    return keyPassesTest(this.has, key);
  }

  isTouchedByChanges({ wipes, effects, pages }: Changes): boolean {
    if (wipes || effects.some(({ key }) => this.hasKey(key))) return true;
    return pages.some(({ key, value }) => value !== null && keyPassesTest(this.#hasPage, key));
  }

  /** Whether any of these effects, encoded as in a round, writes one of the keys. */
  isTouchedByEffects(effects: Uint8Array): boolean {
    for (const effect = new EffectReader(effects); effect.next(); ) {
      const { code } = effect;
      const isOnKey = code === EffectCode.put || code === EffectCode.delete || code === EffectCode.deadline;
      if (code === EffectCode.wipe || (isOnKey && effect.keyPasses(this.has))) return true;
      if (code === EffectCode.page && effect.keyPasses(this.#hasPage)) return true;
    }
    return false;
  }

  /** Whether a log entry may write one of the keys. Expiry does not count as a write. */
  isTouchedByEntry(record: Uint8Array): boolean {
    if (!isRound(record)) return !isConfig(record) && mayWrite(record, this.has);
    const round = readRound(record);
    return round !== undefined && this.isTouchedByEffects(round.effects);
  }
}

/**
 * What an optimistic attempt (attempt.ts) has read, and whether that is still true. A key's revision stands for its
 * value and its deadline. A page of a listing stands for all keys between its bounds, by their number and the sum of
 * their hashes, as in a RANGE of a COMMIT (docs/internals/formats.md, "Ranges"). If it was listed for a pattern, only
 * matching keys count.
 */

import { pageKey } from '../../../core/store/collections.js';
import type { OnSkip } from '../../../core/store/store.js';
import { HashSum, StateHasher } from '../../../shared/base/state-hash.js';
import { MAX_STORED_KEY_BYTES } from '../../../shared/protocol/databases.js';
import type { Budget } from '../../budget/budget.js';
import type { Keyspace, Source, StoredItem } from '../../commands/keyspace.js';
import type { Glob } from '../../commands/listing/glob.js';
import { Failure } from '../../commands/replies/reply.js';
import type { Check, ListedRange, OptimisticCommit } from '../request.js';
import { allKeys, anyKey, type Footprint, mayMatch, mergedRanges, type Range } from './footprint.js';
import { KeyLog } from './key-log.js';

/** The number of keys listed per page. */
const keysPerPage = 1_000;

/**
 * A pattern longer than this counts as matching all keys, because members test every write against reserved patterns.
 */
const maxPatternBytes = 256;

/** Whether a pattern is worth recording: it is short, and more selective than its prefix alone. */
const isFilter = ({ pattern, prefix }: Glob): boolean =>
  pattern !== '' && pattern.length <= maxPatternBytes && pattern !== `${prefix}*`;

const matchingKeys = (keys: readonly string[], glob: Glob | undefined): readonly string[] =>
  glob ? keys.filter((key) => mayMatch(glob, key)) : keys;

/** The key suffix of a collection's page 0. */
const firstPageSuffix = pageKey('', 0);

const hasher = new StateHasher();
/** Scratch space for the longest key, plus the padding that the hash function reads. */
const scratchWords = new Int32Array((MAX_STORED_KEY_BYTES + 16) / 4);
const bytes = Buffer.from(scratchWords.buffer);

function summarizeRange(from: string, to: string, keys: readonly string[], seed: number): ListedRange {
  const sum = new HashSum();
  for (const key of keys) {
    hasher.hash(scratchWords, 0, bytes.write(key, 'latin1'), 0, 0, 0, seed);
    sum.add(hasher.lo, hasher.hi);
  }
  return { from, to, count: keys.length, seed, low: sum.lo, high: sum.hi };
}

export interface Reads extends Pick<OptimisticCommit, 'absentPages' | 'ranges' | 'count'> {
  readonly checks: readonly Check[];
}

/** The same limit on listed keys as in transactions (docs/internals/formats.md, "What makes an entry malformed"). */
const maxListedKeys = 1_000_000;
const tooManyListedKeysError = new Failure(
  `ERR a script or EXEC that writes can list ${maxListedKeys} keys; nothing was done`,
);

/** A Source that records all reads of an underlying Source. */
export class ReadSet implements Source {
  readonly #source: Source;
  /** The seed of all hashes; below 2^52. */
  readonly #seed: number;
  readonly #keys: KeyLog;
  /** The page 0 keys of new collections, which must still be absent at commit. A head's revision covers other pages. */
  readonly #absentPages: KeyLog;
  /** The pages of listings, by their bounds and their pattern. */
  readonly #ranges = new Map<string, ListedRange & { readonly glob?: Glob }>();
  /** True if a listing used a pattern. The leader cannot validate such a listing, so the commit needs a reservation. */
  hasPatterns = false;
  #rangeBytes = 0;
  /** The total key count, if the attempt has read it. */
  totalKeyCount: number | undefined;
  /** The earliest deadline of the keys that were read. Deadlines of listed keys are unknown. */
  earliestDeadline = Number.POSITIVE_INFINITY;

  constructor(source: Source, seed: number) {
    this.#source = source;
    this.#seed = seed;
    this.#keys = new KeyLog(seed >>> 0);
    this.#absentPages = new KeyLog(seed >>> 0);
  }

  read(key: string, timeMs: number): StoredItem | undefined {
    const storedItem = this.#source.read(key, timeMs);
    this.#keys.add(key, storedItem?.revision ?? 0);
    if (storedItem?.deadline) this.earliestDeadline = Math.min(this.earliestDeadline, storedItem.deadline);
    return storedItem;
  }

  page(key: string): string | undefined {
    const page = this.#source.page(key);
    if (page === undefined && key.endsWith(firstPageSuffix)) this.#absentPages.add(key, 0);
    return page;
  }

  keys(
    from: string,
    end: string,
    limit: number,
    timeMs: number,
    onSkip?: OnSkip,
    requestedGlob?: Glob,
  ): readonly string[] {
    const keys = this.#source.keys(from, end, limit, timeMs, onSkip);
    const to = keys.length < limit ? end : `${keys.at(-1)}\0`;
    const glob = requestedGlob && isFilter(requestedGlob) ? requestedGlob : undefined;
    const page = summarizeRange(from, to, matchingKeys(keys, glob), this.#seed);
    this.#ranges.set(`${from.length} ${to.length} ${from}${to}${glob?.pattern ?? ''}`, {
      ...page,
      ...(glob && { glob }),
    });
    this.hasPatterns ||= glob !== undefined;
    this.#rangeBytes += 1_024 + from.length + to.length;
    return keys;
  }

  count(timeMs: number): number {
    this.totalKeyCount = this.#source.count(timeMs);
    return this.totalKeyCount;
  }

  get readKeys(): number {
    return this.#keys.size;
  }

  /** The approximate size of the checks in a commit. Listings count extra for the time they take. */
  get bytes(): number {
    return this.#keys.bytes + this.#absentPages.bytes + this.#rangeBytes;
  }

  get listedKeys(): number {
    let count = 0;
    for (const range of this.#ranges.values()) count += range.count;
    return count;
  }

  /** The deadline that a key had when it was read; 0: none. */
  deadlineOf(key: string, timeMs: number): number {
    return this.#source.read(key, timeMs)?.deadline ?? 0;
  }

  /** Returns the reads as checks, for a commit in which the leader validates each read. */
  finish(): Reads | Failure {
    if (this.listedKeys > maxListedKeys) return tooManyListedKeysError;
    const checks: Check[] = [];
    const absentPages: string[] = [];
    this.#keys.every((key, revision) => checks.push({ key, revision }) > 0);
    this.#absentPages.every((key) => absentPages.push(key) > 0);
    return { checks, absentPages, ranges: [...this.#ranges.values()], count: this.totalKeyCount };
  }

  /** The footprint of the reads, plus the declared keys, which the next attempt may read. */
  footprint(declared: Iterable<string>): Footprint {
    const seed = this.#seed >>> 0;
    const declaredKeys = new KeyLog(seed);
    for (const key of declared) declaredKeys.add(key, 0);
    const logs = [this.#keys, this.#absentPages, declaredKeys];
    const hashes = new Float64Array(logs.reduce((sum, { size }) => sum + size, 0));
    let hashOffset = 0;
    for (const log of logs) {
      log.copyHashes(hashes, hashOffset);
      hashOffset += log.size;
    }
    const ranges = Array.from(
      this.#ranges.values(),
      ({ from, to, glob }): Range => [from, to, glob?.pattern ?? anyKey],
    );
    return { seed, hashes: hashes.sort(), ranges: this.totalKeyCount === undefined ? mergedRanges(ranges) : [allKeys] };
  }

  /** Whether all reads would give the same results in a later state. */
  isUnchangedIn(laterSource: Source, timeMs: number, budget: Budget): boolean {
    const hasSameRevision = (key: string, revision: number): boolean => {
      budget.spend(20);
      return (laterSource.revisionOf?.(key, timeMs) ?? laterSource.read(key, timeMs)?.revision ?? 0) === revision;
    };
    function* currentKeys({ from, to }: ListedRange, glob: Glob | undefined): Generator<string> {
      for (let start = from; ; ) {
        const page = laterSource.keys(start, to, 2 * keysPerPage, timeMs);
        budget.spend(10 * page.length);
        yield* matchingKeys(page, glob);
        if (page.length < 2 * keysPerPage) return;
        start = `${page.at(-1)}\0`;
      }
    }
    if (this.totalKeyCount !== undefined && this.totalKeyCount !== laterSource.count(timeMs)) return false;
    if (!this.#keys.every(hasSameRevision) || !this.#absentPages.every((key) => laterSource.page(key) === undefined))
      return false;
    return [...this.#ranges.values()].every((range) => isUnchanged(range, currentKeys(range, range.glob)));
  }
}

/** Whether a range's current `keys` are the same as when it was listed. */
function isUnchanged(range: ListedRange, keys: Iterable<string>): boolean {
  const listedKeys: string[] = [];
  for (const key of keys) if (listedKeys.push(key) > range.count) return false;
  const { count, low, high } = summarizeRange(range.from, range.to, listedKeys, range.seed);
  return count === range.count && low === range.low && high === range.high;
}

/** On the leader: whether the listings and the count of an attempt would be the same now. */
export function areListingsUnchanged({ ranges, count }: OptimisticCommit, keyspace: Keyspace): boolean {
  if (count !== undefined && count !== keyspace.count()) return false;
  return ranges.every((range) => isUnchanged(range, keyspace.storedKeys(range.from, range.to, range.count + 1)));
}

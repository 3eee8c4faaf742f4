/**
 * What an optimistic run has read, and whether that is still true. A key's revision stands for its value and its
 * deadline. A page of a listing stands for all keys between its bounds, by their number and the sum of their hashes, as
 * in a RANGE of a COMMIT (docs/formats.md, "Ranges").
 */

import type { Keyspace, Source, Stored } from '../../commands/keyspace.js';
import { Failure } from '../../commands/replies/reply.js';
import { HashSum, StateHasher } from '../../format/state-hash.js';
import type { OnSkip } from '../../store/store.js';
import type { Check, Encoded, Listed } from '../request.js';

/** Keys that are listed at once. */
const pageKeys = 1_000;

const hasher = new StateHasher();
/** The longest key, and the bytes after it that the hash reads. */
const words = new Int32Array((65_536 + 16) / 4);
const bytes = Buffer.from(words.buffer);

function listed(from: string, to: string, keys: readonly string[], seed: number): Listed {
  const sum = new HashSum();
  for (const key of keys) {
    hasher.hash(words, 0, bytes.write(key, 'latin1'), 0, 0, 0, seed);
    sum.add(hasher.lo, hasher.hi);
  }
  return { from, to, count: keys.length, seed, low: sum.lo, high: sum.hi };
}

export interface Reads extends Pick<Encoded, 'absentPages' | 'ranges' | 'count'> {
  readonly checks: readonly Check[];
}

/** As for any transaction (docs/formats.md, "What makes an entry malformed"). */
export const maxListedKeys = 1_000_000;
export const listedTooMany = new Failure(
  `ERR a script or EXEC that writes can list ${maxListedKeys} keys; nothing was done`,
);

/** A Source that notes what is read of another one. */
export class ReadSet implements Source {
  readonly #source: Source;
  readonly #keys = new Map<string, Pick<Stored, 'revision' | 'deadline'>>();
  /** Of collections. Another request may take the id that this one has chosen for a new collection. */
  readonly #absentPages = new Set<string>();
  /** Of listings, by their bounds. */
  readonly #pages = new Map<string, { readonly from: string; readonly to: string; readonly keys: readonly string[] }>();
  /** The number of all keys, if it was read. */
  counted: number | undefined;

  constructor(source: Source) {
    this.#source = source;
  }

  read(key: string, timeMs: number): Stored | undefined {
    const stored = this.#source.read(key, timeMs);
    this.#keys.set(key, { revision: stored?.revision ?? 0, deadline: stored?.deadline ?? 0 });
    return stored;
  }

  page(key: string): string | undefined {
    const page = this.#source.page(key);
    if (page === undefined) this.#absentPages.add(key);
    return page;
  }

  keys(from: string, end: string, limit: number, timeMs: number, onSkip?: OnSkip): readonly string[] {
    const keys = this.#source.keys(from, end, limit, timeMs, onSkip);
    const to = keys.length < limit ? end : `${keys.at(-1)}\0`;
    this.#pages.set(`${from.length} ${from}${to}`, { from, to, keys });
    return keys;
  }

  count(timeMs: number): number {
    this.counted = this.#source.count(timeMs);
    return this.counted;
  }

  /** Lists all keys, which covers every earlier listing and the count. */
  listAll(timeMs: number): readonly string[] {
    this.#pages.clear();
    const pages = [this.keys('', '', pageKeys, timeMs)];
    while (pages.at(-1)!.length === pageKeys) pages.push(this.keys(`${pages.at(-1)!.at(-1)}\0`, '', pageKeys, timeMs));
    return pages.flat();
  }

  get hasListed(): boolean {
    return this.#pages.size > 0;
  }

  /** `seed`: of the hashes of listings. */
  finish(seed: number): Reads | Failure {
    const pages = [...this.#pages.values()];
    if (pages.reduce((sum, { keys }) => sum + keys.length, 0) > maxListedKeys) return listedTooMany;
    return {
      checks: Array.from(this.#keys, ([key, { revision }]) => ({ key, revision })),
      absentPages: [...this.#absentPages],
      ranges: pages.map(({ from, to, keys }) => listed(from, to, keys, seed)),
      count: this.counted,
    };
  }

  /** The deadline that a key had when it was read; 0: none. */
  deadlineOf(key: string): number {
    return this.#keys.get(key)?.deadline ?? 0;
  }
}

/** Whether a range has the keys that were listed. `keys`: those that it has now. */
function isUnchanged(range: Listed, keys: Iterable<string>): boolean {
  const found: string[] = [];
  for (const key of keys) if (found.push(key) > range.count) return false;
  const { count, low, high } = listed(range.from, range.to, found, range.seed);
  return count === range.count && low === range.low && high === range.high;
}

/** On the leader: whether the listings and the count of a run would be the same now. */
export function listingsHold({ ranges, count }: Encoded, keyspace: Keyspace): boolean {
  if (count !== undefined && count !== keyspace.count()) return false;
  return ranges.every((range) => isUnchanged(range, keyspace.range(range.from, range.to, range.count + 1)));
}

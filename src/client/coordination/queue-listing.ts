/**
 * Reads parts of a lock's queue (keys.ts), so that the cost does not grow with the number of waiters.
 *
 * Invariant: a key moves once, atomically, and to a higher name. So an ascending listing of several pages can err only
 * by showing a key that has just gone. A descending one can miss a key, and only chooses what to watch.
 */

import type { CallOptions, Core } from '../core/core.js';
import { type RangePage, rangePageOf } from '../core/reply-decoders.js';
import { prefixEnd } from '../db/keys.js';
import type { Word } from '../line-codec.js';
import { rangePages } from '../range.js';
import { sortedPrefix, stampOf } from './keys.js';
import type { Ticket } from './ticket.js';

/** A short listing has room for this many keys besides the holders. It affects only the number of round trips. */
const spareKeys = 4;

export interface Listing {
  readonly values: ReadonlyMap<string, Buffer>;
  /** The revision of the first page; -1 if a later page is older. */
  readonly revision: number;
  /** Whether it has all keys from the beginning of the queue to the end that was asked for. */
  readonly isComplete: boolean;
}

interface Range {
  readonly from: Word;
  readonly to: Word;
  readonly limit: number;
  readonly flag?: 'STALE' | 'REVERSE' | undefined;
}

export function hasAttempt({ values }: Listing, key: string, token: number): boolean {
  const value = values.get(key);
  return value !== undefined && stampOf(value) === token;
}

interface StampedKey {
  readonly key: string;
  readonly stamp: number;
}

/** Many attempts may share a listing, so it is sorted only once. */
const sortedListings = new WeakMap<Listing['values'], readonly StampedKey[]>();

function byStamp({ values }: Listing): readonly StampedKey[] {
  const sorted =
    sortedListings.get(values) ??
    [...values]
      .map(([key, value]) => ({ key, stamp: stampOf(value) }))
      .filter(({ stamp }) => !Number.isNaN(stamp))
      .sort((a, b) => a.stamp - b.stamp);
  sortedListings.set(values, sorted);
  return sorted;
}

/** The number of listed keys whose stamps are below `token`. */
export function countBefore(listing: Listing, token: number): number {
  const sorted = byStamp(listing);
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >>> 1;
    if (sorted[middle]!.stamp < token) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** The listed keys whose stamps are below `token`, sorted by stamp. */
export const keysBefore = (listing: Listing, token: number): string[] =>
  byStamp(listing)
    .slice(0, countBefore(listing, token))
    .map(({ key }) => key);

export class QueueReader {
  readonly #core: Core;
  readonly #prefix: string;
  readonly #permits: number;
  readonly #end: Buffer;

  constructor(core: Core, prefix: string, permits: number) {
    this.#core = core;
    this.#prefix = prefix;
    this.#permits = permits;
    this.#end = prefixEnd(Buffer.from(prefix));
  }

  async hasFreePermit(options: CallOptions): Promise<boolean> {
    if (await this.#listsFreePermit(options)) return true;
    if (!this.#core.readsStale) return false;
    // No key has this name. The write brings the node up to date, or makes the client leave one that is cut off.
    const barrier = this.#core.write(['DEL', this.#prefix], options);
    const [isFree] = await Promise.all([this.#listsFreePermit(options), barrier]);
    return isFree;
  }

  async #listsFreePermit(options: CallOptions): Promise<boolean> {
    const { values } = await this.#list({ from: this.#prefix, to: this.#end, limit: this.#permits }, options);
    return values.size < this.#permits;
  }

  /** Whether a complete listing for another attempt shows that this one holds the lock too. */
  admits(listing: Listing, { key, token, revision }: Ticket): boolean {
    // An ascending listing that has a sorted key has all keys with lower stamps.
    if (!key.startsWith(sortedPrefix(this.#prefix)) || listing.revision < revision) return false;
    return hasAttempt(listing, key, token) && countBefore(listing, token) < this.#permits;
  }

  /** Lists a short queue completely, without a read barrier. It may be as long as a listing for each attempt. */
  glance(options: CallOptions, attempts = 1): Promise<Listing> {
    return this.head(options, attempts, 'STALE');
  }

  /** The keys behind the holders let this listing admit the client's next waiters too. */
  head(options: CallOptions, attempts = 1, flag?: 'STALE'): Promise<Listing> {
    const limit = attempts * (this.#permits + spareKeys);
    return this.#list({ from: this.#prefix, to: this.#end, limit, flag }, options);
  }

  /** Like `ahead`, for an attempt that only asks whether it holds the lock. `listHead` may serve other attempts too. */
  async decide({ key }: Ticket, listHead: () => Promise<Listing>, options: CallOptions): Promise<Listing> {
    if (!key.startsWith(sortedPrefix(this.#prefix))) return this.ahead(key, undefined, options);
    return this.#reach(await listHead(), key, options);
  }

  /**
   * Lists either all keys that may be ahead of `key`, and itself, or the `permits` sorted keys just before it. After a
   * change at the revision `changedAt`, a node that has applied it needs no read barrier.
   */
  async ahead(key: string, changedAt: number | undefined, options: CallOptions): Promise<Listing> {
    if (!key.startsWith(sortedPrefix(this.#prefix)))
      return this.#list({ from: this.#prefix, to: this.#end, limit: Number.POSITIVE_INFINITY }, options);
    let head = changedAt === undefined ? undefined : await this.glance(options);
    if (!head || head.revision < changedAt!) head = await this.head(options);
    return this.#reach(head, key, options);
  }

  /** The rest of `ahead` for a sorted key, once the `head` of the queue is listed. */
  async #reach(head: Listing, key: string, options: CallOptions): Promise<Listing> {
    const [prefix, permits] = [this.#prefix, this.#permits];
    if (head.isComplete || [...head.values.keys()].at(-1)! >= key) return { ...head, isComplete: true };
    const nearest = await this.#list({ from: sortedPrefix(prefix), to: key, limit: permits, flag: 'REVERSE' }, options);
    if (nearest.values.size >= permits) return { ...nearest, isComplete: false };
    return this.#list({ from: prefix, to: `${key}\0`, limit: Number.POSITIVE_INFINITY }, options);
  }

  /** Lists the queue at least up to its first sorted key, so the listing has the lowest stamp. */
  async front(options: CallOptions): Promise<Listing> {
    const sorted = sortedPrefix(this.#prefix);
    for (let limit = spareKeys; ; limit *= 8) {
      const listing = await this.#list({ from: this.#prefix, to: this.#end, limit }, options);
      if (listing.isComplete || [...listing.values.keys()].at(-1)!.startsWith(sorted)) return listing;
    }
  }

  async #list({ from, to, limit, flag }: Range, options: CallOptions): Promise<Listing> {
    const values = new Map<string, Buffer>();
    let revision: number | undefined;
    let lastRevision = 0;
    let isComplete = false;
    const read = (args: Word[]) => this.#core.read(args, options).then(rangePageOf);
    for await (const page of rangePages<Word, RangePage>(read, {
      from,
      to,
      limit,
      flags: ['REVISIONS', ...(flag ? [flag] : [])],
    })) {
      revision = page.revision < lastRevision ? -1 : (revision ?? page.revision);
      lastRevision = page.revision;
      for (const [key, value] of page.entries) values.set(key.toString(), value!);
      isComplete = page.next === null;
    }
    return { values, revision: revision!, isComplete };
  }
}

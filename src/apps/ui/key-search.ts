/** A repeating search of the keys under a prefix. Each call does bounded work from where the last one stopped. */
import type { Bytes } from './api.js';
import type { Link } from './link.js';
import { hasReplyCode } from './problem.js';

export const maxFound = 200;
/** The work budget per call, and the cost of one command. One listed key costs one unit. */
const workPerCall = 50_000;
export const workPerCommand = 25;
/** The pause between two passes, per unit of work done. */
const pauseMsPerWork = 0.5;
/** Delay before retrying after a permission error. It is long, because the node logs each denial. */
export const deniedPauseMs = 60_000;
const maxSearches = 16;

/** Searches one page, from `cursor` or else from the start. Without `next`, the pass is complete. */
export type SearchPage<Cursor> = (
  link: Link,
  search: { readonly prefix: Bytes; readonly found: ReadonlySet<Bytes> },
  cursor: Cursor | undefined,
) => Promise<{
  readonly found: readonly Bytes[];
  /** Keys that are counted apart, so that they neither displace those in `found` nor end the pass. */
  readonly extras?: readonly Bytes[];
  readonly work: number;
  readonly next: Cursor | undefined;
}>;

class KeySearch<Cursor> {
  readonly prefix: Bytes;
  readonly found = new Set<Bytes>();
  readonly extras = new Set<Bytes>();
  isComplete = false;
  /** The permission error, while the user may not list the prefix. */
  denial: unknown;
  readonly #searchPage: SearchPage<Cursor>;
  #cursor: Cursor | undefined;
  #work = 0;
  #notBeforeMs = 0;
  #pendingWalk: Promise<void> | undefined;

  constructor(prefix: Bytes, searchPage: SearchPage<Cursor>) {
    this.prefix = prefix;
    this.#searchPage = searchPage;
  }

  async advance(link: Link): Promise<void> {
    if (performance.now() < this.#notBeforeMs) return;
    try {
      this.#pendingWalk ??= this.#walk(link);
      await this.#pendingWalk;
      this.denial = undefined;
    } catch (error) {
      if (!hasReplyCode(error, 'denied')) throw error;
      this.denial = error;
      this.found.clear();
      this.extras.clear();
      this.#endPass(deniedPauseMs);
    } finally {
      this.#pendingWalk = undefined;
    }
  }

  async #walk(link: Link): Promise<void> {
    for (const maxWork = this.#work + workPerCall; this.#work < maxWork; ) {
      const { found, extras = [], work, next } = await this.#searchPage(link, this, this.#cursor);
      for (const key of found) if (this.found.size < maxFound) this.found.add(key);
      for (const key of extras) if (this.extras.size < maxFound) this.extras.add(key);
      this.#work += work;
      this.#cursor = next;
      if (next === undefined || this.found.size === maxFound) return this.#endPass(this.#work * pauseMsPerWork);
    }
  }

  #endPass(pauseMs: number): void {
    this.isComplete = true;
    this.#cursor = undefined;
    this.#work = 0;
    this.#notBeforeMs = performance.now() + pauseMs;
  }
}

/** The recently used searches of one kind, by database and prefix. */
export class KeySearches<Cursor> {
  readonly #searches = new Map<string, KeySearch<Cursor>>();
  readonly #searchPage: SearchPage<Cursor>;

  constructor(searchPage: SearchPage<Cursor>) {
    this.#searchPage = searchPage;
  }

  of(link: Link, prefix: Bytes): KeySearch<Cursor> {
    const id = JSON.stringify([link.address.database, prefix]);
    const search = this.#searches.get(id) ?? new KeySearch(prefix, this.#searchPage);
    // Re-insert to keep the map in LRU order.
    this.#searches.delete(id);
    this.#searches.set(id, search);
    if (this.#searches.size > maxSearches) this.#searches.delete(this.#searches.keys().next().value!);
    return search;
  }
}

/**
 * Tells live queries when to read again. A client follows the keys of a table once, without values, and outdates each
 * query in whose *footprint* a changed key lies.
 *
 * Invariant: a read begins after the feed has, and includes every change that had arrived by then. Each later change is
 * tested against its footprint, also one that arrives during the read.
 */

import { type Change, Subscription } from '../coordination/feed.js';
import type { Wait } from '../coordination/wait.js';
import type { Core } from '../core/core.js';
import { type DistributedError, hasCode } from '../core/errors.js';
import { perClient } from '../core/per-client.js';
import { currentRevision } from '../messaging/waiting.js';
import { type Bounds, contains } from './ranges.js';

export interface Footprint {
  /** The catalog and the page's records. */
  readonly keys: ReadonlySet<string>;
  readonly window: Bounds;
  /** The prefix of the window that `where` selects. It ends with `/` or `#`. */
  readonly prefix: string;
}

/** What equal queries share. */
export class Source {
  /** The iterators, each with the function that wakes it. */
  readonly users = new Map<Wait, () => void>();
  /** Counts the reasons to read again. `text` reflects the first `readVersion` of them. */
  version = 0;
  readVersion = 0;
  text: string | undefined;
  footprint: Footprint | undefined;
  lane: string | undefined;
  restsUntilMs = 0;

  wake(): void {
    for (const wake of this.users.values()) wake();
  }

  outdate(): void {
    if (this.version++ === this.readVersion) this.wake();
  }
}

/** A read during which more keys have changed is simply repeated. */
const maxChangedKeys = 10_000;
const feedsOf = perClient(() => new Map<string, TableFeed>());

const touches = ({ keys, window }: Footprint, key: string, bytes = Buffer.from(key)): boolean =>
  keys.has(key) || contains(window, bytes);

export class TableFeed {
  /** No later read may be older than this. It is -1 until the feed has begun. */
  revision = -1;
  /** The number of sources that have been given a lane. */
  lanes = 0;
  readonly #stop = new AbortController();
  readonly #sources = new Map<string, Source>();
  /** The sources by the keys and the prefix of their footprints. */
  readonly #watchers = new Map<string, Set<Source>>();
  /** For each running read, the keys that have changed since it began. */
  readonly #reads = new Map<Source, Set<string>>();

  private constructor(core: Core, name: string) {
    feedsOf(core).set(name, this);
    this.#stop.signal.addEventListener('abort', () => feedsOf(core).delete(name));
    this.#follow(core, `${name}#`).catch((error: DistributedError) => {
      for (const { users } of this.#sources.values()) for (const wait of users.keys()) wait.abort(error);
    });
  }

  static of(core: Core, name: string): TableFeed {
    return feedsOf(core).get(name) ?? new TableFeed(core, name);
  }

  join(query: string, wait: Wait, wake: () => void): Source {
    const source = this.#sources.get(query) ?? new Source();
    this.#sources.set(query, source);
    source.users.set(wait, wake);
    // The first page must show the caller's own writes, of which the feed may not know yet.
    source.outdate();
    return source;
  }

  leave(query: string, wait: Wait): void {
    const source = this.#sources.get(query);
    if (!source?.users.delete(wait) || source.users.size > 0) return;
    this.#watch(source, undefined);
    this.#sources.delete(query);
    if (this.#sources.size === 0) this.#stop.abort();
  }

  /** Runs the only read of a source, and watches the footprint of its result. */
  async track<R extends { footprint: Footprint }>(source: Source, read: () => Promise<R>): Promise<R> {
    const changed = new Set<string>();
    this.#reads.set(source, changed);
    try {
      const result = await read();
      if (source.users.size > 0) this.#watch(source, result.footprint);
      if ([...changed].some((key) => touches(result.footprint, key))) source.outdate();
      return result;
    } finally {
      this.#reads.delete(source);
    }
  }

  #watch(source: Source, footprint: Footprint | undefined): void {
    const watchers = this.#watchers;
    const namesOf = (one?: Footprint) => (one ? [one.prefix, ...one.keys] : []);
    for (const name of namesOf(source.footprint))
      if (watchers.get(name)?.delete(source) && watchers.get(name)!.size === 0) watchers.delete(name);
    for (const name of namesOf(footprint)) watchers.set(name, (watchers.get(name) ?? new Set()).add(source));
    source.footprint = footprint;
  }

  #outdateAll(): void {
    for (const source of this.#sources.values()) {
      source.version++;
      source.wake();
    }
  }

  #onChange({ type, key, revision }: Change): void {
    this.revision = Math.max(this.revision, revision);
    if (type === 'flush') this.#outdateAll();
    for (const [source, changed] of this.#reads)
      if (changed.size < maxChangedKeys) changed.add(key);
      else source.outdate();
    const bytes = Buffer.from(key);
    for (const { index } of key.matchAll(/[/#]|.$/gs))
      for (const source of this.#watchers.get(key.slice(0, index + 1)) ?? [])
        if (touches(source.footprint!, key, bytes)) source.outdate();
  }

  async #follow(core: Core, prefix: string): Promise<never> {
    const { signal } = this.#stop;
    for (;;) {
      const now = await currentRevision(core, { options: { signal, timeoutMs: Number.POSITIVE_INFINITY } }, prefix);
      this.revision = Math.max(this.revision, now);
      const subscription = new Subscription(core, {
        prefixes: [prefix],
        after: this.revision,
        signal,
        omitsValues: true,
      });
      this.#outdateAll();
      try {
        for (;;) for (const change of (await subscription.take()).changes) this.#onChange(change);
      } catch (error) {
        if (!hasCode(error, 'compacted')) throw error;
      }
    }
  }
}

/**
 * A cache whose hot values stay in this process (copies.ts), and whose misses compute once in all processes
 * (flight.ts). Its reads never fail for the cluster (remote.ts).
 *
 * Invariants:
 * - No call returns a value that was replaced or deleted more than `maxStaleMs` before the call began, except one that
 *   was computed without the cluster.
 * - A call sees the writes that were called before it, through any cache of the same client.
 */
import type { Core } from '../core/core.js';
import { checkInteger, checkNames, checkString, checkTimeout, checkTtl, wrong } from '../db/arguments.js';
import { deletePrefix } from '../db/prefixes.js';
import { Copies } from './copies.js';
import { Flight, type Miss, type Outcome } from './flight.js';
import { Remote } from './remote.js';
import { type Payload, toPayload, toStored, toValue } from './values.js';

export interface CacheOptions {
  /** The lifetime of an entry, unless its call gives another. */
  readonly ttlMs: number;
  /** How long this process may go on returning a value that another has replaced or deleted. Default: 1,000. */
  readonly maxStaleMs?: number | undefined;
  /** The memory for local copies; 0: none. Default: 32 MiB. */
  readonly maxLocalBytes?: number | undefined;
  /** How long the cluster may answer no request; each may take ten times as long in all. Default: 500. */
  readonly timeoutMs?: number | undefined;
  /** How long `getOrSet` waits for another computation, before it computes too. Default: 10,000. */
  readonly maxWaitMs?: number | undefined;
}

export interface CacheEntryOptions {
  readonly ttlMs?: number | undefined;
}

export interface CacheStats {
  /** Calls of `get` and `getOrSet` that a local copy has answered, that the cluster has, and the rest. */
  readonly localHits: number;
  readonly remoteHits: number;
  readonly misses: number;
  /** Calls of the functions of `getOrSet`. */
  readonly computations: number;
  /** Requests that have timed out, or failed at once after a time-out. */
  readonly unavailable: number;
  /** Requests that were refused, for example for a full store or a value's size. */
  readonly refused: number;
  readonly localKeys: number;
  readonly localBytes: number;
}

function settingsOf(options: Partial<CacheOptions> = {}) {
  checkNames('cache', options, ['ttlMs', 'maxStaleMs', 'maxLocalBytes', 'timeoutMs', 'maxWaitMs']);
  const { ttlMs, maxStaleMs = 1_000, maxLocalBytes = 32 * 1024 ** 2, timeoutMs = 500, maxWaitMs = 10_000 } = options;
  checkTimeout(timeoutMs);
  return {
    ttlMs: checkTtl(ttlMs),
    maxStaleMs: checkInteger('maxStaleMs', maxStaleMs, 30),
    maxLocalBytes: checkInteger('maxLocalBytes', maxLocalBytes, 0),
    maxWaitMs: checkInteger('maxWaitMs', maxWaitMs, 1),
    timeoutMs,
  };
}
type Settings = ReturnType<typeof settingsOf>;

/** As a key comes back from a node, or its invalidations would miss it. */
const keyOf = (key: string): string => checkString('key', key).toWellFormed();

const cachesOf = new WeakMap<Core, Map<string, Cache<unknown>>>();

/** The same arguments give the same cache, so a call for each request adds no connection and no copies. */
export function openCache<T>(core: Core, prefix: string, options: CacheOptions): Cache<T> {
  if (checkString('prefix', prefix) === '') throw new TypeError('prefix must not be empty: a cache owns all its keys');
  const settings = settingsOf(options);
  const caches = cachesOf.get(core) ?? new Map<string, Cache<unknown>>();
  const name = JSON.stringify([prefix, settings]);
  if (!caches.has(name)) cachesOf.set(core, caches.set(name, new Cache(core, prefix.toWellFormed(), settings)));
  return caches.get(name) as Cache<T>;
}

export class Cache<T> {
  readonly #remote: Remote;
  readonly #copies: Copies;
  readonly #settings: Settings;
  /** Those that a new caller may join. */
  readonly #flights = new Map<string, Flight>();
  readonly #counts = { localHits: 0, remoteHits: 0, misses: 0, computations: 0 };

  constructor(core: Core, prefix: string, settings: Settings) {
    this.#remote = new Remote(core, prefix, settings.timeoutMs);
    this.#copies = new Copies(this.#remote, settings.maxStaleMs, settings.maxLocalBytes);
    this.#settings = settings;
  }

  get stats(): CacheStats {
    return { ...this.#counts, ...this.#remote.counts, localKeys: this.#copies.size, localBytes: this.#copies.bytes };
  }

  /** The value of a key. Undefined: there is none, or the cluster does not answer. */
  get(key: string): Promise<T | undefined> {
    const name = keyOf(key);
    return this.#local(name) ?? this.#read(name);
  }

  /** The value of a key, or else the result of `compute`, which is stored unless it is undefined. */
  getOrSet(key: string, compute: () => T | PromiseLike<T>, options?: CacheEntryOptions): Promise<T> {
    const name = keyOf(key);
    if (typeof compute !== 'function') throw wrong('compute', 'a function', compute);
    const ttlMs = this.#ttlOf('getOrSet', options);
    return this.#local(name) ?? this.#load(name, compute, ttlMs);
  }

  /** Stores bytes as they are, and any other value as JSON. */
  set(key: string, value: T, options?: CacheEntryOptions): Promise<void> {
    const [name, stored, ttlMs] = [keyOf(key), toStored(toPayload(value)), this.#ttlOf('set', options)];
    return this.#change(name, async () => void (await this.#remote.write('SET', name, stored, 'PX', `${ttlMs}`)));
  }

  /** Resolves with whether the key had a value, or was being computed. */
  delete(key: string): Promise<boolean> {
    const name = keyOf(key);
    return this.#change(name, async () => (await this.#remote.write('DEL', name)) === 1);
  }

  /** Deletes all keys except those of locks, in batches with the client's own deadline. Resolves with their number. */
  clear(): Promise<number> {
    const { core, prefix } = this.#remote;
    return this.#change(undefined, () => this.#remote.guard(() => deletePrefix(core, prefix)));
  }

  #ttlOf(method: string, options: CacheEntryOptions | undefined): number {
    if (options !== undefined) checkNames(method, options, ['ttlMs']);
    return options?.ttlMs === undefined ? this.#settings.ttlMs : checkTtl(options.ttlMs);
  }

  /** The result of a read that needs no request. */
  #local(key: string): Promise<T> | undefined {
    const payload = this.#copies.hit(key, this.#remote.core.now());
    return payload === undefined ? undefined : Promise.resolve(this.#answer('localHits', payload));
  }

  #answer(kind: 'localHits' | 'remoteHits' | 'misses', payload: Payload | undefined): T {
    this.#counts[kind]++;
    return toValue(payload) as T;
  }

  async #read(key: string): Promise<T | undefined> {
    const payload = (await this.#copies.read(key).catch(this.#remote.fallback()))?.payload;
    return this.#answer(payload === undefined ? 'misses' : 'remoteHits', payload);
  }

  /** Joins the key's flights until one has an outcome that is fresh enough for this caller. */
  async #load(key: string, compute: () => unknown, ttlMs: number): Promise<T> {
    const { maxStaleMs, maxWaitMs } = this.#settings;
    const began = this.#remote.core.now();
    const miss = { key, compute, ttlMs, maxWaitMs, waitUntil: began + maxWaitMs };
    let outcomes: Promise<Outcome>[] = [];
    for (;;) {
      const joined = this.#flights.get(key);
      outcomes.push((joined ?? this.#begin(miss)).outcome);
      // An abandoned flight may still be the first to end. A caller never leaves its own.
      const outcome = await Promise.race(joined ? [...outcomes, joined.abandoned] : outcomes);
      if (!outcome) continue;
      if (began - outcome.validAt <= maxStaleMs)
        return this.#answer(outcome.isHit ? 'remoteHits' : 'misses', outcome.payload);
      outcomes = [];
    }
  }

  #begin({ compute, ...miss }: Omit<Miss, 'detach'>): Flight {
    const flight: Flight = new Flight(this.#remote, this.#copies, {
      ...miss,
      compute: () => {
        this.#counts.computations++;
        return compute();
      },
      detach: () => this.#flights.get(miss.key) === flight && this.#flights.delete(miss.key),
    });
    this.#flights.set(miss.key, flight);
    return flight;
  }

  /** Forgets a key, or all, before a write and after it: a write that rejects may still have happened. */
  #change<R>(key: string | undefined, write: () => Promise<R>): Promise<R> {
    const { core, prefix } = this.#remote;
    const forget = (): void => {
      for (const cache of cachesOf.get(core)!.values()) {
        if (key === undefined) cache.#forgetAll(prefix);
        else cache.#forget(prefix + key);
      }
    };
    forget();
    return write().finally(forget);
  }

  #forget(wholeKey: string): void {
    if (!wholeKey.startsWith(this.#remote.prefix)) return;
    const key = wholeKey.slice(this.#remote.prefix.length);
    this.#copies.invalidate(key);
    this.#flights.delete(key);
  }

  #forgetAll(prefix: string): void {
    if (!prefix.startsWith(this.#remote.prefix) && !this.#remote.prefix.startsWith(prefix)) return;
    this.#copies.invalidateAll();
    this.#flights.clear();
  }
}

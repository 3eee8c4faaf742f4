/**
 * `distributed/keyv`: a store for Keyv, and so for cache-manager and NestJS. It has the interface of Keyv 5, which
 * Keyv 6 adapts. Each namespace has its own keys below the prefix. All share one change feed and one memory budget.
 */

import { EventEmitter } from 'node:events';
import { argumentError, maxTtlMs } from '../db/arguments.js';
import type { Db } from '../db/db.js';
import { prefixRange } from '../db/keys.js';
import type { Word } from '../line-codec.js';
import { rangePages } from '../range.js';
import type { Cache, CacheOptions, CacheStats } from './cache.js';

interface Page {
  /** A value is null if it is too large for a listing (`db.list` would throw in that case). */
  readonly entries: readonly (readonly [key: Buffer, value: Buffer | null])[];
  readonly next: Buffer | null;
}

/** A store for Keyv and cache-manager on top of `db.cache`. Pass it as `new Keyv({ store })`. */
export class KeyvDistributed extends EventEmitter {
  /** Claims the Redis dialect, because Keyv 5 offers iteration only for dialects that it knows. */
  readonly opts = { dialect: 'redis' };
  readonly #db: Db;
  readonly #prefix: string;
  readonly #root: Cache<unknown>;
  #namespace = '';
  #cache!: Cache<unknown>;
  #decode!: (stored: Buffer) => unknown;

  /** Takes the arguments of `db.cache`. `options.ttlMs` applies when Keyv passes no TTL. */
  constructor(db: Db, prefix: string, options: CacheOptions) {
    super();
    if (typeof db?.cache !== 'function') throw argumentError('db', 'the result of connect()', db);
    [this.#db, this.#prefix, this.#root] = [db, prefix, db.cache(prefix, options)];
    this.namespace = '';
  }

  get namespace(): string {
    return this.#namespace;
  }

  set namespace(namespace: string | undefined) {
    this.#namespace = namespace ?? '';
    // Use the cache's own class: it may come from another copy of this module, with different private fields.
    const { namespaceOf } = this.#root.constructor as typeof Cache;
    ({ cache: this.#cache, decode: this.#decode } = namespaceOf(this.#root, this.#encodedNamespace));
  }

  /** The namespace, encoded so that no namespace is a prefix of another. */
  get #encodedNamespace(): string {
    return `${encodeURIComponent(this.#namespace)}:`;
  }

  get stats(): CacheStats {
    return this.#cache.stats;
  }

  get<Value>(key: string): Promise<Value | undefined> {
    return this.#cache.get(key) as Promise<Value | undefined>;
  }

  getMany<Value>(keys: readonly string[]): Promise<(Value | undefined)[]> {
    return Promise.all(keys.map((key) => this.get<Value>(key)));
  }

  async has(key: string): Promise<boolean> {
    return (await this.get(key)) !== undefined;
  }

  hasMany(keys: readonly string[]): Promise<boolean[]> {
    return Promise.all(keys.map((key) => this.has(key)));
  }

  /** Stores a value. Rounds and clamps `ttl`, because Keyv passes on any number, including fractions. */
  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    const ttlMs = ttl && Number.isFinite(ttl) ? Math.min(Math.max(Math.ceil(ttl), 1), maxTtlMs) : undefined;
    await this.#cache.set(key, value, { ttlMs });
    return true;
  }

  setMany(entries: readonly { key: string; value: unknown; ttl?: number | undefined }[]): Promise<boolean[]> {
    return Promise.all(entries.map(({ key, value, ttl }) => this.set(key, value, ttl)));
  }

  delete(key: string): Promise<boolean> {
    return this.#cache.delete(key);
  }

  /** Resolves with whether all the keys existed. */
  async deleteMany(keys: readonly string[]): Promise<boolean> {
    return (await Promise.all(keys.map((key) => this.delete(key)))).every(Boolean);
  }

  async clear(): Promise<void> {
    await this.#cache.clear();
  }

  async *iterator<Value>(): AsyncGenerator<[key: string, value: Awaited<Value>], void> {
    const range = prefixRange(this.#prefix + this.#encodedNamespace);
    const read = ([, ...args]: Word[]): Promise<Page> => this.#db.command('RANGE', ...args, { bytes: true });
    for await (const page of rangePages(read, { ...range, flags: ['VALUES'] })) {
      for (const [key, listedValue] of page.entries) {
        const stored = listedValue ?? (await this.#db.bytes.get(key.toString()));
        const value = stored && this.#decode(stored);
        if (value !== undefined) yield [key.toString('utf8', range.from.length), value as Awaited<Value>];
      }
    }
  }
}

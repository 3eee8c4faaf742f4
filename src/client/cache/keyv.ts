/**
 * `distributed/keyv`: a store for Keyv, and so for cache-manager and NestJS. It has the interface of Keyv 5, which
 * Keyv 6 adapts. Each namespace is a cache of its own below the prefix.
 */
import { EventEmitter } from 'node:events';
import { maxTtlMs, wrong } from '../db/arguments.js';
import type { Db } from '../db/db.js';
import { endOf } from '../db/keys.js';
import type { Cache, CacheOptions, CacheStats } from './cache.js';
import { payloadIn, toValue } from './values.js';

interface Page {
  /** Null: the value is too large for a listing, where `db.list` would throw. */
  readonly entries: readonly (readonly [key: Buffer, value: Buffer | null])[];
  readonly next: Buffer | null;
}

export class KeyvDistributed extends EventEmitter {
  /** Keyv 5 iterates only the stores of dialects that it knows. */
  readonly opts = { dialect: 'redis' };
  readonly #db: Db;
  readonly #prefix: string;
  readonly #options: CacheOptions;
  #namespace = '';
  #cache: Cache<unknown>;

  /** Takes the arguments of `db.cache`. An entry without a lifetime of Keyv's gets `options.ttlMs`. */
  constructor(db: Db, prefix: string, options: CacheOptions) {
    super();
    if (typeof db?.cache !== 'function') throw wrong('db', 'the result of connect()', db);
    // Checks the arguments. A cache costs nothing before its first call.
    db.cache(prefix, options);
    [this.#db, this.#prefix, this.#options] = [db, prefix, options];
    this.#cache = db.cache(this.#keyPrefix, options);
  }

  get namespace(): string {
    return this.#namespace;
  }

  set namespace(namespace: string | undefined) {
    this.#namespace = namespace ?? '';
    this.#cache = this.#db.cache(this.#keyPrefix, this.#options);
  }

  /** No namespace's prefix begins with that of another. */
  get #keyPrefix(): string {
    return `${this.#prefix}${encodeURIComponent(this.#namespace.toWellFormed())}:`;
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

  /** Keyv passes on any number as a lifetime, such as one with random jitter. */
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
    const prefix = Buffer.from(this.#keyPrefix);
    for (let from: Buffer | null = prefix; from !== null; ) {
      const page: Page = await this.#db.command('RANGE', from, endOf(prefix), 'VALUES', { bytes: true });
      for (const [key, listed] of page.entries) {
        const stored = listed ?? (await this.#db.bytes.get(key.toString()));
        const payload = stored && payloadIn(stored);
        if (payload !== undefined) yield [key.toString('utf8', prefix.length), toValue(payload) as Awaited<Value>];
      }
      from = page.next;
    }
  }
}

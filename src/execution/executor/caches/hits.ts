/**
 * Reads happen on every node, and any node may be the next leader, which evicts. So each node sends all others the
 * hashes of the cache keys that it has served, in batches. A key counts once in a batch, and a batch that is lost is
 * not sent again.
 *
 *     hits HASHES [PREFIX HITS MISSES]…
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Cache } from '../../../core/replica/application.js';
import type { ArgsOf } from '../../../core/replica/peers/table.js';
import type { OnLookup } from '../../../core/store/store.js';
import type { Source } from '../../commands/keyspace.js';
import type { Caches } from './caches.js';
import { hashOfBytes, hashOfText, Usage } from './usage.js';

const reportIntervalMs = 10;
const maxBatchHashes = 4_096;

export class Hits {
  readonly usage = new Usage();
  readonly #replica: ReplicaApi;
  readonly #caches: Caches;
  readonly #recordingSource: Source;
  readonly #pendingHashes = new Set<number>();
  readonly #lookups = new Map<string, { hits: number; misses: number }>();
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(replica: ReplicaApi, caches: Caches) {
    const { store, peers } = replica;
    this.#replica = replica;
    this.#caches = caches;
    this.#recordingSource = {
      read: (key, timeMs) => {
        const record = store.read(key, timeMs);
        if (record && caches.cacheOf(key)) this.#recordHit(hashOfText(key));
        return record;
      },
      noteLookup: (key, isFound) => this.#noteLookup(caches.cacheOf(key), isFound),
      revisionOf: (key, timeMs) => store.revisionOf(key, timeMs),
      stringLength: (key, timeMs) => {
        const length = store.stringLength(key, timeMs);
        if (length !== undefined && caches.cacheOf(key)) this.#recordHit(hashOfText(key));
        return length;
      },
      stringPart: store.stringPart?.bind(store),
      page: (key) => store.page(key),
      keys: (from, to, limit, timeMs, onSkip) => store.keys(from, to, limit, timeMs, onSkip),
      keysBefore: (...args) => store.keysBefore(...args),
      count: (timeMs) => store.count(timeMs),
      sampleKeys: (...args) => store.sampleKeys(...args),
    };
    peers.on('hits', (report) => {
      this.#applyReport(report);
      return 0;
    });
  }

  /** The data source for executor requests: the store, wrapped to record hits if there are caches. */
  get source(): Source {
    return this.#caches.list.length === 0 ? this.#replica.store : this.#recordingSource;
  }

  /** Sends the recent hits to the other nodes. Called at the end of each loop iteration. */
  report(): void {
    const replica = this.#replica;
    if (this.#caches.list.length === 0 || replica.now() - this.#reportedAt < reportIntervalMs) return;
    this.#reportedAt = replica.now();
    replica.store.takeHits?.(this.#onKernelLookup);
    if (this.#pendingHashes.size === 0 && this.#lookups.size === 0) return;
    const report: ArgsOf<'hits'> = [Buffer.from(Int32Array.from(this.#pendingHashes).buffer).toString('latin1')];
    for (const [prefix, { hits, misses }] of this.#lookups) report.push(prefix, String(hits), String(misses));
    this.#applyReport(report);
    void replica.peers.ask(['hits', ...report]);
    this.#pendingHashes.clear();
    this.#lookups.clear();
  }

  readonly #onKernelLookup: OnLookup = (bytes, start, end, isFound) => {
    const cache = this.#caches.find(bytes, start, end);
    this.#noteLookup(cache, isFound);
    if (cache && isFound) this.#recordHit(hashOfBytes(bytes, start, end));
  };

  #noteLookup(cache: Cache | undefined, isFound: boolean): void {
    if (!cache) return;
    if (!this.#lookups.has(cache.prefix)) this.#lookups.set(cache.prefix, { hits: 0, misses: 0 });
    this.#lookups.get(cache.prefix)![isFound ? 'hits' : 'misses']++;
  }

  #recordHit(hash: number): void {
    if (this.#pendingHashes.size < maxBatchHashes) this.#pendingHashes.add(hash);
  }

  #applyReport([text, ...lookups]: ArgsOf<'hits'>): void {
    for (let at = 0; at + 2 < lookups.length; at += 3) {
      const cache = this.#caches.cacheOf(lookups[at]!);
      if (!cache) continue;
      cache.hits += Number(lookups[at + 1]);
      cache.misses += Number(lookups[at + 2]);
    }
    if (this.#replica.store.loading) return;
    const { revision, limitBytes } = this.#replica.store.stats();
    const hashes = new Int32Array(new Uint8Array(Buffer.from(text, 'latin1')).buffer, 0, text.length >> 2);
    this.usage.add(hashes, revision, limitBytes);
  }
}

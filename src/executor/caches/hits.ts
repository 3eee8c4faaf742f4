/**
 * Reads happen on every node, and any node may be the next leader, which evicts. So each node sends all others the
 * hashes of the cache keys that it has served, in batches. A key counts once in a batch, and a batch that is lost is
 * not sent again.
 */

import type { Source } from '../../commands/keyspace.js';
import type { Replica } from '../../replica/replica.js';
import type { Caches } from './caches.js';
import { hashOfBytes, hashOfText, Usage } from './usage.js';

const reportMs = 10;
const maxBatchHashes = 4_096;

export class Hits {
  readonly usage = new Usage();
  readonly #replica: Replica;
  readonly #caches: Caches;
  readonly #notingSource: Required<Source>;
  readonly #batch = new Set<number>();
  #reportedAt = Number.NEGATIVE_INFINITY;

  constructor(replica: Replica, caches: Caches) {
    const { store, peers } = replica;
    this.#replica = replica;
    this.#caches = caches;
    this.#notingSource = {
      read: (key, timeMs) => {
        const found = store.read(key, timeMs);
        if (found && caches.list.some(({ prefix }) => key.startsWith(prefix))) this.#note(hashOfText(key));
        return found;
      },
      revisionOf: (key, timeMs) => store.revisionOf(key, timeMs),
      page: (key) => store.page(key),
      keys: (from, to, limit, timeMs, onSkip) => store.keys(from, to, limit, timeMs, onSkip),
      count: (timeMs) => store.count(timeMs),
      sampleKeys: (...given) => store.sampleKeys(...given),
    };
    peers.on('hits', ([, text = '']) => {
      this.#count(new Int32Array(new Uint8Array(Buffer.from(text, 'latin1')).buffer, 0, text.length >> 2));
      return 0;
    });
  }

  /** The store, for the requests of the executor. */
  get source(): Source {
    return this.#caches.list.length === 0 ? this.#replica.store : this.#notingSource;
  }

  /** To be called at the end of each loop iteration. */
  report(): void {
    const replica = this.#replica;
    if (this.#caches.list.length === 0 || replica.now() - this.#reportedAt < reportMs) return;
    this.#reportedAt = replica.now();
    replica.store.takeHits?.(this.#noteBytes);
    if (this.#batch.size === 0) return;
    this.#count(this.#batch);
    void replica.peers.ask(['hits', Buffer.from(Int32Array.from(this.#batch).buffer).toString('latin1')]);
    this.#batch.clear();
  }

  readonly #noteBytes = (bytes: Uint8Array, start: number, end: number): void => {
    if (this.#caches.find(bytes, start, end)) this.#note(hashOfBytes(bytes, start, end));
  };

  #note(hash: number): void {
    if (this.#batch.size < maxBatchHashes) this.#batch.add(hash);
  }

  #count(hashes: Iterable<number>): void {
    if (this.#replica.store.loading) return;
    const { revision, limitBytes } = this.#replica.store.stats();
    this.usage.add(hashes, revision, limitBytes);
  }
}

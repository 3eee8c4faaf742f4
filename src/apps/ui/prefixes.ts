/** Sums and deletes the keys with a prefix. Each request does a bounded part, so the work ends when the page leaves. */

import { tableKeyOf } from '../../client/tables/open.js';
import { type SizeSource, type Usage, UsageScan } from '../../client/usage.js';
import { isLockKey } from '../../shared/protocol/lock-keys.js';
import type { Bytes, Requests } from './api.js';
import { leasedAmong } from './keys.js';
import { type KeyPage, type Link, prefixEnd, toBuffer } from './link.js';
import { UiError } from './problem.js';
import { ownersOf } from './table-keys.js';

const batchKeys = 1_000;
const pagesPerRequest = 100;
const topCount = 8;
const maxTrackers = 64;
/** The pause between scans: at least `minPauseMs`, and long enough to average at most 10,000 keys a second. */
const minPauseMs = 2_000;
const pauseMsPerKey = 0.1;

type Reply = Requests['usage']['reply'];

/** Scans one prefix again and again, and replies with the last complete sums meanwhile. */
class UsageTracker {
  readonly #prefix: Bytes;
  #scan: UsageScan;
  #lastUsage: Usage | undefined;
  #notBeforeMs = 0;
  #pendingAdvance: Promise<void> | undefined;

  constructor(prefix: Bytes) {
    this.#prefix = prefix;
    this.#scan = new UsageScan(prefix, topCount);
  }

  async read(link: Link): Promise<Reply> {
    if (performance.now() >= this.#notBeforeMs)
      this.#pendingAdvance ??= this.#advance(link).finally(() => {
        this.#pendingAdvance = undefined;
      });
    await this.#pendingAdvance;
    return { ...(this.#lastUsage ?? this.#scan.usage), isComplete: this.#lastUsage !== undefined };
  }

  async #advance(link: Link): Promise<void> {
    const source: SizeSource = {
      range: (from, options) => link.read('RANGE', from, prefixEnd(this.#prefix), ...options),
      estimate: (key) => link.read('MEMORY', 'USAGE', key),
    };
    await this.#scan.advance(source, pagesPerRequest);
    if (!this.#scan.isComplete) return;
    this.#lastUsage = this.#scan.usage;
    this.#scan = new UsageScan(this.#prefix, topCount);
    this.#notBeforeMs = performance.now() + Math.max(minPauseMs, this.#lastUsage.keys * pauseMsPerKey);
  }
}

export class UsageTrackers {
  /** An LRU cache, with the most recently used entry last. */
  readonly #trackers = new Map<string, UsageTracker>();

  read(link: Link, prefix: Bytes, scan: string): Promise<Reply> {
    const id = JSON.stringify([link.address.database, prefix, scan]);
    const tracker = this.#trackers.get(id) ?? new UsageTracker(prefix);
    this.#trackers.delete(id);
    this.#trackers.set(id, tracker);
    if (this.#trackers.size > maxTrackers) this.#trackers.delete(this.#trackers.keys().next().value!);
    return tracker.read(link);
  }
}

export async function deleteBatch(
  link: Link,
  prefix: Bytes,
  from = prefix,
): Promise<Requests['deletePrefix']['reply']> {
  if (prefix === '') throw new UiError('invalid', 'The prefix must not be empty: that would delete all keys.');
  if (toBuffer(from).compare(toBuffer(prefix)) < 0)
    throw new UiError('invalid', "'from' should begin with the prefix.");
  const { keys, next } = await link.read<KeyPage>('RANGE', from, prefixEnd(prefix), 'LIMIT', batchKeys);
  const owners = await ownersOf(link, keys);
  const tables = new Set(owners.filter(({ isCertain }) => isCertain).map(({ table }) => table));
  const plain = keys.filter((key) => !isLockKey(key) && !tables.has(tableKeyOf(key)?.name ?? ''));
  // etcd's locks and elections are leased keys like any other.
  const leased = await leasedAmong(link, plain);
  const batch = plain.filter((key) => !leased.has(key));
  const deleted = batch.length === 0 ? 0 : await link.write<number>('DEL', ...batch);
  return { deleted, leased: leased.size, next, owners };
}

/** Calculates how much memory eviction can free. Cache sizes are not indexed, so this scans keys as needed. */

import { noPages, PAGE_KEY_BYTES, pageBytesOf, ValueType } from '../../../core/store/collections.js';
import { residentSize } from '../../../core/store/resident.js';
import { type KeyRange, type LiveRecord, logicalSize, type Store } from '../../../core/store/store.js';
import { DATABASE_PREFIX_BYTES, hasDatabaseMark } from '../../../shared/protocol/databases.js';
import { isLockKey, ownerKey } from '../../../shared/protocol/lock-keys.js';
import { trashHeads } from '../../commands/collections/trash.js';

const keysPerPage = 64;
/** Limits a round's scan to a few milliseconds. */
const maxKeysPerRound = 8_192;
const maxTrashHeads = 4_096;
/** The assumed size of a trimmed collection's pages, which are not counted: about what one round frees. */
const assumedPageBytes = 1024 ** 2;

export const hasPages = ({ type, value }: LiveRecord): boolean =>
  type !== ValueType.string && !value.startsWith(noPages);

/** The logical bytes that are freed once the trash has reclaimed the collection with this head. */
export function trashBytesOf(head: string): number {
  const bytes = pageBytesOf(head);
  return logicalSize(PAGE_KEY_BYTES, head.length) + (Number.isFinite(bytes) ? bytes : assumedPageBytes);
}

/** The logical bytes that emptying the trash will free. Only the first `maxTrashHeads` heads are counted. */
export function trashBytesIn(store: Store): number {
  let [bytes, headCount] = [0, 0];
  for (const head of trashHeads(store)) {
    if (++headCount > maxTrashHeads) break;
    bytes += trashBytesOf(head);
  }
  return bytes;
}

/** Whether a stored key belongs to a lock or a lease. To evict it would admit a second owner. */
export function isOwned(store: Store, key: string): boolean {
  const start = hasDatabaseMark(key) ? DATABASE_PREFIX_BYTES : 0;
  const ownerRevision = store.revisionOf(key.slice(0, start) + ownerKey(key.slice(start)), store.logTime);
  return isLockKey(key) || (ownerRevision !== 0 && ownerRevision === store.revisionOf(key, store.logTime));
}

/** Yields the cache keys in order, except those of locks and leases. The store may change between two yields. */
export function* evictableKeys(store: Store, ranges: readonly KeyRange[]): Generator<string, undefined> {
  for (const [from, to] of ranges) {
    for (let start = from; ; ) {
      const page = store.keys(start, to, keysPerPage, store.logTime);
      yield* page.filter((key) => !isOwned(store, key));
      if (page.length < keysPerPage) break;
      start = `${page.at(-1)}\0`;
    }
  }
}

/** Sums the sizes of the evictable keys, over several rounds if there are many keys. */
export class EvictableScan {
  readonly #store: Store;
  readonly #keys: Iterator<string, undefined>;
  /** Evictable logical bytes found so far. */
  bytes = 0;
  /** Evictable resident bytes. Pages count in full, because a head does not record their number. */
  residentBytes = 0;
  #keysLeft: number;

  constructor(store: Store, ranges: readonly KeyRange[], maxKeys = maxKeysPerRound) {
    this.#store = store;
    this.#keysLeft = maxKeys;
    this.#keys = evictableKeys(store, ranges);
  }

  /** Renews the key budget for a new round. Returns true if the last round cut the scan short. */
  resume(): boolean {
    const wasCutShort = this.#keysLeft <= 0;
    this.#keysLeft = maxKeysPerRound;
    return wasCutShort;
  }

  /** Whether the caches hold this many logical and resident bytes. Undefined if the scan needs another round. */
  hasAtLeast(bytes: number, residentBytes = 0): boolean | undefined {
    for (; this.bytes < bytes || this.residentBytes < residentBytes; this.#keysLeft--) {
      if (this.#keysLeft <= 0) return undefined;
      const key = this.#keys.next().value;
      if (key === undefined) return false;
      const record = this.#store.read(key, this.#store.logTime);
      // A large value uses more of the budget, because reading copies it.
      this.#keysLeft -= (record?.value.length ?? 0) >> 11;
      if (!record) continue;
      const pageBytes = hasPages(record) ? pageBytesOf(record.value) : 0;
      this.bytes += logicalSize(key.length, record.value.length) + pageBytes;
      this.residentBytes += residentSize(key.length, record.value.length) + pageBytes;
    }
    return true;
  }
}

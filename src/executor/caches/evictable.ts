/** How much memory evicting can free. No index knows the size of a cache, so a scan walks as far as it has to. */

import { trashHeads } from '../../commands/collections/trash.js';
import { isLockKey } from '../../protocol/lock-keys.js';
import { noPages, PAGE_KEY_BYTES, pageBytesOf, ValueType } from '../../store/collections.js';
import { residentSize } from '../../store/resident.js';
import { type Found, type KeyRange, logicalSize, type Store } from '../../store/store.js';

const keysPerPage = 64;
/** A few milliseconds. */
const maxKeysPerRound = 8_192;
const maxTrashHeads = 4_096;
/** In place of the pages of a trimmed collection, which are not counted: about what one round frees. */
const uncountedBytes = 1024 ** 2;

export const hasPages = ({ type, value }: Found): boolean => type !== ValueType.string && !value.startsWith(noPages);

/** The logical bytes that a head frees by way of the trash. */
export function trashBytesOf(head: string): number {
  const bytes = pageBytesOf(head);
  return logicalSize(PAGE_KEY_BYTES, head.length) + (Number.isFinite(bytes) ? bytes : uncountedBytes);
}

/** The logical bytes that the next rounds free without evicting. Of a long queue, only the beginning counts. */
export function trashBytesIn(store: Store): number {
  let [bytes, heads] = [0, 0];
  for (const head of trashHeads(store)) {
    if (++heads > maxTrashHeads) break;
    bytes += trashBytesOf(head);
  }
  return bytes;
}

/** The keys of caches in order, without those of locks. The state may change between two of them. */
export function* evictableKeys(store: Store, ranges: readonly KeyRange[]): Generator<string, undefined> {
  for (const [from, to] of ranges) {
    for (let start = from; ; ) {
      const page = store.keys(start, to, keysPerPage, store.logTime);
      yield* page.filter((key) => !isLockKey(key));
      if (page.length < keysPerPage) break;
      start = `${page.at(-1)}\0`;
    }
  }
}

/** Adds up the evictable keys, over several rounds if there are many. */
export class EvictableScan {
  readonly #store: Store;
  readonly #keys: Iterator<string, undefined>;
  /** Found so far. */
  bytes = 0;
  /** Pages count whole, because a head does not tell their number. */
  residentBytes = 0;
  #keysLeft: number;

  constructor(store: Store, ranges: readonly KeyRange[], maxKeys = maxKeysPerRound) {
    this.#store = store;
    this.#keysLeft = maxKeys;
    this.#keys = evictableKeys(store, ranges);
  }

  /** A round begins. True if the scan goes on in it, because the last one has cut it short. */
  resume(): boolean {
    const wasCutShort = this.#keysLeft <= 0;
    this.#keysLeft = maxKeysPerRound;
    return wasCutShort;
  }

  /** Whether the caches hold so many logical and resident bytes. Undefined: ask again in the next round. */
  hasAtLeast(bytes: number, residentBytes = 0): boolean | undefined {
    for (; this.bytes < bytes || this.residentBytes < residentBytes; this.#keysLeft--) {
      if (this.#keysLeft <= 0) return undefined;
      const key = this.#keys.next().value;
      if (key === undefined) return false;
      const found = this.#store.read(key, this.#store.logTime);
      // Its value is copied.
      this.#keysLeft -= (found?.value.length ?? 0) >> 11;
      if (!found) continue;
      const pageBytes = hasPages(found) ? pageBytesOf(found.value) : 0;
      this.bytes += logicalSize(key.length, found.value.length) + pageBytes;
      this.residentBytes += residentSize(key.length, found.value.length) + pageBytes;
    }
    return true;
  }
}

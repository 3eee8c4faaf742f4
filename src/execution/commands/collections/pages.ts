/**
 * The pages of one open collection. Changes stay here until `flush`, so a command that fails has written nothing.
 *
 * Invariants:
 *
 * - Page 0 exists as long as any page of the id does, if need be empty. No other page is empty.
 * - A collection that has cut a subtree into the trash keeps its id, and so page 0, until its key goes. Its head then
 *   follows its subtrees in the queue of trash, and page 0 is freed last.
 */

import { ID_BYTES, noPages, PAGE_KEY_BYTES, pageBytesOf, pageKey, trashId } from '../../../core/store/collections.js';
import { logicalSize } from '../../../core/store/store.js';
import { assert, InvariantError } from '../../../shared/base/assert.js';
import { PageFormat } from '../../../shared/base/format.js';
import { addCost, read } from '../../budget/deferred-cost.js';
import type { Keyspace } from '../keyspace.js';
import {
  entryOf,
  hasLargeKey,
  hasLargeValue,
  keyEnd,
  largeField,
  maxShortBytes,
  prefixBytes,
  referenceBytes,
  sequenceField,
  u24,
  u24At,
  u32,
  u32At,
} from './entries.js';
import { Sequence } from './sequence.js';

export type PageSpace = Pick<Keyspace, 'page' | 'putPage' | 'putTrash' | 'random'> &
  Partial<Pick<Keyspace, 'limits' | 'isInScript' | 'notePageLength'>>;

const maxPageNumber = 2 ** 32 - 1;
/** Stored in place of a head's byte count, which is unknown after a subtree is cut off. */
const unknownByteCount = '\xff'.repeat(6);

/** The logical bytes of a page. */
export const sizeOf = (length: number): number => (length === 0 ? 0 : logicalSize(PAGE_KEY_BYTES, length));

/** The length of the head's prefix (collection id and page counters), which `Pages.flush` returns. */
export const headBytesOf = (head: string): number =>
  head.startsWith(noPages) ? ID_BYTES : ID_BYTES + PageFormat.stateBytes;

export class Pages {
  /** The total logical size of the non-empty pages. Infinity (unknown) once a subtree has been cut off. */
  bytes = 0;
  /** Whether an entry has been written since the last `flush`, in a page or in a root. */
  isChanged = false;
  readonly space: PageSpace;
  #id = noPages;
  /** The next page number to allocate. It is 0 for a trashed subtree, which shares its collection's id. */
  #nextPageNumber = 0;
  /** Unflushed pages by number; null marks a freed page. */
  #changedPages: Map<number, string | null> | undefined;
  /** The height and the root of each subtree that was cut off. */
  #cutSubtrees: string[] | undefined;

  constructor(space: PageSpace, head: string) {
    this.space = space;
    if (head.startsWith(noPages)) return;
    this.#id = head.slice(0, ID_BYTES);
    this.#nextPageNumber = u32At(head, ID_BYTES);
    this.bytes = pageBytesOf(head);
  }

  get isCounted(): boolean {
    return this.bytes !== Number.POSITIVE_INFINITY;
  }

  get changedCount(): number {
    return this.#changedPages?.size ?? 0;
  }

  read(number: number): string {
    const page = this.#find(number);
    if (!page) throw new InvariantError(`page ${number} of a collection is missing`);
    return page;
  }

  #find(number: number): string | null | undefined {
    const page = this.#changedPages?.get(number);
    return page !== undefined || this.#id === noPages ? page : this.space.page(pageKey(this.#id, number));
  }

  /** Adds a page and returns its number. Page numbers wrap around, skipping numbers that are still in use. */
  add(page: string): number {
    assert(this.#nextPageNumber > 0 || this.#id === noPages, 'collection: a subtree in the trash gets a new page');
    for (;;) {
      const number = this.#nextPageNumber;
      this.#nextPageNumber = number === maxPageNumber ? 1 : number + 1;
      if (this.#find(number)) continue;
      this.write(number, page, 0);
      return number;
    }
  }

  /** Makes the next `count` new pages get consecutive numbers. */
  findRun(count: number): void {
    for (let free = 0; free < count; free++) {
      const wraps = this.#nextPageNumber + count - 1 > maxPageNumber;
      if (!wraps && !this.#find(this.#nextPageNumber + free)) continue;
      this.#nextPageNumber = wraps ? 1 : this.#nextPageNumber + free + 1;
      free = -1;
    }
  }

  /** Replaces a page, or frees it if `page` is null. */
  write(number: number, page: string | null, oldLength: number): void {
    assert(page !== '', 'collection: an empty page is written');
    const length = page?.length ?? 0;
    this.#changedPages ??= new Map();
    this.#changedPages.set(number, page);
    this.bytes += sizeOf(length) - sizeOf(oldLength);
    addCost(15 + (length >> 7));
  }

  /** Moves a subtree to the trash without reading its pages. */
  cut(root: string, height: number): void {
    this.#cutSubtrees ??= [];
    this.#cutSubtrees.push(String.fromCharCode(height) + root);
    this.bytes = Number.POSITIVE_INFINITY;
  }

  /** Called when the trash has freed all pages of a head. Frees page 0 too, unless the head is a subtree's. */
  release(): void {
    if (this.#nextPageNumber === 0) return;
    this.#changedPages ??= new Map();
    this.bytes = 0;
  }

  /** Copies the given pages, which must be all of this collection's, to a new collection id. */
  copy(...trees: Iterable<number>[]): void {
    this.bytes = 0;
    for (const numbers of trees) for (const number of numbers) this.write(number, this.read(number), 0);
    if (this.#changedPages && !this.#changedPages.has(0)) this.#changedPages.set(0, null);
    this.#id = noPages;
  }

  /** Writes the changed pages to the page space, and returns the head prefix. */
  flush(): string {
    const changedPages = this.#changedPages;
    assert(this.bytes >= 0, 'collection: more bytes were freed than its pages had');
    const hasPages = this.bytes > 0;
    if (changedPages && (hasPages || this.#id !== noPages)) {
      if (this.#id === noPages) this.#id = this.#newId();
      if (!hasPages || changedPages.get(0) === null) changedPages.set(0, hasPages ? '' : null);
      for (const [number, page] of changedPages) this.space.putPage(pageKey(this.#id, number), page);
    }
    if (this.#cutSubtrees)
      for (const tree of this.#cutSubtrees) this.space.putTrash(this.#id + u32(0) + unknownByteCount + tree);
    this.#changedPages = this.#cutSubtrees = undefined;
    this.isChanged = false;
    if (!this.isCounted) return this.#id + u32(this.#nextPageNumber) + unknownByteCount;
    if (hasPages) return this.#id + u32(this.#nextPageNumber) + u24(this.bytes % 2 ** 24) + u24(this.bytes / 2 ** 24);
    this.#id = noPages;
    this.#nextPageNumber = 0;
    return noPages;
  }

  #newId(): string {
    const { random } = this.space;
    const high = u32(random.float() * 2 ** 32);
    for (let low = random.float() * 2 ** 32; ; low++) {
      const id = u32(low) + high;
      if (id !== noPages && id !== trashId && this.space.page(pageKey(id, 0)) === undefined) return id;
    }
  }

  // Keys and values, which may be large. `at` is the offset of an entry.

  /** Encodes a key or value as a field. A large one gets its own pages, owned by the entry that holds the field. */
  field(text: string, isKey: boolean): string {
    if (text.length <= maxShortBytes) return String.fromCharCode(text.length) + text;
    const prefix = isKey ? read(text).slice(0, prefixBytes) : '';
    const { limits } = this.space;
    if (!limits || text.length <= limits.inlineBytes) return largeField(prefix, this.add(text), text.length);
    return sequenceField(prefix, Sequence.add(this, text, limits.inlineBytes).first);
  }

  entry(key: string, value: string): string {
    if (key.length > maxShortBytes || value.length > maxShortBytes)
      return entryOf(this.field(key, true), this.field(value, false));
    return String.fromCharCode(key.length, value.length) + key + value;
  }

  key(page: string, at: number): string {
    const end = keyEnd(page, at);
    return hasLargeKey(page, at) ? this.#readLarge(page, end - referenceBytes) : page.slice(at + 2, end);
  }

  value(page: string, at: number): string {
    const start = keyEnd(page, at);
    return hasLargeValue(page, at) ? this.#readLarge(page, start) : page.slice(start, start + page.charCodeAt(at + 1));
  }

  valueLength(page: string, at: number): number {
    if (!hasLargeValue(page, at)) return page.charCodeAt(at + 1);
    const start = keyEnd(page, at);
    return u24At(page, start + 4) || new Sequence(this, u32At(page, start)).length;
  }

  #readLarge(page: string, referenceAt: number): string {
    const number = u32At(page, referenceAt);
    return u24At(page, referenceAt + 4) > 0 ? this.read(number) : new Sequence(this, number).slice();
  }

  /** The number and the length of each page of the large key or value with this reference. */
  referencedPages(page: string, referenceAt: number): Iterable<readonly [number: number, length: number]> {
    const [number, length] = [u32At(page, referenceAt), u24At(page, referenceAt + 4)];
    return length > 0 ? [[number, length]] : new Sequence(this, number).pages();
  }

  /** Whether the entry's value equals `value`. Compares lengths first, to avoid reading a large value. */
  hasValue(page: string, at: number, value: string): boolean {
    const start = keyEnd(page, at);
    if (hasLargeValue(page, at) && u24At(page, start + 4) === 0)
      return new Sequence(this, u32At(page, start)).equals(value);
    return this.valueLength(page, at) === value.length && this.value(page, at) === value;
  }

  /** Negative, zero or positive as the entry's key is smaller than `key`, equal to it or greater. */
  compare(page: string, at: number, key: string): number {
    const isLarge = hasLargeKey(page, at);
    const length = isLarge ? prefixBytes : page.charCodeAt(at);
    const commonLength = Math.min(length, key.length);
    for (let i = 0; i < commonLength; i++) {
      const difference = page.charCodeAt(at + 2 + i) - key.charCodeAt(i);
      if (difference !== 0) return difference;
    }
    if (!isLarge) return length - key.length;
    if (key.length <= length) return 1;
    const fullKey = this.key(page, at);
    addCost(Math.min(fullKey.length, key.length) >> 8);
    return fullKey === key ? 0 : fullKey < key ? -1 : 1;
  }

  /** The logical bytes of the pages of an entry's large key and value. */
  largeBytes(page: string, at: number): number {
    const end = keyEnd(page, at);
    const keyPages = hasLargeKey(page, at) ? this.referencedPages(page, end - referenceBytes) : [];
    const valuePages = hasLargeValue(page, at) ? this.referencedPages(page, end) : [];
    return [...keyPages, ...valuePages].reduce((sum, [, length]) => sum + sizeOf(length), 0);
  }

  freeKey(page: string, at: number): void {
    if (hasLargeKey(page, at)) this.#free(page, keyEnd(page, at) - referenceBytes);
  }

  freeValue(page: string, at: number): void {
    if (hasLargeValue(page, at)) this.#free(page, keyEnd(page, at));
  }

  #free(page: string, referenceAt: number): void {
    for (const [number, length] of this.referencedPages(page, referenceAt)) {
      if (!this.#changedPages?.has(number)) this.space.notePageLength?.(pageKey(this.#id, number), length);
      this.write(number, null, length);
    }
  }
}

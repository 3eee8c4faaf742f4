/**
 * A counted B+tree, edited in the bytes of its pages (entries.ts). Its entries are in the byte order of their keys; a
 * list has empty keys and is indexed by rank. The root is part of the collection's head, and smaller than a page.
 *
 * Invariants:
 *
 * - All leaves have the same depth, and only the root may be empty.
 * - An entry of an inner page has the number of entries in the leaves below it. Its key is greater than all keys before
 *   that child, and not greater than any in it. The first entry of a page has an empty key instead.
 * - Each page, also that of a large key or value, has exactly one reference.
 *
 * A failed assertion ends the request, which then has no effects (run-request.ts). It does not stop the node: every
 * member holds the same pages, so a damaged collection would stop one leader after the other.
 */
import { assert, InvariantError } from '../../../shared/base/assert.js';
import { addCost, read } from '../../budget/deferred-cost.js';
import {
  candidatesIn,
  childAt,
  childEntry,
  countAt,
  countOf,
  emptyField,
  entryBefore,
  entryBytes,
  entryEnd,
  entryOf,
  hasLargeKey,
  hasLargeValue,
  keyEnd,
  keyField,
  lastChild,
  referenceBytes,
  u32,
  u32At,
  withFirstKey,
} from './entries.js';
import { type Pages, sizeOf } from './pages.js';

export interface TreeItem {
  readonly key: string;
  readonly value: string;
}

/** With its record's header and key, a full page fills a block of 2 KiB. */
export const maxPageBytes = 1_996;
/** A page below this size is merged with a neighbour, if the result leaves some free space. */
const minPageBytes = maxPageBytes / 3;
const maxMergedBytes = 0.9 * maxPageBytes;
/** Inner roots are kept small, because a change to both trees logs all head bytes between the two edits. */
export const maxRootBytes = (height: number): number => (height === 0 ? 1_024 : 64);

/** One removal from a leaf stops after freeing this many pages. Only multi-page elements reach this limit. */
const maxFreedPages = 512;

/** From this many items on, `addAll` is faster than repeated `set`, although it searches existing keys twice. */
export const minBulkItems = 16;

/** Walking past this many entries costs about as much as one search. */
const maxWalkedEntries = 8;

const entriesPerSearchGroup = 16;
/** Scratch buffer for `#search`: the offsets of the entries in the current group, and of its end. */
const entryOffsets = new Uint16Array(entriesPerSearchGroup + 1);

/** A position in a page, linked to the root through its parents. The root has no parent or page number. */
interface PagePosition {
  readonly parent: PagePosition | undefined;
  readonly number: number;
  readonly page: string;
  /** The offset of an entry. In a leaf it may also be the end of the page. */
  readonly at: number;
}

const capacityOf = (leaf: PagePosition): number => (leaf.parent ? maxPageBytes : maxRootBytes(0));

/** Whether an edit is at the start of the tree, at its end, or in between. */
type Edge = 'first' | 'last' | 'inside';

function edgeOf(leaf: PagePosition): Edge {
  let [isFirst, isLast] = [leaf.at === 0, leaf.at === leaf.page.length];
  for (let position = leaf.parent; position; position = position.parent) {
    isFirst &&= position.at === 0;
    isLast &&= entryEnd(position.page, position.at) === position.page.length;
  }
  return isFirst ? 'first' : isLast ? 'last' : 'inside';
}

/** Where to split a page. At an end of the tree the old entries stay together, so appending leaves full pages. */
function splitOffset(page: string, edge: Edge): number {
  if (edge === 'first') return entryEnd(page, 0);
  return entryBefore(page, edge === 'last' ? page.length : page.length / 2);
}

/** The shortest key that is greater than `left` and not greater than `right`. Empty in a list. */
export function separator(left: string, right: string): string {
  let length = 0;
  while (length < left.length && left.charCodeAt(length) === right.charCodeAt(length)) length++;
  addCost(length >> 3);
  return right.slice(0, length + 1);
}

const spliced = (page: string, from: number, to: number, text: string): string =>
  page.slice(0, from) + text + page.slice(to);

export class Tree {
  root: string;
  /** The number of levels below the root. */
  height: number;
  readonly #pages: Pages;
  #size: number | undefined;
  /** Whether the last search of a page has found its key. */
  #isFound = false;
  /** Caches the last key lookup until the next write, as commands read before writing. `#isFound` refers to it. */
  #lastKey: string | undefined;
  #lastLeaf: PagePosition | undefined;

  /** Pass `size` if it is known, to avoid counting. */
  constructor(pages: Pages, root: string, height: number, size?: number) {
    assert(root !== '' || height === 0, 'collection: an empty root has levels below it');
    this.#pages = pages;
    this.root = root;
    this.height = height;
    this.#size = size;
  }

  get size(): number {
    this.#size ??= countOf(this.root, this.height === 0);
    return this.#size;
  }

  // By key

  get(key: string): string | undefined {
    const { page, at } = this.#seekKey(key);
    return this.#isFound ? this.#pages.value(page, at) : undefined;
  }

  /** Returns the length of a key's value without reading the value. */
  lengthOf(key: string): number | undefined {
    const { page, at } = this.#seekKey(key);
    return this.#isFound ? this.#pages.valueLength(page, at) : undefined;
  }

  /**
   * Returns a lookup function for about `count` ascending keys. It scans a small tree, and searches a large one for
   * each key. The tree must not be modified while the function is in use.
   */
  finder(count: number): (key: string) => string | undefined {
    if (this.size > maxWalkedEntries * count) return (key) => this.get(key);
    const leaves = this.#leaves(this.root, this.height, 0, 0, this.size, false);
    let [page, at] = ['', 0];
    return (key) => {
      for (; ; at = entryEnd(page, at)) {
        if (at === page.length) [page, at] = [leaves.next().value?.[0] ?? '', 0];
        if (page === '') return undefined;
        addCost(2);
        const order = this.#pages.compare(page, at, key);
        if (order > 0) return undefined;
        if (order < 0) continue;
        const value = this.#pages.value(page, at);
        at = entryEnd(page, at);
        return value;
      }
    };
  }

  /** Returns whether the key is new. */
  set(key: string, value: string): boolean {
    const leaf = this.#seekKey(key);
    const isNew = !this.#isFound;
    if (isNew) this.#insert(leaf, key, value);
    else if (this.#pages.hasValue(leaf.page, leaf.at, value)) this.#pages.isChanged = true;
    else this.#replace(leaf, value);
    return isNew;
  }

  /**
   * Sorts `items` and inserts those with new keys, batching edits per leaf. Returns the items whose keys already exist;
   * duplicates keep their order.
   */
  addAll<T extends TreeItem>(items: T[]): T[] {
    const existingItems: T[] = [];
    if (items.length > 1) addCost(items.reduce((steps, { key }) => steps + 20 + (read(key).length >> 5), 0));
    items.sort((a, b) => (a.key < b.key ? -1 : a.key === b.key ? 0 : 1));
    for (let i = 0; i < items.length; ) {
      const leaf = this.#seekKey(items[i]!.key);
      if (this.#isFound) existingItems.push(items[i++]!);
      else i = this.#insertFrom(leaf, items, i);
    }
    return existingItems;
  }

  /** Adds an entry at the end without a search. The key must be greater than all existing keys. */
  append(key: string, value: string): void {
    this.#insert(this.#seekRank(this.size, this.size), key, value);
  }

  /** Appends ascending keys with one edit per leaf. Produces the same pages as repeated calls to `append`. */
  appendAll(count: number, keyAt: (index: number) => string, valueAt: (index: number) => string): void {
    this.#extend('last', 0, count, (i) => this.#pages.entry(keyAt(i), valueAt(i)));
  }

  /** Returns whether there was such a key. */
  delete(key: string): boolean {
    const leaf = this.#seekKey(key);
    if (!this.#isFound) return false;
    this.#remove(leaf, 1);
    return true;
  }

  /** Deletes those of the keys that exist, with one edit of each leaf, and returns their entries. It sorts `keys`. */
  deleteAll(keys: string[], readsValues = true): TreeItem[] {
    const deletedItems: TreeItem[] = [];
    if (keys.length > 1) addCost(keys.reduce((steps, key) => steps + 12 + (read(key).length >> 5), 0));
    keys.sort();
    let i = 0;
    const isDeleted = (page: string, at: number): boolean | undefined => {
      for (; i < keys.length; i++) {
        const order = this.#pages.compare(page, at, keys[i]!);
        if (order < 0) return false;
        if (order > 0) continue;
        deletedItems.push({ key: keys[i++]!, value: readsValues ? this.#pages.value(page, at) : '' });
        return true;
      }
      return undefined;
    };
    while (i < keys.length) {
      const leaf = this.#seekKey(keys[i]!);
      if (this.#isFound) this.#filter(leaf, isDeleted);
      else i++;
    }
    return deletedItems;
  }

  /** Deletes the entries that pass a test, with one edit of each leaf. */
  deleteWhere(test: (entry: TreeItem) => boolean): void {
    for (let rank = 0; rank < this.size; )
      rank += this.#filter(this.#seekRank(rank, rank), (page, at) => test(this.#entry(page, at)));
  }

  /** The number of entries with a smaller key. */
  rank(key: string): number {
    const leaf = this.#seekKey(key);
    let rank = 0;
    for (let position: PagePosition | undefined = leaf; position; position = position.parent)
      rank += countOf(position.page, position === leaf, position.at);
    return rank;
  }

  // By rank

  at(rank: number): TreeItem {
    const { page, at } = this.#seekRank(rank, this.size - 1);
    return this.#entry(page, at);
  }

  /** Yields the entries with ranks in [from, to). The tree must not be modified during iteration. */
  *entries(from: number, to: number, isReverse = false): Generator<TreeItem> {
    let [low, high] = [Math.max(from, 0), Math.min(to, this.size)];
    while (low < high) {
      const { page, at } = this.#seekRank(isReverse ? high - 1 : low, high - 1);
      if (isReverse) {
        const entryStarts: number[] = [];
        for (let start = 0; start <= at; start = entryEnd(page, start)) entryStarts.push(start);
        for (; entryStarts.length > 0 && low < high; high--) yield this.#entry(page, entryStarts.pop()!);
      } else {
        for (let start = at; start < page.length && low < high; start = entryEnd(page, start), low++)
          yield this.#entry(page, start);
      }
    }
  }

  /** Visits all entries with ranks in [from, to), which must be in bounds. Faster than the `entries` generator. */
  forEach(from: number, to: number, visit: (entry: TreeItem) => void): void {
    for (let rank = from; rank < to; ) {
      const { page, at } = this.#seekRank(rank, to - 1);
      for (let start = at; start < page.length && rank < to; start = entryEnd(page, start), rank++)
        visit(this.#entry(page, start));
    }
  }

  /** Yields the ranks in [from, to) whose entries equal `value`. The tree must not be modified meanwhile. */
  *ranksOf(value: string, from: number, to: number, isReverse: boolean): Generator<number> {
    for (const [page, first] of this.#leaves(this.root, this.height, 0, from, to, isReverse)) {
      const candidates = candidatesIn(page, value);
      addCost(8 + (page.length >> 6));
      for (const [index, at] of isReverse ? candidates.reverse() : candidates) {
        if (first + index < from || first + index >= to) continue;
        addCost(2 + (value.length >> 8));
        if (this.#pages.hasValue(page, at, value)) yield first + index;
      }
    }
  }

  insertAt(rank: number, value: string): void {
    this.#insert(this.#seekRank(rank, this.size), '', value);
  }

  /** Inserts values at an end, one after the other, with one edit of each leaf. */
  push(end: 'first' | 'last', values: readonly string[], from = 0): void {
    this.#extend(end, from, values.length, (i) => emptyField + this.#pages.field(values[i]!, false));
  }

  setAt(rank: number, value: string): void {
    this.#replace(this.#seekRank(rank, this.size - 1), value);
  }

  /** Deletes the entry at `rank` and returns its value. */
  deleteAt(rank: number): string {
    const leaf = this.#seekRank(rank, this.size - 1);
    const oldValue = this.#pages.value(leaf.page, leaf.at);
    this.#remove(leaf, 1);
    return oldValue;
  }

  /** Deletes the entries at these ascending ranks, with one edit of each leaf. */
  deleteRanks(ranks: readonly number[]): void {
    for (let i = 0; i < ranks.length; ) {
      let rank = ranks[i]!;
      const maxChangedPages = this.#pages.changedCount + maxFreedPages;
      const isDeleted = (): boolean | undefined => {
        if (i === ranks.length || this.#pages.changedCount >= maxChangedPages) return undefined;
        if (rank++ !== ranks[i]) return false;
        i++;
        return true;
      };
      this.#filter(this.#seekRank(rank - i, this.size - 1), isDeleted);
    }
  }

  deleteRange(from: number, to: number): void {
    const first = Math.max(from, 0);
    for (let left = Math.min(to, this.size) - first; left > 0; ) left -= this.deleteInLeaf(first, left);
  }

  /**
   * Deletes a range at one end of the tree. Above `maxEntries`, whole subtrees go to the trash, so only the pages on
   * the path to the range's inner bound are read.
   */
  trim(from: number, to: number, maxEntries: number): void {
    const cutsSubtrees = to - from > maxEntries;
    for (let left = to - from; left > 0; ) {
      const cut = cutsSubtrees ? this.#cut(from === 0 ? 0 : this.size - 1, from, from + left) : 0;
      left -= cut || this.deleteInLeaf(from, left);
    }
  }

  /** Deletes up to `limit` entries from `rank` on, within one leaf and `maxFreedPages`. Returns the count. */
  deleteInLeaf(rank: number, limit: number): number {
    return this.#remove(this.#seekRank(rank, this.size - 1), limit);
  }

  /** The numbers of all pages below a page. */
  *pageNumbers(page = this.root, height = this.height): Generator<number> {
    for (let at = 0; at < page.length; at = entryEnd(page, at)) {
      const end = keyEnd(page, at);
      if (hasLargeKey(page, at))
        for (const [number] of this.#pages.referencedPages(page, end - referenceBytes)) yield number;
      if (hasLargeValue(page, at)) for (const [number] of this.#pages.referencedPages(page, end)) yield number;
      if (height === 0) continue;
      yield childAt(page, at);
      yield* this.pageNumbers(this.#pages.read(childAt(page, at)), height - 1);
    }
  }

  /** The logical bytes of the pages below a page, estimated from about `samples` children of each inner page. */
  estimateBytes(samples: number, page = this.root, height = this.height): number {
    const entryStarts: number[] = [];
    for (let at = 0; at < page.length; at = entryEnd(page, at)) entryStarts.push(at);
    addCost(entryStarts.length);
    const ownBytes = entryStarts.reduce((sum, at) => sum + this.#pages.largeBytes(page, at), 0);
    if (height === 0) return ownBytes;
    const stride = Math.max(1, entryStarts.length / samples);
    let [bytes, count] = [0, 0];
    for (let i = stride / 2; i < entryStarts.length; i += stride) {
      const at = entryStarts[Math.floor(i)]!;
      const child = this.#pages.read(childAt(page, at));
      bytes += sizeOf(child.length) + this.estimateBytes(samples, child, height - 1);
      count += countAt(page, at);
    }
    return ownBytes + Math.round(bytes * (countOf(page, false) / count));
  }

  // Searching

  #entry(page: string, at: number): TreeItem {
    addCost(6);
    return { key: this.#pages.key(page, at), value: this.#pages.value(page, at) };
  }

  /** Yields each leaf that overlaps ranks [from, to), with its first rank. `first` is the first rank of `page`. */
  *#leaves(
    page: string,
    height: number,
    first: number,
    from: number,
    to: number,
    isReverse: boolean,
  ): Generator<readonly [string, number]> {
    if (height === 0) return yield [page, first];
    const children: (readonly [number, number])[] = [];
    for (let at = 0, rank = first; at < page.length && rank < to; at = entryEnd(page, at)) {
      const next = rank + countAt(page, at);
      if (next > from) children.push([childAt(page, at), rank]);
      rank = next;
    }
    addCost(16 + children.length);
    for (const [number, rank] of isReverse ? children.reverse() : children) {
      const child = this.#pages.read(number);
      if (height === 1) yield [child, rank];
      else yield* this.#leaves(child, height - 1, rank, from, to, isReverse);
    }
  }

  /** Finds the leaf position of `key`, or where it would be inserted. */
  #seekKey(key: string): PagePosition {
    if (this.#lastLeaf && key === this.#lastKey) return this.#lastLeaf;
    let position: PagePosition = {
      parent: undefined,
      number: 0,
      page: this.root,
      at: this.#search(this.root, key, this.height),
    };
    for (let height = this.height - 1; height >= 0; height--) {
      const number = childAt(position.page, position.at);
      const page = this.#pages.read(number);
      position = { parent: position, number, page, at: this.#search(page, key, height) };
    }
    this.#lastKey = key;
    this.#lastLeaf = position;
    return position;
  }

  /**
   * Scans to the group of entries that contains the key, then binary-searches that group. This skips through half a
   * page on average but compares few keys, which may be large.
   */
  #search(page: string, key: string, height: number): number {
    let at = 0;
    let count = 0;
    for (; at < page.length; at = entryEnd(page, at)) {
      if (count === entriesPerSearchGroup) {
        if (this.#pages.compare(page, at, key) > 0) break;
        count = 0;
      }
      entryOffsets[count++] = at;
    }
    entryOffsets[count] = at;
    addCost(16 + (at >> 5));
    let low = height === 0 ? 0 : 1;
    this.#isFound = false;
    for (let high = count; low < high; ) {
      const middle = (low + high) >> 1;
      const order = this.#pages.compare(page, entryOffsets[middle]!, key);
      this.#isFound = order === 0;
      if (order === 0) return entryOffsets[middle]!;
      if (order < 0) low = middle + 1;
      else high = middle;
    }
    return entryOffsets[height === 0 ? low : low - 1]!;
  }

  /** Finds the leaf position of a rank. A rank equal to the tree's size gives the end of the last leaf. */
  #seekRank(rank: number, maxRank: number): PagePosition {
    if (!(rank >= 0 && rank <= maxRank))
      throw new InvariantError(`a collection of ${this.size} entries has no rank ${rank}`);
    let parent: PagePosition | undefined;
    let number = 0;
    let page = this.root;
    let left = rank;
    // Fast path for queues: the last entry is found without reading counts.
    const isLast = rank >= this.size - 1;
    for (let height = this.height; height > 0; height--) {
      let at = isLast ? lastChild(page) : 0;
      for (let end = entryEnd(page, at); end < page.length; end = entryEnd(page, end)) {
        const count = u32At(page, end - 4);
        if (left < count) break;
        left -= count;
        at = end;
      }
      addCost(16 + (at >> 5));
      parent = { parent, number, page, at };
      number = childAt(page, at);
      page = this.#pages.read(number);
    }
    let at = 0;
    if (isLast) at = rank === this.size ? page.length : entryBefore(page, page.length);
    else for (; left > 0; left--) at = entryEnd(page, at);
    assert(at < page.length || rank === this.size, 'collection: a leaf has fewer entries than its count');
    addCost(8 + (at >> 6));
    return { parent, number, page, at };
  }

  // Editing

  /** Inserts entries at an end, one after the other. */
  #extend(end: 'first' | 'last', from: number, to: number, entryAt: (index: number) => string): void {
    for (let i = from; i < to; ) {
      const leaf = this.#seekRank(end === 'first' ? 0 : this.size, this.size);
      const first = i;
      let { page } = leaf;
      // Overfill the leaf by at most one entry. The split then moves exactly that entry to a new leaf.
      do page = end === 'first' ? entryAt(i++) + page : page + entryAt(i++);
      while (i < to && page.length <= capacityOf(leaf));
      addCost(4 * (i - first - 1));
      this.#write(leaf, page, i - first);
    }
  }

  #insert(leaf: PagePosition, key: string, value: string): void {
    this.#write(leaf, spliced(leaf.page, leaf.at, leaf.at, this.#pages.entry(key, value)), 1);
  }

  /** Inserts `items[first]`, and the following new items that fit in the same leaf. Returns the next item's index. */
  #insertFrom(leaf: PagePosition, items: readonly TreeItem[], first: number): number {
    const pages = this.#pages;
    const { page } = leaf;
    let copiedUpTo = leaf.at;
    let contents = page.slice(0, copiedUpTo) + pages.entry(items[first]!.key, items[first]!.value);
    let i = first + 1;
    for (; i < items.length; i++) {
      const { key, value } = items[i]!;
      if (contents.length + entryBytes(key, value) + page.length - copiedUpTo > capacityOf(leaf)) break;
      if (key === items[i - 1]!.key || this.#belongsToLaterLeaf(leaf, key)) break;
      let at = copiedUpTo;
      while (at < page.length && pages.compare(page, at, key) < 0) at = entryEnd(page, at);
      addCost(8 + ((at - copiedUpTo) >> 4));
      if (at < page.length && pages.compare(page, at, key) === 0) break;
      contents += page.slice(copiedUpTo, at) + pages.entry(key, value);
      copiedUpTo = at;
    }
    this.#write(leaf, contents + page.slice(copiedUpTo), i - first);
    return i;
  }

  /** Whether a key belongs to a later leaf. */
  #belongsToLaterLeaf(leaf: PagePosition, key: string): boolean {
    for (let position = leaf.parent; position; position = position.parent) {
      const next = entryEnd(position.page, position.at);
      if (next < position.page.length) return this.#pages.compare(position.page, next, key) <= 0;
    }
    return false;
  }

  #replace(leaf: PagePosition, value: string): void {
    const { page, at } = leaf;
    this.#pages.freeValue(page, at);
    const entry = entryOf(keyField(page, at), this.#pages.field(value, false));
    this.#write(leaf, spliced(page, at, entryEnd(page, at), entry), 0);
  }

  #remove(leaf: PagePosition, limit: number): number {
    const { page, at } = leaf;
    let end = at;
    let count = 0;
    const maxChangedPages = this.#pages.changedCount + maxFreedPages;
    for (; count < limit && end < page.length; end = entryEnd(page, end), count++) {
      if (this.#pages.changedCount >= maxChangedPages) break;
      this.#pages.freeKey(page, end);
      this.#pages.freeValue(page, end);
    }
    addCost(count);
    this.#write(leaf, spliced(page, at, end, ''), -count);
    return count;
  }

  /** Deletes matching entries from a leaf position on, until `isDeleted` returns undefined. Returns the number kept. */
  #filter(leaf: PagePosition, isDeleted: (page: string, at: number) => boolean | undefined): number {
    const { page } = leaf;
    let [keptBytes, keptFrom, keptCount, removedCount] = ['', 0, 0, 0];
    for (let at = leaf.at; at < page.length; at = entryEnd(page, at)) {
      const shouldDelete = isDeleted(page, at);
      if (shouldDelete === undefined) break;
      if (shouldDelete) {
        this.#pages.freeKey(page, at);
        this.#pages.freeValue(page, at);
        keptBytes += page.slice(keptFrom, at);
        keptFrom = entryEnd(page, at);
        removedCount++;
      } else keptCount++;
    }
    addCost(removedCount + (keptCount >> 1));
    if (removedCount > 0) this.#write(leaf, keptBytes + page.slice(keptFrom), -removedCount);
    return keptCount;
  }

  /**
   * Descends towards rank `edge`, and trashes the children that lie wholly in [from, to) from the first page that has
   * any. Returns the number of entries removed.
   */
  #cut(edge: number, from: number, to: number): number {
    const path: PagePosition[] = [];
    for (let position = this.#seekRank(edge, edge).parent; position; position = position.parent) path.unshift(position);
    let baseRank = 0;
    for (const [depth, position] of path.entries()) {
      const { page } = position;
      let [start, rank] = [0, baseRank];
      for (; start < page.length && rank < from; start = entryEnd(page, start)) rank += countAt(page, start);
      let [end, count] = [start, 0];
      for (; end < page.length && rank + count + countAt(page, end) <= to; end = entryEnd(page, end))
        count += countAt(page, end);
      addCost(page.length >> 5);
      baseRank += countOf(page, false, position.at);
      if (count === 0) continue;
      this.#pages.cut(this.#asPage(page.slice(start, end)), this.height - depth);
      this.#write(position, this.#asPage(spliced(page, start, end, '')), -count, false);
      return count;
    }
    return 0;
  }

  /** Turns a slice of an inner page into a valid page by clearing its first key. */
  #asPage(entries: string): string {
    if (entries === '') return entries;
    this.#pages.freeKey(entries, 0);
    return withFirstKey(entries, emptyField);
  }

  /** Replaces a page's contents, which gained `added` entries, and updates its ancestors. Only a leaf may grow. */
  #write(first: PagePosition, contents: string, added: number, isLeaf = true): void {
    this.#pages.isChanged = true;
    this.#lastLeaf = undefined;
    if (this.#size !== undefined) this.#size += added;
    addCost(12);
    const shrinks = contents.length < first.page.length;
    let page = contents;
    for (let position = first; position.parent; position = position.parent) {
      const { parent } = position;
      const count = countAt(parent.page, parent.at) + added;
      assert(page === '' ? count === 0 : count > 0, 'collection: the count of a page disagrees with its entries');
      let parentPage: string | undefined;
      if (page === '') parentPage = this.#drop(position, parent);
      else if (page.length > maxPageBytes) parentPage = this.#split(position, parent, page, count, first);
      else if (shrinks && page.length < minPageBytes)
        parentPage = this.#merge(position, parent, page, count, isLeaf && position === first);
      if (parentPage === undefined) {
        this.#pages.write(position.number, page, position.page.length);
        if (added === 0) return;
        const end = entryEnd(parent.page, parent.at);
        parentPage = spliced(parent.page, end - 4, end, u32(count));
      }
      page = parentPage;
    }
    this.#setRoot(page, shrinks);
  }

  /** Sets the root. An oversized root is moved into a new child page; a small only child becomes the root. */
  #setRoot(root: string, shrinks: boolean): void {
    this.root = root;
    assert(this.#size === undefined || (root === '') === (this.#size === 0), 'collection: size and root disagree');
    if (root === '') this.height = 0;
    // Never add a level when shrinking: the root of a trashed subtree may be as large as a page.
    if (!shrinks && root.length > maxRootBytes(this.height)) {
      const count = countOf(root, this.height === 0);
      assert(count === (this.#size ?? count), 'collection: the counts of the root disagree with the size');
      this.root = childEntry(emptyField, this.#pages.add(root), count);
      this.height++;
    }
    while (shrinks && this.height > 0 && entryEnd(this.root, 0) === this.root.length) {
      const number = childAt(this.root, 0);
      const child = this.#pages.read(number);
      if (child.length > maxRootBytes(this.height - 1) / 2) return;
      this.#pages.write(number, null, child.length);
      this.root = child;
      this.height--;
    }
  }

  // Each method below returns the parent's new contents. `count` is the number of leaf entries under `page`.

  #drop(position: PagePosition, { page: parentPage, at }: PagePosition): string {
    this.#pages.write(position.number, null, position.page.length);
    this.#pages.freeKey(parentPage, at);
    const rest = spliced(parentPage, at, entryEnd(parentPage, at), '');
    return at > 0 ? rest : this.#asPage(rest);
  }

  #split(
    position: PagePosition,
    { page: parentPage, at }: PagePosition,
    page: string,
    count: number,
    leaf: PagePosition,
  ): string {
    const pages = this.#pages;
    const isLeaf = position === leaf;
    const cut = splitOffset(page, edgeOf(leaf));
    assert(cut > 0 && cut < page.length, 'collection: a split leaves an empty page');
    const left = page.slice(0, cut);
    const right = isLeaf ? page.slice(cut) : withFirstKey(page.slice(cut), emptyField);
    const key = isLeaf
      ? pages.field(separator(pages.key(page, entryBefore(page, cut)), pages.key(page, cut)), true)
      : keyField(page, cut);
    // The larger half keeps the page number, so only the smaller half is logged in full.
    const keepsLeft = left.length >= right.length;
    pages.write(position.number, keepsLeft ? left : right, position.page.length);
    const added = pages.add(keepsLeft ? right : left);
    const leftCount = countOf(left, isLeaf);
    assert(leftCount + countOf(right, isLeaf) === count, 'collection: a split changes the number of entries');
    const entries =
      childEntry(keyField(parentPage, at), keepsLeft ? position.number : added, leftCount) +
      childEntry(key, keepsLeft ? added : position.number, count - leftCount);
    return spliced(parentPage, at, entryEnd(parentPage, at), entries);
  }

  /** Merges a page into a neighbour. Returns undefined if neither neighbour has space. */
  #merge(
    position: PagePosition,
    { page: parentPage, at }: PagePosition,
    page: string,
    count: number,
    isLeaf: boolean,
  ): string | undefined {
    const pages = this.#pages;
    for (const neighbourAt of [at > 0 ? entryBefore(parentPage, at) : parentPage.length, entryEnd(parentPage, at)]) {
      if (neighbourAt === parentPage.length) continue;
      const number = childAt(parentPage, neighbourAt);
      const neighbourPage = pages.read(number);
      const [leftAt, rightAt, left, right] =
        neighbourAt < at ? [neighbourAt, at, neighbourPage, page] : [at, neighbourAt, page, neighbourPage];
      const mergedPage = left + (isLeaf ? right : withFirstKey(right, keyField(parentPage, rightAt)));
      if (mergedPage.length > maxMergedBytes) continue;
      assert(
        countOf(mergedPage, isLeaf) - count === countAt(parentPage, neighbourAt),
        'collection: a merge changes the count',
      );
      if (isLeaf) pages.freeKey(parentPage, rightAt);
      pages.write(position.number, null, position.page.length);
      pages.write(number, mergedPage, neighbourPage.length);
      const entry = childEntry(keyField(parentPage, leftAt), number, count + countAt(parentPage, neighbourAt));
      return spliced(parentPage, leftAt, entryEnd(parentPage, rightAt), entry);
    }
    return undefined;
  }
}

/**
 * A hash, list, set, sorted set or stream, opened for one command: two trees and some metadata. The head has the
 * roots of the trees, so a small collection is one record (docs/internals/formats.md, "Pages of collections").
 *
 * Invariant: nothing reaches the keyspace before `save`. A key has one open Collection at a time.
 */

import { type CollectionType, noPages, ValueType } from '../../../core/store/collections.js';
import { assert, InvariantError } from '../../../shared/base/assert.js';
import { addCost } from '../../budget/deferred-cost.js';
import { type Item, type Keyspace, wrongType } from '../keyspace.js';
import { endMark, entryEnd } from './entries.js';
import { headBytesOf, type PageSpace, Pages } from './pages.js';
import { Tree } from './tree.js';

export const emptyHead = `${noPages}\0`;
const maxMetaBytes = 255;

const eventClasses = {
  [ValueType.hash]: 'h',
  [ValueType.list]: 'l',
  [ValueType.set]: 's',
  [ValueType.zset]: 'z',
  [ValueType.stream]: 't',
} as const;

/**
 * Whether a collection head has a second (side) tree. Avoids allocation, because a new leader calls it for every hash.
 */
export function hasSideTree(head: string): boolean {
  let end = headBytesOf(head) + 1;
  while (end < head.length && head.charCodeAt(end) !== endMark) end = entryEnd(head, end);
  return end < head.length && end + 3 + head.charCodeAt(end + 1) < head.length;
}

/** A parsed collection head: its pages, both trees and the metadata. */
export class Contents {
  readonly pages: Pages;
  readonly main: Tree;
  readonly side: Tree;
  #meta = '';

  constructor(space: PageSpace, head: string) {
    this.pages = new Pages(space, head);
    const start = headBytesOf(head) + 1;
    let end = start;
    let entries = 0;
    for (; end < head.length && head.charCodeAt(end) !== endMark; entries++) end = entryEnd(head, end);
    const height = head.charCodeAt(start - 1);
    this.main = new Tree(this.pages, head.slice(start, end), height, height === 0 ? entries : undefined);
    addCost(15 + (head.length >> 6));
    if (end === head.length) this.side = new Tree(this.pages, '', 0);
    else {
      const sideAt = end + 2 + head.charCodeAt(end + 1);
      this.#meta = head.slice(end + 2, sideAt);
      this.side = new Tree(this.pages, head.slice(sideAt + 1), head.charCodeAt(sideAt));
    }
  }

  /** Type-specific metadata, such as the last id of a stream. */
  get meta(): string {
    return this.#meta;
  }

  set meta(meta: string) {
    if (meta.length > maxMetaBytes)
      throw new InvariantError(`a head cannot hold ${meta.length} bytes beside its trees`);
    if (meta !== this.#meta) this.pages.isChanged = true;
    this.#meta = meta;
  }

  /** Writes the changed pages, and returns the head. */
  flush(): string {
    const { main, side, meta } = this;
    assert(this.pages.bytes > 0 || main.height + side.height === 0, 'collection: a root has children, but no pages');
    const head = this.pages.flush() + String.fromCharCode(main.height) + main.root;
    if (meta === '' && side.root === '') return head;
    return head + String.fromCharCode(endMark, meta.length) + meta + String.fromCharCode(side.height) + side.root;
  }
}

export class Collection extends Contents {
  /** Whether the key existed when it was opened. */
  readonly exists: boolean;
  readonly keyspace: Keyspace;
  readonly key: string;
  readonly #type: CollectionType;
  readonly #deadline: number;

  constructor(keyspace: Keyspace, key: string, type: CollectionType, item?: Item) {
    super(keyspace, item?.value ?? emptyHead);
    this.exists = item !== undefined;
    this.keyspace = keyspace;
    this.key = key;
    this.#type = type;
    this.#deadline = item?.deadline ?? 0;
  }

  /** Emits a keyspace event for this key, in the event class of its type. */
  notify(event: string): void {
    this.keyspace.notify(eventClasses[this.#type], event, this.key);
  }

  /**
   * Writes any changes and emits `event`. An empty collection other than a stream is deleted, which also emits `del`.
   * Replacing a key with an empty collection emits only `del`.
   */
  save(event?: string): void {
    if (!this.pages.isChanged) return;
    const head = this.flush();
    if (this.side.root === '') this.keyspace.headWithoutSide = head;
    if (this.main.root === '' && this.#type !== ValueType.stream) this.drop(event);
    else {
      this.keyspace.put(this.key, head, this.#deadline, this.#type);
      if (event) this.notify(event);
    }
  }

  /** Deletes the key, emitting `event` and `del`. Its pages are freed in the background. */
  drop(event?: string): void {
    if (event && this.exists) this.notify(event);
    if (this.keyspace.delete(this.key)) this.keyspace.notify('g', 'del', this.key);
  }
}

/** Opens a key's collection, which is empty if the key is absent. Throws `wrongType` for another type. */
export function open(keyspace: Keyspace, key: string, type: CollectionType): Collection {
  const item = keyspace.get(key);
  if (item && item.type !== type) throw wrongType;
  return new Collection(keyspace, key, type, item);
}

/** An empty collection without a deadline, whose `save` replaces whatever the key holds. */
export function replace(keyspace: Keyspace, key: string, type: CollectionType): Collection {
  const collection = new Collection(keyspace, key, type);
  collection.pages.isChanged = true;
  return collection;
}

/** Copies the pages of a collection, and returns the head of the copy, which the caller puts under a key. */
export function copyOf(keyspace: Keyspace, head: string): string {
  const contents = new Contents(keyspace, head);
  contents.pages.copy(contents.main.pageNumbers(), contents.side.pageNumbers());
  return contents.flush();
}

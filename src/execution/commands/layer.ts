/** One layer of the write buffer (keyspace.ts), and a request's effects with their size totals. */

import { ID_BYTES, noPages, PAGE_KEY_BYTES, pageBytesOf, ValueType } from '../../core/store/collections.js';
import { changeOverhead } from '../../core/store/history.js';
import type { Quarters } from '../../core/store/reserve.js';
import { residentSize } from '../../core/store/resident.js';
import { logicalSize } from '../../core/store/store.js';
import type { Difference, Rope } from '../../shared/base/rope.js';
import { addCost } from '../budget/deferred-cost.js';
import { SortedKeys } from './listing/sorted-keys.js';

export interface Item {
  /** A string, or the head of a collection or of a large string. */
  readonly value: string;
  readonly type: ValueType;
  readonly deadline: number;
  /** The same for two keys only if one request has written both. Negative while that request is in the buffer. */
  readonly revision?: number;
  /** Whether the write in the buffer attaches the key to a lease of etcd's API, or keeps it there. */
  readonly isLeased?: boolean;
  /** A rope with the same bytes as `value`, created on the first edit (collections/large-strings.ts). */
  rope?: Rope | undefined;
}

/** The id of an item's pages, or undefined if it has none. */
export function idOf(item: Item | null): string | undefined {
  if (!item || item.type === ValueType.string || item.value.startsWith(noPages)) return undefined;
  return item.value.slice(0, ID_BYTES);
}

export interface Message {
  readonly kind: 'channel' | 'shard';
  readonly channel: string;
  readonly text: string;
}

const bytesOf = (key: string, value: string | null | undefined): number =>
  typeof value === 'string' ? key.length + value.length : 0;

export class Layer {
  /** The keys written in this layer; null marks a deletion. */
  readonly items = new Map<string, Item | null>();
  /** The pages written in this layer. Created on demand, as most layers have none. */
  pages: Map<string, string | null> | undefined;
  trash: string[] | undefined;
  readonly messages: Message[] = [];
  /** True if this layer deletes all keys of the lower layers and the source. */
  wipes = false;
  /** Total size of this layer's keys, values, pages and messages, excluding deletions. */
  bytes = 0;
  readonly below: Layer | undefined;
  /** A range [from, to) in which this layer overrides every lower key, as found by the last listing. */
  hiddenRange: { readonly from: string; to: string; readonly pattern: string | undefined } | undefined;
  /** Sorted index of this layer's live keys, built on the first listing. */
  #sortedKeys: SortedKeys | undefined;
  #itemCount = 0;
  /** How many of this layer's keys also exist below it, and the keys not yet checked. Built by `addedKeys`. */
  #replacedKeys: { count: number; readonly unknown: string[] } | undefined;

  constructor(below?: Layer) {
    this.below = below;
  }

  set(key: string, item: Item | null): void {
    const old = this.items.get(key);
    this.bytes += bytesOf(key, item?.value) - bytesOf(key, old?.value);
    this.items.set(key, item);
    if (old === undefined) this.#replacedKeys?.unknown.push(key);
    if (!item === !old) return;
    this.#itemCount += item ? 1 : -1;
    if (item) this.#sortedKeys?.add(key);
    else this.#sortedKeys?.delete(key);
  }

  get deletedCount(): number {
    return this.items.size - this.#itemCount;
  }

  get sorted(): SortedKeys {
    if (this.#sortedKeys) return this.#sortedKeys;
    addCost(4 * this.items.size + 8 * this.#itemCount);
    this.#sortedKeys = new SortedKeys([...this.items.keys()].filter((key) => this.items.get(key)));
    return this.#sortedKeys;
  }

  /** The net number of keys that this layer adds. Lower layers do not change while it exists. */
  addedKeys(existsBelow: (key: string) => boolean): number {
    if (this.wipes) return this.#itemCount;
    this.#replacedKeys ??= { count: 0, unknown: [...this.items.keys()] };
    // A lookup may throw and abort the request, so pop each key only after its lookup.
    for (const { unknown } = this.#replacedKeys; unknown.length > 0; unknown.pop()) {
      addCost(4);
      if (existsBelow(unknown.at(-1)!)) this.#replacedKeys.count++;
    }
    return this.#itemCount - this.#replacedKeys.count;
  }

  setPage(key: string, value: string | null): void {
    this.pages ??= new Map();
    const old = this.pages.get(key);
    this.bytes += bytesOf(key, value) - bytesOf(key, old);
    this.pages.set(key, value);
  }

  addTrash(record: string): void {
    this.trash ??= [];
    this.trash.push(record);
    this.bytes += record.length;
  }

  wipe(): void {
    for (const record of this.trash ?? []) this.bytes -= record.length;
    this.trash = undefined;
    for (const [key, value] of this.pages ?? []) this.bytes -= bytesOf(key, value);
    this.pages = undefined;
    for (const [key, item] of this.items) this.bytes -= bytesOf(key, item?.value);
    this.items.clear();
    this.#sortedKeys = this.#replacedKeys = undefined;
    this.#itemCount = 0;
    this.wipes = true;
  }

  publish(message: Message): void {
    this.messages.push(message);
    this.bytes += message.channel.length + message.text.length;
  }

  /** Takes over the writes of the layer above. */
  absorb({ wipes, items, pages, trash }: Layer): void {
    if (wipes) this.wipe();
    for (const [key, item] of items) this.set(key, item);
    if (pages) for (const [key, value] of pages) this.setPage(key, value);
    if (trash) for (const record of trash) this.addTrash(record);
  }
}

export interface Effect {
  readonly key: string;
  /** The new value, or null if the key is deleted. */
  readonly value: string | null;
  readonly type: ValueType;
  readonly deadline: number;
  /** The value that the key had, if it was of the same type. */
  readonly old?: string | undefined;
  /** Set only under a declared prefix. */
  readonly isLeased?: boolean;
  readonly oldDeadline?: number | undefined;
  /** The difference from `old`, if the request edited the string in place. */
  readonly difference?: Difference | undefined;
  /** True if the old head's pages must not be trashed, because another key owns them or they are deleted already. */
  readonly keepsPages?: boolean;
}

export interface PageEffect {
  readonly key: string;
  /** The new contents, or null if the page is deleted. */
  readonly value: string | null;
  readonly old?: string | undefined;
}

/** The changes made by one request. The request counts as a write if `wipes` is set or there are effects. */
export interface Changes {
  /** True if all keys are deleted before the effects are applied. */
  readonly wipes: boolean;
  /** One effect per changed key. */
  readonly effects: readonly Effect[];
  /** One effect per changed page. The head of its collection is among `effects`. */
  readonly pages: readonly PageEffect[];
  /** Records for the trash: subtrees that were cut off. The heads of their collections are among `effects`. */
  readonly trash: readonly string[];
  readonly messages: readonly Message[];
  /** The distinct FLUSHALL, FLUSHDB and SWAPDB commands that the request ran, for the audit trail. */
  readonly flushes?: readonly string[] | undefined;
  /** The encoded events (events.ts). A request that creates and deletes a key has events but no effects. */
  readonly events: string;
  /** Total size of the keys and values written. Deletions do not count, as the existing data bounds them. */
  readonly bytes: number;
  /** The change in logical bytes, which may be negative. Bytes freed by a wipe are not counted. */
  readonly growth: number;
  /** The net and gross growth in resident bytes (see `Totals`). */
  readonly residentGrowth: number;
  readonly grossResidentGrowth: number;
  /** True if the request only deletes keys and shrinks collections, so it is allowed on a full disk. */
  readonly onlyDeletes: boolean;
  /**
   * How many quarters of the reserve above the memory limit the request may use. A request gets a share if it consumes
   * a queue, adds no data, or has `allow-oom`.
   */
  readonly quarters: Quarters;
}

const residentBytesOf = (key: string, length: number | undefined): number =>
  length === undefined ? 0 : residentSize(key.length, length);

/** Accumulates how a request's effects change the size of the data. */
export class Totals {
  bytes = 0;
  growth = 0;
  /** Like `growth`, but not rounded to block sizes, which would hide small changes. */
  exactGrowth = 0;
  /** The change in resident bytes. The gross figure ignores records that shrink. */
  residentGrowth = 0;
  grossResidentGrowth = 0;
  /** Total size of new records, which are logged in full. */
  newBytes = 0;
  /** The logical bytes that the request moves to the trash; Infinity if unknown. */
  trashBytes = 0;
  #recordGrowth = 0;
  #valueGrowth = 0;

  /** Whether the request frees memory once its trash is gone, or only moves data, perhaps under longer names. */
  get addsNoData(): boolean {
    return this.growth <= this.trashBytes || (this.#recordGrowth <= 0 && this.#valueGrowth <= 0);
  }

  /** Accounts for a head that moves to the trash, which frees no memory yet. */
  drop(key: string, head: string): void {
    const bytes = logicalSize(key.length, head.length);
    this.growth += bytes;
    this.residentGrowth += residentSize(PAGE_KEY_BYTES, head.length);
    this.trashBytes += bytes + pageBytesOf(head);
  }

  add(key: string, value: string | undefined, oldLength: number | undefined): void {
    this.bytes += bytesOf(key, value);
    const residentDelta = residentBytesOf(key, value?.length) - residentBytesOf(key, oldLength);
    this.residentGrowth += residentDelta;
    this.grossResidentGrowth += Math.max(residentDelta, 0);
    if (value !== undefined) this.#count(1, key, value.length);
    if (oldLength !== undefined) this.#count(-1, key, oldLength);
    else this.newBytes += value?.length ?? 0;
  }

  /** Accounts for the history of a write, which keeps `oldLength` bytes of the old value. */
  addHistory(key: string, oldLength = 0): void {
    const overhead = changeOverhead(key.length);
    this.growth += overhead + oldLength;
    this.residentGrowth += overhead + residentSize(0, oldLength);
    this.grossResidentGrowth += overhead + residentSize(0, oldLength);
    this.#valueGrowth += oldLength;
  }

  #count(sign: number, key: string, length: number): void {
    this.growth += sign * logicalSize(key.length, length);
    this.exactGrowth += sign * (key.length + length);
    this.#recordGrowth += sign;
    this.#valueGrowth += sign * length;
  }
}

/**
 * A stream as a collection. The main tree maps ids to packed fields; the side tree holds the groups (group.ts).
 *
 *     meta:    last id (16)  greatest deleted id (16)  entries ever added (u64)
 *     fields:  for each field and value, its length (u8, or 255 and a big-endian u24) and its bytes
 *
 * Invariant: no entry has an id above the last id.
 */

import { ValueType } from '../../../core/store/collections.js';
import { addCost } from '../../budget/deferred-cost.js';
import { integerOf, notInteger } from '../arguments.js';
import { type Collection, open } from '../collections/collection.js';
import type { Tree, TreeItem } from '../collections/tree.js';
import { ReplyLimit } from '../elements.js';
import type { Keyspace } from '../keyspace.js';
import { maxLimits, valueRemedy } from '../limits.js';
import { Failure, type Reply } from '../replies/reply.js';
import { type Id, i64At, idBytes, idText, increment, minId, u64, u64At } from './ids.js';

/** Extra space per entry, so that a maximum-size value fits with a short field name. */
const entrySlackBytes = 64;
/** Marks a long big-endian length: 3 bytes follow, or 3 zeros and then 4 bytes. Shorter lengths take one byte. */
const longLengthMarker = 255;
/** Approximate (`~`) trimming removes entries in blocks of this many, so most calls need not rewrite the first page. */
export const runEntries = 100;

/** Packs the fields and values from `args[from]` on. */
export function packFields(args: readonly string[], from: number, limits = maxLimits): string {
  const maxBytes = limits.valueBytes + entrySlackBytes;
  let packed = '';
  for (let i = from; i < args.length; i++) {
    const { length } = args[i]!;
    if (length < longLengthMarker) packed += String.fromCharCode(length);
    else {
      const mark = length < 2 ** 24 ? [longLengthMarker] : [longLengthMarker, 0, 0, 0, length >>> 24];
      packed += String.fromCharCode(...mark, (length >>> 16) & 255, (length >>> 8) & 255, length & 255);
    }
    packed += args[i];
    if (packed.length <= maxBytes) continue;
    const advice = `spread its fields over several entries${valueRemedy(limits)}`;
    throw new Failure(`ERR stream entry of more than ${maxBytes} bytes; ${advice}`);
  }
  return packed;
}

export function unpackFields(packed: string): readonly string[] {
  const args: string[] = [];
  for (let at = 0; at < packed.length; ) {
    let length = packed.charCodeAt(at++);
    if (length === longLengthMarker) {
      const end = at + (packed.startsWith('\0\0\0', at) ? 7 : 3);
      for (length = 0; at < end; ) length = (length << 8) | packed.charCodeAt(at++);
    }
    args.push(packed.slice(at, at + length));
    at += length;
  }
  return args;
}

export const fewerEntries = 'ask for fewer entries at a time, with COUNT';
export const replyLimit = (): ReplyLimit => new ReplyLimit(fewerEntries);

export function entryReply({ key, value }: TreeItem, limit?: ReplyLimit): Reply {
  const fields = unpackFields(value);
  const id = idText(key);
  limit?.add(id);
  for (const text of fields) limit?.add(text);
  addCost(10 + fields.length);
  return [id, fields];
}

/** The half-open range of ranks [from, to). */
export interface Span {
  readonly from: number;
  readonly to: number;
}

/** Parses a 64-bit integer without rounding, for values that later replies must repeat exactly. */
export function exactInteger(text: string, failure: Failure = notInteger): bigint {
  const value = integerOf(text);
  if (value === undefined) throw failure;
  return BigInt(value);
}

const emptyMeta = minId + minId + u64(0);

export class Stream {
  readonly keyspace: Keyspace;
  readonly exists: boolean;
  readonly entries: Tree;
  lastId: Id;
  maxDeletedId: Id;
  /** Defers the `xgroup-createconsumer` event until `save`, because the command may still fail. */
  hasNewConsumer = false;
  /** The number of entries ever added, kept as bytes so that XADD needs no bigint. */
  #addedCountBytes: string;
  readonly #collection: Collection;

  /** Opens a key's stream. Throws `wrongType` if the key holds another type. */
  constructor(keyspace: Keyspace, key: string) {
    this.keyspace = keyspace;
    this.#collection = open(keyspace, key, ValueType.stream);
    this.exists = this.#collection.exists;
    this.entries = this.#collection.main;
    const meta = this.#collection.meta || emptyMeta;
    this.lastId = meta.slice(0, idBytes);
    this.maxDeletedId = meta.slice(idBytes, 2 * idBytes);
    this.#addedCountBytes = meta.slice(2 * idBytes);
  }

  get side(): Tree {
    return this.#collection.side;
  }

  get added(): bigint {
    return i64At(this.#addedCountBytes, 0);
  }

  set added(count: bigint) {
    this.#addedCountBytes = u64(count);
  }

  /** How many entries were trimmed or deleted. */
  get removed(): number {
    return Number(u64At(this.#addedCountBytes, 0)) - this.entries.size;
  }

  /** The first entry's id, or `minId` if the stream is empty. */
  get firstId(): Id {
    return this.entries.size > 0 ? this.entries.at(0).key : minId;
  }

  append(id: Id, packed: string): void {
    this.entries.append(id, packed);
    this.lastId = id;
    this.#addedCountBytes = increment(this.#addedCountBytes);
  }

  /** Deletes an entry, and returns whether it existed. */
  delete(id: Id): boolean {
    if (!this.entries.delete(id)) return false;
    if (id > this.maxDeletedId) this.maxDeletedId = id;
    return true;
  }

  /** The first `count` entries of a span as replies, or the last in reverse order. */
  read({ from, to }: Span, count: number, limit: ReplyLimit, isReverse = false): readonly Reply[] {
    const replies: Reply[] = [];
    if (from >= to) return replies;
    const [start, end] = isReverse ? [Math.max(from, to - count), to] : [from, Math.min(to, from + count)];
    for (const entry of this.entries.entries(start, end, isReverse)) replies.push(entryReply(entry, limit));
    return replies;
  }

  /** Saves the stream, creating its key if needed. Emits `event` even if nothing has changed. */
  save(event?: string): void {
    this.#collection.meta = this.lastId + this.maxDeletedId + this.#addedCountBytes;
    this.#collection.save();
    if (this.hasNewConsumer) this.#collection.notify('xgroup-createconsumer');
    if (event) this.#collection.notify(event);
  }
}

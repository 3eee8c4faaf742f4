/** Writes values for Redis 7.0, as Latin-1 text: in the plain encodings, which Redis packs when it loads them. */

import { ValueType } from '../../../core/store/collections.js';
import { addCost } from '../../budget/deferred-cost.js';
import { Contents } from '../collections/collection.js';
import { lengthOf, sliceOf } from '../collections/large-strings.js';
import type { TreeItem } from '../collections/tree.js';
import {
  dateOfDeadline,
  deadlineOfField,
  earliestDeadline,
  expiredCount,
  pendingCount,
  timeAt,
} from '../fields/deadlines.js';
import type { Item, Keyspace } from '../keyspace.js';
import { SCORE_BYTES, scoreIn } from '../numbers/scores.js';
import { chunkBytes } from '../replies/chunks.js';
import { Group } from '../streams/group.js';
import { type Id, i64At, u64 } from '../streams/ids.js';
import { Stream, unpackFields } from '../streams/stream.js';
import { type Dialect, Encoding, EntryFlag } from './format.js';
import { trailerBytes, unknownCount } from './packed.js';

const char = String.fromCharCode;
const scratch = Buffer.alloc(8);

export function littleEndian(value: number | bigint, width = 8): string {
  scratch.writeBigInt64LE(BigInt.asIntN(64, BigInt(value)));
  return scratch.toString('latin1', 0, width);
}

/** Encodes an RDB length. A negative number is written as its two's complement. */
function rdbLength(value: number | bigint): string {
  if (value < 0 || value >= 2 ** 32) return `\x81${u64(value)}`;
  const n = Number(value);
  return n < 64 ? char(n) : n < 2 ** 14 ? char(64 | (n >> 8), n & 255) : `\x80${u64(n).slice(4)}`;
}

export const rdbString = (text: string): string => rdbLength(text.length) + text;

/** A value's RDB type code (`Encoding`), and its serialized bytes in chunks. */
type EncodedValue = readonly [number, Iterable<string>];

/** Converts the expiry date of a hash field to the one that is written. */
type DateMap = (dateMs: number) => number;

/** Encodes a key's value as RDB. The dialect matters only for streams, and for hashes with field TTLs. */
export function encodeValue(
  keyspace: Keyspace,
  key: string,
  item: Item,
  dialect: Dialect,
  mapDate?: DateMap,
): EncodedValue {
  const encodeElements = (show: (entry: TreeItem) => string) => elements(new Contents(keyspace, item.value), show);
  switch (item.type) {
    case ValueType.list:
      return [Encoding.list, encodeElements(({ value }) => rdbString(value))];
    case ValueType.set:
      return [Encoding.set, encodeElements((entry) => rdbString(entry.key))];
    case ValueType.hash:
      return encodeHash(keyspace, new Contents(keyspace, item.value), dialect, mapDate);
    case ValueType.zset:
      return [Encoding.zset, encodeElements(scoredMember)];
    case ValueType.stream:
      return [
        dialect === 'redis-7.0' ? Encoding.stream : Encoding.streamWithActiveTimes,
        streamPieces(new Stream(keyspace, key), dialect),
      ];
    default:
      return [Encoding.string, stringPieces(keyspace, item)];
  }
}

/** Encodes a hash, omitting expired fields. */
function encodeHash(keyspace: Keyspace, hash: Contents, dialect: Dialect, mapDate?: DateMap): EncodedValue {
  const { logTime } = keyspace;
  const dateOf = (deadline: number): number => {
    const date = dateOfDeadline(keyspace, deadline);
    return mapDate ? mapDate(date) : date;
  };
  const count = rdbLength(hash.main.size - expiredCount(hash, logTime));
  const encodeElements = (head: string, show: (pair: string, date: number | undefined) => string) => {
    const showLive = ({ key, value }: TreeItem): string => {
      const deadline = deadlineOfField(hash, key);
      if (deadline !== 0 && deadline <= logTime) return '';
      return show(rdbString(key) + rdbString(value), deadline === 0 ? undefined : dateOf(deadline));
    };
    return elements(hash, showLive, head);
  };
  if (dialect === 'redis-7.0' || pendingCount(hash, logTime) === 0)
    return [Encoding.hash, encodeElements(count, (pair) => pair)];
  if (dialect === 'valkey-9')
    return [Encoding.valkeyExpiringHash, encodeElements(count, (pair, date) => pair + littleEndian(date ?? -1))];
  let earliestDate = dateOf(earliestDeadline(hash));
  // The map need not keep the order of the dates.
  if (mapDate)
    for (const { key } of hash.side.entries(0, hash.side.size / 2))
      earliestDate = Math.min(earliestDate, dateOf(timeAt(key, 1)));
  const show = (pair: string, date: number | undefined) =>
    rdbLength(date === undefined ? 0 : date - earliestDate + 1) + pair;
  return [Encoding.expiringHash, encodeElements(littleEndian(earliestDate) + count, show)];
}

function* stringPieces(keyspace: Keyspace, item: Item): Generator<string> {
  const length = lengthOf(keyspace, item);
  yield rdbLength(length);
  for (let at = 0; at < length; at += chunkBytes) yield sliceOf(keyspace, item, at, at + chunkBytes);
}

/** Yields a collection's encoded elements. A small hash is written in insertion order (fields/hash.ts). */
function* elements(
  { main, meta }: Contents,
  show: (entry: TreeItem) => string,
  head = rdbLength(main.size),
): Generator<string> {
  yield head;
  if (meta === '') for (const entry of main.entries(0, main.size)) yield show(entry);
  for (let place = 0; place < meta.length; place++) yield show(main.at(meta.indexOf(char(place))));
}

function scoredMember({ key }: TreeItem): string {
  scratch.writeDoubleLE(scoreIn(key));
  return rdbString(key.slice(SCORE_BYTES)) + scratch.toString('latin1');
}

// Streams (streams.ts has the layout)

/** Redis' default limits for a stream node. */
const [maxNodeEntries, maxNodeBytes] = [100, 4_096];

const rdbId = (id: Id): string => rdbLength(i64At(id, 0)) + rdbLength(i64At(id, 8));

function* streamPieces(stream: Stream, dialect: Dialect): Generator<string> {
  let nodes = 0;
  for (const _ of nodesOf(stream)) nodes++;
  yield rdbLength(nodes);
  for (const node of nodesOf(stream)) yield rdbString(node[0]!.key) + rdbString(packNode(node));
  yield rdbLength(stream.entries.size) + [stream.lastId, stream.firstId, stream.maxDeletedId].map(rdbId).join('');
  yield rdbLength(stream.added) + rdbLength(Group.count(stream));
  for (const group of Group.all(stream)) {
    yield rdbString(group.name) + rdbId(group.lastId) + rdbLength(group.entriesRead) + rdbLength(group.pendingCount());
    for (const { id, time, deliveries } of group.pending(undefined, Infinity))
      yield id + littleEndian(time) + rdbLength(deliveries);
    yield rdbLength(group.consumerCount);
    for (const { name, seenTime, activeTime } of group.consumers()) {
      const times = littleEndian(seenTime) + (dialect === 'redis-7.0' ? '' : littleEndian(activeTime));
      yield rdbString(name) + times + rdbLength(group.pendingCount(name));
      for (const { id } of group.pending(name, Infinity)) yield id;
    }
  }
}

function* nodesOf({ entries }: Stream): Generator<readonly TreeItem[]> {
  let node: TreeItem[] = [];
  let bytes = 0;
  for (const entry of entries.entries(0, entries.size)) {
    if (node.length === maxNodeEntries || (node.length > 0 && bytes + entry.value.length > maxNodeBytes)) {
      yield node;
      [node, bytes] = [[], 0];
    }
    node.push(entry);
    bytes += entry.value.length;
  }
  if (node.length > 0) yield node;
}

type Packable = string | number | bigint;

function packNode(node: readonly TreeItem[]): string {
  const base = node[0]!;
  const sharedFields = unpackFields(base.value).filter((_, i) => i % 2 === 0);
  const entries = node.flatMap(({ key, value }): Packable[] => {
    const fieldsAndValues = unpackFields(value);
    const hasSharedFields =
      fieldsAndValues.length === 2 * sharedFields.length &&
      sharedFields.every((field, i) => field === fieldsAndValues[2 * i]);
    const entryBody = hasSharedFields
      ? fieldsAndValues.filter((_, i) => i % 2 === 1)
      : [fieldsAndValues.length / 2, ...fieldsAndValues];
    const idDeltas = [0, 8].map((at) => i64At(key, at) - i64At(base.key, at));
    return [hasSharedFields ? EntryFlag.sameFields : 0, ...idDeltas, ...entryBody, entryBody.length + 3];
  });
  const nodeElements = [node.length, 0, sharedFields.length, ...sharedFields, 0, ...entries];
  addCost(4 * nodeElements.length);
  const body = nodeElements.map(packElement).join('');
  return `${littleEndian(body.length + 7, 4)}${littleEndian(Math.min(nodeElements.length, unknownCount), 2)}${body}\xff`;
}

function packElement(value: Packable): string {
  let text: string;
  if (typeof value === 'string')
    text = (value.length < 64 ? char(0x80 | value.length) : `\xf0${littleEndian(value.length, 4)}`) + value;
  else if (value >= 0 && value < 128) text = char(Number(value));
  else text = Math.abs(Number(value)) < 2 ** 23 ? `\xf2${littleEndian(value, 3)}` : `\xf4${littleEndian(value)}`;
  const { length } = text;
  const last = trailerBytes(length) - 1;
  for (let i = last; i >= 0; i--) text += char(((length >> (7 * i)) & 127) | (i < last ? 128 : 0));
  return text;
}

/** The hash commands. The storage format and the field TTL commands are in fields/. */
import { addCost, read } from '../budget/deferred-cost.js';
import { type Family, integerOf, notInteger } from './arguments.js';
import type { Collection } from './collections/collection.js';
import { minBulkItems, type TreeItem } from './collections/tree.js';
import { collect, parseSampleArgs, type ReplyLimit, randomEntry, sample, scanPage } from './elements.js';
import { countedFields } from './fields/arguments.js';
import { hasDeadlines, setDeadline } from './fields/deadlines.js';
import {
  expireAmong,
  maxOrderedFields,
  openFields,
  openHash,
  openWhole,
  put,
  remove,
  valuesOf,
} from './fields/hash.js';
import type { Keyspace } from './keyspace.js';
import { add, format, isFiniteNumber, maxNumberLength, parse } from './numbers/long-double.js';
import { CodedFailure, Failure, Fields, ok, Pairs, type Reply } from './replies/reply.js';
import { wrongArgCount } from './table/lookup.js';

const fieldAt = (keyspace: Keyspace, args: readonly string[]): string | undefined =>
  openFields(keyspace, args[1]!, [args[2]!]).main.get(args[2]!);
const lengthAt = (keyspace: Keyspace, args: readonly string[]): number | undefined =>
  openFields(keyspace, args[1]!, [args[2]!]).main.lengthOf(args[2]!);

// Writing

/** Bulk-inserts the pairs from `args[from]` on into an unordered hash. Returns the number of new fields. */
function putAll({ main, keyspace }: Collection, args: readonly string[], from: number): number {
  const items: TreeItem[] = [];
  for (let i = from; i < args.length; i += 2) items.push({ key: args[i]!, value: args[i + 1]! });
  const existingItems = main.addAll(items);
  for (const { key, value } of existingItems) main.set(key, value);
  if (existingItems.length < items.length) keyspace.noteFieldData();
  return items.length - existingItems.length;
}

function hset(keyspace: Keyspace, args: readonly string[]): number {
  if (args.length % 2 === 1) throw wrongArgCount(args[0]!);
  let hash = openHash(keyspace, args[1]!);
  if (hasDeadlines(hash)) {
    const fields = args.filter((_, i) => i >= 2 && i % 2 === 0);
    hash = openFields(keyspace, args[1]!, fields, hash);
    for (const field of fields) setDeadline(hash, field, 0);
  }
  let addedCount = 0;
  let i = 2;
  for (; i < args.length && (hash.main.size === hash.meta.length || args.length - i < 2 * minBulkItems); i += 2)
    if (put(hash, args[i]!, args[i + 1]!)) addedCount++;
  if (i < args.length) addedCount += putAll(hash, args, i);
  hash.save('hset');
  return addedCount;
}

function hmset(keyspace: Keyspace, args: readonly string[]): Reply {
  hset(keyspace, args);
  return ok;
}

function hsetnx(keyspace: Keyspace, [, key, field, value]: readonly string[]): Reply {
  const hash = openFields(keyspace, key!, [field!]);
  if (hash.main.lengthOf(field!) !== undefined) return 0;
  put(hash, field!, value!);
  hash.save('hset');
  return 1;
}

function hdel(keyspace: Keyspace, args: readonly string[]): Reply {
  const hash = openFields(keyspace, args[1]!, args.slice(2));
  let removedCount = 0;
  // Only a hash without a field order and without TTLs has nothing to maintain for each field.
  if (args.length >= minBulkItems && hash.meta === '' && !hasDeadlines(hash))
    removedCount = hash.main.deleteAll(args.slice(2), false).length;
  else for (let i = 2; i < args.length; i++) if (remove(hash, args[i]!)) removedCount++;
  hash.save('hdel');
  return removedCount;
}

function hgetdel(keyspace: Keyspace, args: readonly string[]): Reply {
  const openedHash = openHash(keyspace, args[1]!);
  const fields = countedFields(args);
  const hash = openFields(keyspace, args[1]!, fields, openedHash);
  // Build the reply first, so that an oversized one is rejected before any field is deleted.
  const values = valuesOf(hash, fields);
  const reply = fields.map((field, i) => (remove(hash, field) ? values[i]! : null));
  hash.save('hdel');
  return reply;
}

/** Reads the value to increment. A value too long to be a number is not read, and yields an empty string. */
const numberText = ({ main }: Collection, field: string): string =>
  (main.lengthOf(field) ?? 0) > maxNumberLength ? '' : (main.get(field) ?? '0');

function hincrby(keyspace: Keyspace, [, key, field, arg]: readonly string[]): Reply {
  const increment = integerOf(arg!);
  if (increment === undefined) return notInteger;
  const hash = openFields(keyspace, key!, [field!]);
  const oldValue = integerOf(numberText(hash, field!));
  if (oldValue === undefined) return new CodedFailure('not-an-integer', 'ERR hash value is not an integer');
  const sum =
    typeof oldValue === 'number' && typeof increment === 'number'
      ? oldValue + increment
      : BigInt(oldValue) + BigInt(increment);
  if (typeof sum === 'bigint' && BigInt.asIntN(64, sum) !== sum)
    return new Failure('ERR increment or decrement would overflow');
  put(hash, field!, String(sum));
  hash.save('hincrby');
  return sum;
}

function hincrbyfloat(keyspace: Keyspace, [, key, field, arg]: readonly string[]): Reply {
  addCost(400);
  const increment = parse(arg!);
  if (!increment) return new Failure('ERR value is not a valid float');
  if (!isFiniteNumber(increment)) return new Failure('ERR value is NaN or Infinity');
  const hash = openFields(keyspace, key!, [field!]);
  const oldValue = parse(read(numberText(hash, field!)));
  if (!oldValue) return new Failure('ERR hash value is not a float');
  const sum = isFiniteNumber(oldValue) ? add(oldValue, increment) : oldValue;
  if (!isFiniteNumber(sum)) return new Failure('ERR increment would produce NaN or Infinity');
  const text = format(sum);
  put(hash, field!, text);
  hash.save('hincrbyfloat');
  return text;
}

// Reading

const showField = ({ key }: TreeItem, limit: ReplyLimit): string => limit.add(key);
const showValue = ({ value }: TreeItem, limit: ReplyLimit): string => limit.add(value);
const showPair = ({ key, value }: TreeItem, limit: ReplyLimit) => [limit.add(key), limit.add(value)] as const;

function listAll<T>(keyspace: Keyspace, key: string, show: (entry: TreeItem, limit: ReplyLimit) => T): T[] {
  const { main, meta } = openWhole(keyspace, key);
  const itemsByRank = collect(main, [0, main.size], 'use HSCAN', show);
  if (meta === '') return itemsByRank;
  const orderedItems = itemsByRank.slice();
  for (let rank = 0; rank < meta.length; rank++) orderedItems[meta.charCodeAt(rank)] = itemsByRank[rank]!;
  return orderedItems;
}

function hrandfield(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length === 2) return randomEntry(keyspace, openWhole(keyspace, args[1]!).main)?.key ?? null;
  const { count, hasPairs } = parseSampleArgs(args, 'WITHVALUES');
  const { main } = openWhole(keyspace, args[1]!);
  const remedy = 'use a smaller count, or HSCAN';
  if (hasPairs) return new Pairs(sample(keyspace, main, count, remedy, showPair));
  return sample(keyspace, main, count, remedy, showField);
}

function hscan(keyspace: Keyspace, args: readonly string[]): Reply {
  // Strip NOVALUES only where an option name is expected, because a MATCH pattern could also be "NOVALUES".
  const scanArgs = args.slice(0, 3);
  for (const arg of args.slice(3)) if (scanArgs.length % 2 === 0 || !/^novalues$/i.test(arg)) scanArgs.push(arg);
  const hasValues = scanArgs.length === args.length;
  return scanPage(keyspace, scanArgs, () => {
    const hash = openHash(keyspace, args[1]!);
    const { main, meta } = hash;
    const show = (entries: TreeItem[]) => {
      const placedEntries = entries.map((entry) => ({
        entry,
        place: meta ? meta.charCodeAt(main.rank(entry.key)) : 0,
      }));
      const expiredFieldCount = expireAmong(
        keyspace,
        hash,
        entries.map(({ key }) => key),
      );
      return placedEntries
        .filter(({ entry }) => expiredFieldCount === 0 || main.lengthOf(entry.key) !== undefined)
        .sort((a, b) => a.place - b.place)
        .flatMap(({ entry }) => (hasValues ? [entry.key, entry.value] : entry.key));
    };
    return { tree: main, maxSinglePage: maxOrderedFields, show };
  });
}

export const hashCommands: Family = {
  hset,
  hmset,
  hsetnx,
  hdel,
  hgetdel,
  hincrby,
  hincrbyfloat,
  hget: (keyspace, args) => fieldAt(keyspace, args) ?? null,
  hexists: (keyspace, args) => (lengthAt(keyspace, args) === undefined ? 0 : 1),
  hstrlen: (keyspace, args) => lengthAt(keyspace, args) ?? 0,
  hlen: (keyspace, args) => openHash(keyspace, args[1]!).main.size,
  hmget: (keyspace, [, key, ...fields]) => valuesOf(openFields(keyspace, key!, fields), fields),
  hgetall: (keyspace, args) => new Fields(listAll(keyspace, args[1]!, showPair)),
  hkeys: (keyspace, args) => listAll(keyspace, args[1]!, showField),
  hvals: (keyspace, args) => listAll(keyspace, args[1]!, showValue),
  hrandfield,
  hscan,
};

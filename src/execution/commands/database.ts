/**
 * The commands on whole databases.
 *
 * Invariant: only keys that the client may read are ever listed. So no other key affects a reply or a count of steps.
 */

import { typeName } from '../../core/store/collections.js';
import { attachedIn, attachmentMark } from '../../core/store/history.js';
import { endOf } from '../../shared/base/prefix.js';
import { DATABASE_COUNT } from '../../shared/protocol/databases.js';
import { ScriptEnd } from '../budget/budget.js';
import { addCost } from '../budget/deferred-cost.js';
import { databaseOutOfRange, type Family, parseDatabase } from './arguments.js';
import { checkMovable } from './keys.js';
import type { Keyspace } from './keyspace.js';
import { commitRemedy } from './limits.js';
import { compileGlob, type Glob, type Meter } from './listing/glob.js';
import { type Population, RandomKeys } from './listing/random-keys.js';
import { checkFlushArgs, parseScanArgs, scopeName, scopeOf, visibleRanges } from './listing/scan.js';
import { replyFits, replyTooLong } from './replies/limit.js';
import { Failure, ok, type Reply } from './replies/reply.js';

const meter: Meter = { spend: (work) => addCost(work / 4) };
/** A SCAN page ends once its keys exceed this size. */
const maxPageBytes = 4 * 1024 ** 2;
/** Up to this many keys, RANDOMKEY walks them: sampling is less uniform and misses keys added in this round. */
const maxWalkedKeys = 256;
const sampleSize = 16;

/** Yields, in order from `from`, the keys that the client may read. `glob` restricts them to its literal prefix. */
function* visibleKeys(keyspace: Keyspace, glob?: Glob, from = '', expectedCount?: number): Generator<string> {
  const scope = scopeOf(keyspace.permissions);
  addCost(scope.prefixes.length + scope.keys.length);
  for (const [start, end] of visibleRanges(scope, glob?.prefix ?? '', from))
    yield* keyspace.range(start, end, expectedCount, glob);
}

function keys(keyspace: Keyspace, [, pattern]: readonly string[]): Reply {
  const glob = compileGlob(pattern!, meter);
  if (glob instanceof Failure) return glob;
  const matchingKeys: string[] = [];
  let bytes = 0;
  for (const key of visibleKeys(keyspace, glob)) {
    if (!glob.matches(key, meter)) continue;
    bytes += key.length;
    if (!replyFits(bytes, true)) return replyTooLong('use SCAN');
    matchingKeys.push(key);
  }
  return matchingKeys;
}

/** Returns the key at which a scan resumes. A cursor that no node knows restarts the scan. */
function startOf(keyspace: Keyspace, scope: string, cursor: string | undefined): string {
  if (cursor === undefined) return '';
  const lastKey = keyspace.cursors.get(scope, cursor) ?? keyspace.answer(['scan', scope, cursor]);
  return typeof lastKey === 'string' ? `${lastKey}\0` : '';
}

function scan(keyspace: Keyspace, args: readonly string[]): Reply {
  const options = parseScanArgs(args, meter);
  if (options instanceof Failure) return options;
  const { cursor, count, glob, type } = options;
  const scope = scopeName(keyspace.permissions, keyspace.database);
  const page: string[] = [];
  let [nextCursor, bytes] = ['0', 0];
  for (const key of visibleKeys(keyspace, glob, startOf(keyspace, scope, cursor), count + 1)) {
    if (page.length === count || bytes > maxPageBytes) {
      nextCursor = keyspace.cursors.add(scope, page.at(-1)!, keyspace.random);
      break;
    }
    page.push(key);
    bytes += key.length;
  }
  const hasType = (key: string): boolean => type === undefined || typeName(keyspace.get(key)?.type) === type;
  return [nextCursor, page.filter((key) => glob.matches(key, meter) && hasType(key))];
}

const canReadAllKeys = (keyspace: Keyspace): boolean => scopeOf(keyspace.permissions).prefixes[0] === '';

function dbsize(keyspace: Keyspace): number {
  if (canReadAllKeys(keyspace) && keyspace.isOnlyDatabase) return keyspace.count();
  let count = 0;
  for (const _ of visibleKeys(keyspace)) count++;
  return count;
}

function randomKey(keyspace: Keyspace): Reply {
  // Sample only for a client that may read all keys, because the shape of the index would reveal hidden keys.
  const sample = canReadAllKeys(keyspace) && keyspace.count() > maxWalkedKeys ? keyspace.sample(sampleSize) : [];
  if (sample.length > 0) return sample[Math.floor(keyspace.random.float() * sample.length)]!;
  const population: Population = {
    has: (key) => keyspace.has(key),
    count: () => dbsize(keyspace),
    keys: (expectedCount) => visibleKeys(keyspace, undefined, '', expectedCount),
  };
  keyspace.randomKeys ??= new RandomKeys();
  return keyspace.randomKeys.next(population, keyspace.random) ?? null;
}

function deleteAll(keyspace: Keyspace): void {
  for (const key of [...keyspace.range('', '')]) keyspace.delete(key);
}

function flushAll(keyspace: Keyspace, args: readonly string[]): Reply {
  const problem = checkFlushArgs(args);
  if (problem) return problem;
  // A wipe would take the history with it.
  if (keyspace.limits.history.length === 0) keyspace.clear();
  else
    for (let database = 0; database < DATABASE_COUNT; database++) keyspace.within(database, () => deleteAll(keyspace));
  return ok;
}

function flush(keyspace: Keyspace, args: readonly string[]): Reply {
  if (checkFlushArgs(args) || keyspace.isOnlyDatabase) return flushAll(keyspace, args);
  deleteAll(keyspace);
  return ok;
}

function select(keyspace: Keyspace, [, index]: readonly string[]): Reply {
  const database = parseDatabase(index!, keyspace.limits.databases);
  if (database instanceof Failure) return database;
  keyspace.select(database);
  return ok;
}

/** Deletes all keys of the selected database. Returns a function that reinserts them, reusing their pages. */
function takeAll(keyspace: Keyspace, movedTotals: { bytes: number }): () => void {
  const items = [...keyspace.range('', '')].map((key) => {
    const item = keyspace.get(key)!;
    const { limits } = keyspace;
    movedTotals.bytes += key.length + item.value.length;
    if (movedTotals.bytes > limits.commitBytes)
      throw new ScriptEnd(
        `too-large SWAPDB of more than ${limits.commitBytes} bytes; nothing was done${commitRemedy(limits)}`,
      );
    keyspace.delete(key);
    return [key, item] as const;
  });
  return () => {
    for (const [key, { value, deadline, type }] of items) keyspace.put(key, value, deadline, type);
  };
}

function swap(keyspace: Keyspace, args: readonly string[]): Reply {
  const numbers = args.slice(1).map((arg) => parseDatabase(arg, keyspace.limits.databases));
  const invalidArgIndex = numbers.findIndex((number) => number instanceof Failure && number !== databaseOutOfRange);
  if (invalidArgIndex >= 0) return new Failure(`ERR invalid ${invalidArgIndex === 0 ? 'first' : 'second'} DB index`);
  const [first, second] = numbers;
  if (typeof first !== 'number' || typeof second !== 'number') return databaseOutOfRange;
  if (first === second) return ok;
  if (first * second === 0 && keyspace.limits.history.length > 0)
    for (const one of keyspace.storedKeys(attachmentMark, endOf(attachmentMark), 16))
      checkMovable(keyspace, attachedIn(one));
  const movedTotals = { bytes: 0 };
  const [putFirst, putSecond] = [first, second].map((one) =>
    keyspace.within(one, () => takeAll(keyspace, movedTotals)),
  );
  keyspace.within(second, putFirst!);
  keyspace.within(first, putSecond!);
  return ok;
}

/** Describes a valid FLUSHALL, FLUSHDB or SWAPDB for the audit trail, with the databases that it affects. */
export function describeFlush(args: readonly string[], database: number): string {
  const name = args[0]!.toUpperCase();
  if (name === 'SWAPDB') return `${name} ${Number(args[1])} ${Number(args[2])}`;
  return name === 'FLUSHDB' ? `${name} ${database}` : name;
}

function audited(run: typeof flush): typeof flush {
  return (keyspace, args) => {
    const reply = run(keyspace, args);
    if (reply === ok) keyspace.noteFlush(describeFlush(args, keyspace.database));
    return reply;
  };
}

export const databaseCommands: Family = {
  keys,
  scan,
  randomkey: randomKey,
  dbsize,
  flushdb: audited(flush),
  flushall: audited(flushAll),
  select,
  swapdb: audited(swap),
};

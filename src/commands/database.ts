/**
 * The commands on all keys.
 *
 * Invariant: only keys that the client may read are ever listed. So no other key affects a reply or a count of steps.
 */

import { addCost } from '../lua/deferred-cost.js';
import { typeName } from '../store/collections.js';
import { databaseProblem, type Family } from './arguments.js';
import type { Keyspace } from './keyspace.js';
import { type Glob, globOf, type Meter } from './listing/glob.js';
import { endOf, flushProblem, scanOf, scopeOf, visible } from './listing/scan.js';
import { replyFits, replyTooLong } from './replies/limit.js';
import { Failure, ok, type Reply } from './replies/reply.js';

const meter: Meter = { spend: (work) => addCost(work / 4) };
/** A page of SCAN ends when its keys have more bytes. */
const maxPageBytes = 4 * 1024 ** 2;

/** The keys that the client may read, from `from` on, sorted. With a pattern, only those that have its prefix. */
function* visibleKeys(keyspace: Keyspace, glob?: Glob, from = '', expected?: number): Generator<string> {
  const scope = scopeOf(keyspace.permissions);
  addCost(scope.prefixes.length);
  for (const part of visible(scope, glob?.prefix ?? '')) {
    const end = endOf(part);
    if (end === '' || from < end) yield* keyspace.range(from > part ? from : part, end, expected, glob);
  }
}

function keys(keyspace: Keyspace, [, pattern]: readonly string[]): Reply {
  const glob = globOf(pattern!, meter);
  if (glob instanceof Failure) return glob;
  const found: string[] = [];
  let bytes = 0;
  for (const key of visibleKeys(keyspace, glob)) {
    if (!glob.matches(key, meter)) continue;
    bytes += key.length;
    if (!replyFits(bytes, true)) return replyTooLong('use SCAN');
    found.push(key);
  }
  return found;
}

/** The first key that a scan has yet to examine. With a cursor that no node knows, it begins again. */
function startOf(keyspace: Keyspace, scope: string, cursor: string | undefined): string {
  if (cursor === undefined) return '';
  const last = keyspace.cursors.get(scope, cursor) ?? keyspace.answer(['scan', scope, cursor]);
  return typeof last === 'string' ? `${last}\0` : '';
}

function scan(keyspace: Keyspace, args: readonly string[]): Reply {
  const what = scanOf(args, meter);
  if (what instanceof Failure) return what;
  const { cursor, count, glob, type } = what;
  const scope = scopeOf(keyspace.permissions).name;
  const page: string[] = [];
  let [next, bytes] = ['0', 0];
  for (const key of visibleKeys(keyspace, glob, startOf(keyspace, scope, cursor), count + 1)) {
    if (page.length === count || bytes > maxPageBytes) {
      next = keyspace.cursors.add(scope, page.at(-1)!, keyspace.random);
      break;
    }
    page.push(key);
    bytes += key.length;
  }
  const hasType = (key: string): boolean => type === undefined || typeName(keyspace.get(key)?.type) === type;
  return [next, page.filter((key) => glob.matches(key, meter) && hasType(key))];
}

function dbsize(keyspace: Keyspace): number {
  if (scopeOf(keyspace.permissions).prefixes[0] === '') return keyspace.count();
  let count = 0;
  for (const _ of visibleKeys(keyspace)) count++;
  return count;
}

function randomKey(keyspace: Keyspace): Reply {
  let left = Math.floor(keyspace.random.float() * dbsize(keyspace));
  for (const key of visibleKeys(keyspace, undefined, '', left + 1)) if (left-- === 0) return key;
  return null;
}

function flush(keyspace: Keyspace, args: readonly string[]): Reply {
  const problem = flushProblem(args);
  if (!problem) keyspace.clear();
  return problem ?? ok;
}

export const databaseCommands: Family = {
  keys,
  scan,
  randomkey: randomKey,
  dbsize,
  flushdb: flush,
  flushall: flush,
  select: (_, [, index]) => databaseProblem(index!) ?? ok,
};

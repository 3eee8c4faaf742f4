/** The commands on lists. A list is the values of the main tree, by rank. */
import { ValueType } from '../../core/store/collections.js';
import { type Command, type Family, syntaxError } from './arguments.js';
import { type Collection, open } from './collections/collection.js';
import type { Tree, TreeItem } from './collections/tree.js';
import {
  collect,
  type End,
  integer,
  multiPop,
  parseEnd,
  popCount,
  ReplyLimit,
  smallerCount,
  spanAt,
  spanOf,
} from './elements.js';
import type { Keyspace } from './keyspace.js';
import { Failure, nullArray, ok, type Reply } from './replies/reply.js';
import { wrongArgCount } from './table/lookup.js';

const openList = (keyspace: Keyspace, key: string): Collection => open(keyspace, key, ValueType.list);
const showValue = ({ value }: TreeItem, limit: ReplyLimit): string => limit.add(value);

const listEnd = (arg: string): End => parseEnd(arg, 'LEFT', 'RIGHT');

// Pushing and popping

const pushEvents = { first: 'lpush', last: 'rpush' } as const;
const popEvents = { first: 'lpop', last: 'rpop' } as const;

function push(end: End, mustExist: boolean): Command {
  return (keyspace, args) => {
    const list = openList(keyspace, args[1]!);
    if (mustExist && !list.exists) return 0;
    list.main.push(end, args, 2);
    const { size } = list.main;
    list.save(pushEvents[end]);
    return size;
  };
}

function remove(tree: Tree, end: End, count: number): string[] {
  if (count === 1) return [tree.deleteAt(end === 'first' ? 0 : tree.size - 1)];
  const span = spanAt(end, count, tree.size);
  const values = collect(tree, span, smallerCount, showValue, end === 'last');
  tree.deleteRange(span[0], span[1]);
  return values;
}

/** Pops up to `count` elements, outermost first. Returns undefined if the key does not exist. */
function popList(keyspace: Keyspace, key: string, end: End, count: number): string[] | undefined {
  const list = openList(keyspace, key);
  if (!list.exists) return undefined;
  const values = remove(list.main, end, count);
  list.save(popEvents[end]);
  return values;
}

function pop(end: End): Command {
  return (keyspace, args) => {
    if (args.length > 3) return wrongArgCount(args[0]!);
    if (args.length === 2) return popList(keyspace, args[1]!, end, 1)?.[0] ?? null;
    return popList(keyspace, args[1]!, end, popCount(args[2]!)) ?? nullArray;
  };
}

/** Returns the moved element, or null if the source does not exist. */
function moveElement(keyspace: Keyspace, source: string, destination: string, from: End, to: End): string | null {
  const list = openList(keyspace, source);
  if (!list.exists) return null;
  const target = destination === source ? list : openList(keyspace, destination);
  const value = remove(list.main, from, 1)[0]!;
  target.main.push(to, [value]);
  target.notify(pushEvents[to]);
  list.save(popEvents[from]);
  if (target !== list) target.save();
  return value;
}

// By index

/** Converts a possibly negative index to a rank. Returns undefined if it is out of range. */
function rankAt({ size }: Tree, arg: string): number | undefined {
  const index = integer(arg);
  return index < -size || index >= size ? undefined : index < 0 ? index + size : index;
}

function lindex(keyspace: Keyspace, [, key, index]: readonly string[]): Reply {
  const { exists, main } = openList(keyspace, key!);
  const rank = exists ? rankAt(main, index!) : undefined;
  return rank === undefined ? null : main.at(rank).value;
}

function lset(keyspace: Keyspace, [, key, index, value]: readonly string[]): Reply {
  const list = openList(keyspace, key!);
  if (!list.exists) return new Failure('ERR no such key');
  const rank = rankAt(list.main, index!);
  if (rank === undefined) return new Failure('ERR index out of range');
  list.main.setAt(rank, value!);
  list.save('lset');
  return ok;
}

function lrange(keyspace: Keyspace, [, key, start, stop]: readonly string[]): Reply {
  const [first, last] = [integer(start!), integer(stop!)];
  const { main } = openList(keyspace, key!);
  return collect(main, spanOf(first, last, main.size), 'use LRANGE with a shorter range', showValue);
}

function ltrim(keyspace: Keyspace, [, key, start, stop]: readonly string[]): Reply {
  const [first, last] = [integer(start!), integer(stop!)];
  const list = openList(keyspace, key!);
  const { main } = list;
  const [from, to] = spanOf(first, last, main.size);
  // Redis emits this event even if nothing is removed.
  if (list.exists) list.notify('ltrim');
  if (from === to) list.drop();
  else {
    main.trim(to, main.size, keyspace.limits.trimEntries);
    main.trim(0, from, keyspace.limits.trimEntries);
    list.save();
  }
  return ok;
}

// By value

/** The ranks of a value among the `count` elements at one end, the outermost first. */
const ranksOf = (tree: Tree, value: string, end: End, count = tree.size): Generator<number> =>
  tree.ranksOf(value, ...spanAt(end, count, tree.size), end === 'last');

function linsert(keyspace: Keyspace, [, key, where, pivot, value]: readonly string[]): Reply {
  const offset = parseEnd(where!, 'BEFORE', 'AFTER') === 'first' ? 0 : 1;
  const list = openList(keyspace, key!);
  if (!list.exists) return 0;
  const [rank] = ranksOf(list.main, pivot!, 'first');
  if (rank === undefined) return -1;
  list.main.insertAt(rank + offset, value!);
  const { size } = list.main;
  list.save('linsert');
  return size;
}

function lrem(keyspace: Keyspace, [, key, arg, value]: readonly string[]): Reply {
  const count = integer(arg!);
  const list = openList(keyspace, key!);
  const ranks: number[] = [];
  for (const rank of ranksOf(list.main, value!, count < 0 ? 'last' : 'first'))
    if (ranks.push(rank) === Math.abs(count)) break;
  list.main.deleteRanks(count < 0 ? ranks.reverse() : ranks);
  list.save('lrem');
  return ranks.length;
}

const zeroRankError = new Failure(
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... or use negative to start from the end of the list",
);

function lposOptions(args: readonly string[]) {
  const options = { RANK: 1, COUNT: -1, MAXLEN: 0 };
  for (let i = 3; i < args.length; i += 2) {
    const [name, arg] = [args[i]!.toUpperCase(), args[i + 1]];
    if (arg === undefined) throw syntaxError;
    if (name === 'RANK') options.RANK = integer(arg);
    else if (name === 'COUNT' || name === 'MAXLEN')
      options[name] = integer(arg, new Failure(`ERR ${name} can't be negative`), 0);
    else throw syntaxError;
    if (options.RANK === 0) throw zeroRankError;
  }
  return options;
}

function lpos(keyspace: Keyspace, args: readonly string[]): Reply {
  const { RANK: nth, COUNT: count, MAXLEN: maxLength } = lposOptions(args);
  const { main } = openList(keyspace, args[1]!);
  const limit = new ReplyLimit('use LPOS with a smaller COUNT');
  const foundRanks: number[] = [];
  let matchCount = 0;
  for (const rank of ranksOf(main, args[2]!, nth < 0 ? 'last' : 'first', maxLength || main.size)) {
    if (++matchCount < Math.abs(nth)) continue;
    if (count < 0) return rank;
    limit.add('');
    if (foundRanks.push(rank) === count) break;
  }
  return count < 0 ? null : foundRanks;
}

export const listCommands: Family = {
  lpush: push('first', false),
  rpush: push('last', false),
  lpushx: push('first', true),
  rpushx: push('last', true),
  lpop: pop('first'),
  rpop: pop('last'),
  lmpop: multiPop(listEnd, popList),
  lmove: (keyspace, args) => moveElement(keyspace, args[1]!, args[2]!, listEnd(args[3]!), listEnd(args[4]!)),
  rpoplpush: (keyspace, args) => moveElement(keyspace, args[1]!, args[2]!, 'last', 'first'),
  llen: (keyspace, args) => openList(keyspace, args[1]!).main.size,
  lindex,
  lset,
  lrange,
  ltrim,
  linsert,
  lrem,
  lpos,
};

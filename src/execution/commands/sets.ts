/**
 * The commands on sets, and the unions, intersections and differences that sorted sets share with them. The members of
 * a set are the keys of its main tree.
 */

import { ValueType } from '../../core/store/collections.js';
import { addCost } from '../budget/deferred-cost.js';
import { type Command, type Family, integerOf, syntaxError } from './arguments.js';
import { type Collection, open, replace } from './collections/collection.js';
import { minBulkItems, type Tree, type TreeItem } from './collections/tree.js';
import {
  badKeyCount,
  collect,
  integer,
  parseSampleArgs,
  popCount,
  ReplyLimit,
  randomEntry,
  sample,
  scanPage,
  smallerCount,
} from './elements.js';
import type { Keyspace } from './keyspace.js';
import { scoreIn } from './numbers/scores.js';
import { Elements, Failure, type Reply } from './replies/reply.js';

const openSet = (keyspace: Keyspace, key: string): Collection => open(keyspace, key, ValueType.set);
const showMember = ({ key }: TreeItem, limit: ReplyLimit): string => limit.add(key);

/** Redis lists an all-integer set of up to this many members in numeric order, and applications rely on that. */
const maxOrderedMembers = 512;

function sortIfIntegers(members: string[]): string[] {
  if (members.length > maxOrderedMembers || members.some((member) => integerOf(member) === undefined)) return members;
  addCost(8 * members.length);
  const numbers = members.map((member) => integerOf(member)!);
  return numbers.sort((a, b) => (a < b ? -1 : 1)).map(String);
}

// One set

function sadd(keyspace: Keyspace, args: readonly string[]): Reply {
  const set = openSet(keyspace, args[1]!);
  const existingMembers = set.main.addAll(args.slice(2).map((key) => ({ key, value: '' })));
  set.save('sadd');
  return args.length - 2 - existingMembers.length;
}

function srem(keyspace: Keyspace, args: readonly string[]): Reply {
  const set = openSet(keyspace, args[1]!);
  const members = args.slice(2);
  const removedMembers =
    members.length < minBulkItems
      ? members.filter((member) => remove(set.main, member))
      : set.main.deleteAll(members, false);
  set.save('srem');
  return removedMembers.length;
}

const has = (tree: Tree, member: string): boolean => tree.get(member) !== undefined;
/** Adds a member only if it is new, because rewriting an existing member would trigger WATCH. */
const add = (tree: Tree, member: string): boolean => !has(tree, member) && tree.set(member, '');
const remove = (tree: Tree, member: string): boolean => tree.delete(member);

function smove(keyspace: Keyspace, [, source, destination, member]: readonly string[]): Reply {
  if (!keyspace.get(source!)) return 0;
  const set = openSet(keyspace, source!);
  if (source === destination) return Number(has(set.main, member!));
  const target = openSet(keyspace, destination!);
  if (!remove(set.main, member!)) return 0;
  add(target.main, member!);
  set.save('srem');
  target.save('sadd');
  return 1;
}

function smismember(keyspace: Keyspace, args: readonly string[]): Reply {
  const { main } = openSet(keyspace, args[1]!);
  return args.slice(2).map((member) => Number(has(main, member)));
}

function smembers(keyspace: Keyspace, [, key]: readonly string[]): Reply {
  const { main } = openSet(keyspace, key!);
  return new Elements(sortIfIntegers(collect(main, [0, main.size], 'use SSCAN', showMember)));
}

function spop(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length > 3) return syntaxError;
  const count = args.length === 3 ? popCount(args[2]!) : 1;
  const set = openSet(keyspace, args[1]!);
  const members = sample(keyspace, set.main, count, smallerCount, showMember);
  if (members.length === set.main.size) set.drop('spop');
  else for (const member of members) remove(set.main, member);
  set.save('spop');
  return args.length === 3 ? new Elements(members) : (members[0] ?? null);
}

function srandmember(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length > 3) return syntaxError;
  if (args.length === 2) return randomEntry(keyspace, openSet(keyspace, args[1]!).main)?.key ?? null;
  const { count } = parseSampleArgs(args);
  return sample(keyspace, openSet(keyspace, args[1]!).main, count, 'use a smaller count, or SSCAN', showMember);
}

function sscan(keyspace: Keyspace, args: readonly string[]): Reply {
  const show = (entries: TreeItem[]) => sortIfIntegers(entries.map(({ key }) => key));
  const isCompact = ({ key }: TreeItem) => integerOf(key) !== undefined;
  return scanPage(keyspace, args, () => {
    return { tree: openSet(keyspace, args[1]!).main, maxSinglePage: maxOrderedMembers, isCompact, show };
  });
}

// Several sets or sorted sets

export interface Operand {
  /** The tree's keys are the members, and its values the encoded scores. Members of a plain set score 1. */
  readonly tree: Tree;
  readonly weight: number;
}

/** Members and their scores. */
export type Result = Map<string, number>;
export type Aggregate = (sum: number, score: number) => number;
export type Operation = (operands: readonly Operand[], aggregate: Aggregate) => Result;

/** Adds to an in-memory result. The step cost moves a large result to a worker thread with a memory limit. */
export function addMember(result: Result, member: string, score: number): void {
  addCost(8 + (member.length >> 6));
  result.set(member, score);
}

const entriesOf = ({ tree }: Operand): Iterable<TreeItem> => tree.entries(0, tree.size);
const weightedScore = ({ weight }: Operand, value: string): number => weight * (value === '' ? 1 : scoreIn(value));
/** Infinity times 0, and the sum of both infinities, count as 0. */
export const zeroIfNaN = (score: number): number => (Number.isNaN(score) ? 0 : score);
/** Sorts operands smallest first, as Redis does. The order affects the rounding of summed scores. */
const sortedBySize = (operands: readonly Operand[]): Operand[] =>
  operands.toSorted((a, b) => a.tree.size - b.tree.size);

export const union: Operation = (operands, aggregate) => {
  const result: Result = new Map();
  for (const operand of sortedBySize(operands)) {
    operand.tree.forEach(0, operand.tree.size, ({ key, value }) => {
      const oldScore = result.get(key);
      const score = zeroIfNaN(weightedScore(operand, value));
      if (oldScore === undefined) addMember(result, key, score);
      else result.set(key, aggregate(oldScore, score));
    });
  }
  return result;
};

/**
 * Returns the smallest operand, and a function that computes the aggregate score of each of its entries. Call the
 * function in key order; it returns undefined if another operand lacks the member.
 */
function prepareIntersection(operands: readonly Operand[], aggregate: Aggregate) {
  const [smallest, ...otherOperands] = sortedBySize(operands) as [Operand, ...Operand[]];
  const finders = otherOperands.map(({ tree }) => tree.finder(smallest.tree.size));
  const scoreOf = ({ key, value }: TreeItem): number | undefined => {
    let score = zeroIfNaN(weightedScore(smallest, value));
    for (let i = 0; i < otherOperands.length; i++) {
      const encodedScore = finders[i]!(key);
      if (encodedScore === undefined) return undefined;
      score = aggregate(score, weightedScore(otherOperands[i]!, encodedScore));
    }
    return score;
  };
  return { smallest, scoreOf };
}

export const intersection: Operation = (operands, aggregate) => {
  const { smallest, scoreOf } = prepareIntersection(operands, aggregate);
  const result: Result = new Map();
  smallest.tree.forEach(0, smallest.tree.size, (entry) => {
    const score = scoreOf(entry);
    if (score !== undefined) addMember(result, entry.key, score);
  });
  return result;
};

export const badLimit = new Failure("ERR LIMIT can't be negative");

/** Counts the members of the intersection, stopping at `limit` (0 for no limit). */
export function countCommon(operands: readonly Operand[], limit: number): number {
  let count = 0;
  const { smallest, scoreOf } = prepareIntersection(operands, Math.min);
  for (const entry of entriesOf(smallest)) if (scoreOf(entry) !== undefined && ++count === limit) break;
  return count;
}

export const difference: Operation = ([first, ...rest]) => {
  const otherOperands = sortedBySize(rest);
  const findInLargest = otherOperands.pop()?.tree.finder(first!.tree.size);
  const result: Result = new Map();
  first!.tree.forEach(0, first!.tree.size, ({ key, value }) => {
    if (findInLargest?.(key) === undefined) addMember(result, key, weightedScore(first!, value));
  });
  // Iterate over the smaller side, so that subtracting an operand costs at most that operand's size.
  for (const other of otherOperands) {
    if (other.tree.size < result.size) for (const { key } of entriesOf(other)) result.delete(key);
    else for (const member of result.keys()) if (has(other.tree, member)) result.delete(member);
  }
  return result;
};

/** Returns a result's members in byte order, the fastest order for inserting them into a tree. */
export function membersOf(result: Result): string[] {
  addCost(8 * result.size);
  const members = [...result.keys()];
  // Only unions can be unsorted, and checking the order is much cheaper than sorting a sorted array.
  return members.every((member, i) => i === 0 || members[i - 1]! < member) ? members : members.sort();
}

const setsAt = (keyspace: Keyspace, keys: readonly string[]): Operand[] =>
  keys.map((key) => ({ tree: openSet(keyspace, key).main, weight: 1 }));

function combine(operation: Operation): Command {
  return (keyspace, args) => {
    const members = membersOf(operation(setsAt(keyspace, args.slice(1)), Math.min));
    const limit = new ReplyLimit(`use ${args[0]!.toUpperCase()}STORE and SSCAN`);
    return new Elements(sortIfIntegers(members.map((member) => limit.add(member))));
  };
}

function store(operation: Operation): Command {
  return (keyspace, args) => {
    const members = membersOf(operation(setsAt(keyspace, args.slice(2)), Math.min));
    const set = replace(keyspace, args[1]!, ValueType.set);
    set.main.appendAll(
      members.length,
      (i) => members[i]!,
      () => '',
    );
    set.save(args[0]!.toLowerCase());
    return members.length;
  };
}

function sintercard(keyspace: Keyspace, args: readonly string[]): Reply {
  const end = 2 + integer(args[1]!, badKeyCount, 1);
  if (end > args.length) return new Failure("ERR Number of keys can't be greater than number of args");
  let limit = 0;
  for (let i = end; i < args.length; i += 2) {
    if (args[i]!.toUpperCase() !== 'LIMIT' || i + 1 === args.length) return syntaxError;
    limit = integer(args[i + 1]!, badLimit, 0);
  }
  return countCommon(setsAt(keyspace, args.slice(2, end)), limit);
}

export const setCommands: Family = {
  sadd,
  srem,
  smove,
  scard: (keyspace, args) => openSet(keyspace, args[1]!).main.size,
  sismember: (keyspace, args) => Number(has(openSet(keyspace, args[1]!).main, args[2]!)),
  smismember,
  smembers,
  spop,
  srandmember,
  sscan,
  sunion: combine(union),
  sinter: combine(intersection),
  sdiff: combine(difference),
  sunionstore: store(union),
  sinterstore: store(intersection),
  sdiffstore: store(difference),
  sintercard,
};

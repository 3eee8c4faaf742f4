/**
 * The commands on sorted sets. The keys of the main tree are the bytes of a score (scores.ts) followed by a member, so
 * its ranks are those of the set. The side tree maps each member to those bytes, and serves ranges by member.
 *
 * Invariant: both trees have the same members with the same scores.
 */

import { ValueType } from '../../core/store/collections.js';
import { endOf } from '../../shared/base/prefix.js';
import { addCost } from '../budget/deferred-cost.js';
import { type Command, type Family, syntaxError } from './arguments.js';
import { type Collection, open, replace } from './collections/collection.js';
import { minBulkItems, type Tree, type TreeItem } from './collections/tree.js';
import {
  collect,
  type End,
  integer,
  multiPop,
  parseEnd,
  parseSampleArgs,
  popCount,
  ReplyLimit,
  randomEntry,
  type Span,
  sample,
  scanPage,
  smallerCount,
  spanAt,
  spanOf,
} from './elements.js';
import type { Keyspace } from './keyspace.js';
import { boundOf, SCORE_BYTES, scoreBytes, scoreIn, scoreOf, showDouble } from './numbers/scores.js';
import { CodedFailure, double, Failure, nullArray, Pairs, type Reply, type Resp3Scalar } from './replies/reply.js';
import {
  type Aggregate,
  addMember,
  badLimit,
  countCommon,
  difference,
  intersection,
  membersOf,
  type Operand,
  type Operation,
  type Result,
  union,
  zeroIfNaN,
} from './sets.js';
import { wrongArgCount } from './table/lookup.js';

export const openSorted = (keyspace: Keyspace, key: string): Collection => open(keyspace, key, ValueType.zset);

// These helpers accept an entry of either tree. Only side tree entries have a value.
const memberIn = ({ key, value }: TreeItem): string => (value === '' ? key.slice(SCORE_BYTES) : key);
const scoreAt = ({ key, value }: TreeItem): number => scoreIn(value === '' ? key : value);
/** The key of the same member in the other tree. */
const keyInOtherTree = ({ key, value }: TreeItem): string => (value === '' ? key.slice(SCORE_BYTES) : value + key);

type Scored = readonly [member: string, score: Resp3Scalar];

const showMember = (entry: TreeItem, limit: ReplyLimit): string => limit.add(memberIn(entry));
const showPair = (entry: TreeItem, limit: ReplyLimit): Scored => [
  showMember(entry, limit),
  double(limit.add(showDouble(scoreAt(entry)))),
];
const scoreReply = (bytes: string | undefined): Reply =>
  bytes === undefined ? null : double(showDouble(scoreIn(bytes)));

export function score(arg: string, failure: Failure): number {
  const number = scoreOf(arg);
  if (Number.isNaN(number)) throw failure;
  return number;
}

// Single members

export const notFloat = new Failure('ERR value is not a valid float');
const addOptions: ReadonlySet<string> = new Set(['NX', 'XX', 'GT', 'LT', 'CH', 'INCR']);

/** Parses ZADD's options. `at` in the result is the index of the first score-member pair. */
function addOptionsOf(args: readonly string[], isIncrement: boolean) {
  const options = { NX: false, XX: false, GT: false, LT: false, CH: false, INCR: isIncrement, at: 2 };
  // Fast exit: an argument that starts with a digit is a score, not an option.
  for (; options.at < args.length && args[options.at]! > '9'; options.at++) {
    const name = args[options.at]!.toUpperCase();
    if (!addOptions.has(name)) break;
    options[name as 'NX'] = true;
  }
  const { NX, XX, GT, LT, INCR, at } = options;
  if (at === args.length || (args.length - at) % 2 === 1) throw syntaxError;
  if (NX && XX) throw new Failure('ERR XX and NX options at the same time are not compatible');
  if ((GT && LT) || (NX && (GT || LT)))
    throw new Failure('ERR GT, LT, and/or NX options at the same time are not compatible');
  if (INCR && args.length - at > 2) throw new Failure('ERR INCR option supports a single increment-element pair');
  return options;
}

/** Bulk-adds the new members among the pairs from `at` on. Returns the indexes of the existing ones. */
function addNew({ main, side }: Collection, args: readonly string[], at: number, scores: readonly number[]): number[] {
  const items = scores.map((score, index) => ({ key: args[at + 2 * index + 1]!, value: scoreBytes(score), index }));
  const existingIndexes = new Set(side.addAll(items).map(({ index }) => index));
  main.addAll(
    items.filter(({ index }) => !existingIndexes.has(index)).map((item) => ({ key: keyInOtherTree(item), value: '' })),
  );
  return [...existingIndexes];
}

type AddOptions = ReturnType<typeof addOptionsOf>;

/** A member's score after ZADD, or undefined if the options skip the member. */
function nextScore(
  { NX, XX, GT, LT, INCR }: AddOptions,
  oldScore: number | undefined,
  givenScore: number,
): number | undefined {
  if (oldScore === undefined) return XX ? undefined : givenScore;
  if (NX) return undefined;
  const next = INCR ? oldScore + givenScore : givenScore;
  if (Number.isNaN(next)) throw new Failure('ERR resulting score is not a number (NaN)');
  return (GT && next <= oldScore) || (LT && next >= oldScore) ? undefined : next;
}

/** Returns the count for ZADD's reply, and the score of the last member that was not skipped. */
function addPairs(set: Collection, args: readonly string[], scores: readonly number[], options: AddOptions) {
  const { XX, CH, at } = options;
  const remainingIndexes = XX || scores.length < minBulkItems ? scores.map((_, i) => i) : addNew(set, args, at, scores);
  let count = scores.length - remainingIndexes.length;
  let last: number | undefined;
  for (const i of remainingIndexes) {
    const member = args[at + 2 * i + 1]!;
    const oldBytes = set.side.get(member);
    const oldScore = oldBytes === undefined ? undefined : scoreIn(oldBytes);
    const next = nextScore(options, oldScore, scores[i]!);
    last = next ?? last;
    if (next === undefined || next === oldScore) continue;
    if (oldBytes !== undefined) set.main.delete(oldBytes + member);
    const bytes = scoreBytes(next);
    set.main.set(bytes + member, '');
    set.side.set(member, bytes);
    if (CH || oldScore === undefined) count++;
  }
  return { count, last };
}

/** Implements ZADD and ZINCRBY. */
function zadd(isIncrement: boolean): Command {
  return (keyspace, args) => {
    const options = addOptionsOf(args, isIncrement);
    const scores: number[] = [];
    for (let i = options.at; i < args.length; i += 2) scores.push(score(args[i]!, notFloat));
    const set = openSorted(keyspace, args[1]!);
    const { count, last } = addPairs(set, args, scores, options);
    set.save(options.INCR ? 'zincr' : 'zadd');
    if (!options.INCR) return count;
    return last === undefined ? null : double(showDouble(last));
  };
}

function zrem(keyspace: Keyspace, args: readonly string[]): Reply {
  const set = openSorted(keyspace, args[1]!);
  const removedEntries = set.side.deleteAll(args.slice(2));
  set.main.deleteAll(removedEntries.map(keyInOtherTree));
  set.save('zrem');
  return removedEntries.length;
}

function zmscore(keyspace: Keyspace, args: readonly string[]): Reply {
  const { side } = openSorted(keyspace, args[1]!);
  return args.slice(2).map((member) => scoreReply(side.get(member)));
}

function zrank(isReverse: boolean): Command {
  return (keyspace, [name, key, member, option, extraArg]) => {
    if (extraArg !== undefined) return wrongArgCount(name!);
    const hasScore = option !== undefined;
    if (hasScore && option.toUpperCase() !== 'WITHSCORE') return syntaxError;
    const { main, side } = openSorted(keyspace, key!);
    const bytes = side.get(member!);
    if (bytes === undefined) return hasScore ? nullArray : null;
    const ascendingRank = main.rank(bytes + member);
    const rank = isReverse ? main.size - 1 - ascendingRank : ascendingRank;
    return hasScore ? [rank, scoreReply(bytes)] : rank;
  };
}

// Ranges

type RangeKind = 'RANK' | 'BYSCORE' | 'BYLEX';

const treeOf = (set: Collection, by: RangeKind): Tree => (by === 'BYLEX' ? set.side : set.main);

/** A range bound, as the key before which it splits the tree. Undefined means after all keys. */
type Cut = string | undefined;

function scoreCut(arg: string, isMax: boolean): Cut {
  const isExclusive = arg[0] === '(';
  const bound = boundOf(isExclusive ? arg.slice(1) : arg);
  if (Number.isNaN(bound)) throw new Failure('ERR min or max is not a float');
  return isExclusive === isMax ? scoreBytes(bound) : endOf(scoreBytes(bound));
}

function memberCut(arg: string, isMax: boolean): Cut {
  if (/^[+-](?:\0|$)/.test(arg)) return arg[0] === '-' ? '' : undefined;
  if (arg[0] !== '(' && arg[0] !== '[') throw new Failure('ERR min or max not valid string range item');
  return (arg[0] === '(') === isMax ? arg.slice(1) : `${arg.slice(1)}\0`;
}

/** Parses the bounds of a range, and returns a function that finds the range's ranks in a tree. */
function rangeOf(by: RangeKind, min: string, max: string): (tree: Tree) => Span {
  if (by === 'RANK') {
    const [first, last] = [integer(min), integer(max)];
    return ({ size }) => spanOf(first, last, size);
  }
  const cutOf = by === 'BYSCORE' ? scoreCut : memberCut;
  const [low, high] = [cutOf(min, false), cutOf(max, true)];
  return (tree) => {
    const from = low === undefined ? tree.size : tree.rank(low);
    return [from, Math.max(from, high === undefined ? tree.size : tree.rank(high))];
  };
}

/** Range options implied by the command's name. ZRANGE takes both from its arguments. */
interface ImpliedOptions {
  readonly by?: RangeKind;
  readonly isReverse?: boolean;
}

/** Parses the range options, which start at `args[at]`. */
function rangeOptionsOf(args: readonly string[], at: number, { by, isReverse }: ImpliedOptions, isStore: boolean) {
  let [hasScores, offset, count] = [false, 0, -1];
  for (let i = at; i < args.length; i++) {
    const name = args[i]!.toUpperCase();
    if (name === 'WITHSCORES' && !isStore) hasScores = true;
    else if (name === 'LIMIT' && i + 2 < args.length) [offset, count] = [integer(args[++i]!), integer(args[++i]!)];
    else if (name === 'REV' && isReverse === undefined) isReverse = true;
    else if ((name === 'BYSCORE' || name === 'BYLEX') && by === undefined) by = name;
    else throw syntaxError;
  }
  by ??= 'RANK';
  if (by === 'RANK' && count !== -1)
    throw new CodedFailure(
      'syntax',
      'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX',
    );
  if (by === 'BYLEX' && hasScores)
    throw new CodedFailure('syntax', 'ERR syntax error, WITHSCORES not supported in combination with BYLEX');
  return { by, isReverse: isReverse ?? false, hasScores, offset, count };
}

/** Selects the entries for ZRANGE and its variants. The key is `args[at]`. */
function select(keyspace: Keyspace, args: readonly string[], at: number, impliedOptions: ImpliedOptions) {
  const { by, isReverse, hasScores, offset, count } = rangeOptionsOf(args, at + 3, impliedOptions, at > 1);
  const swapsBounds = isReverse && by !== 'RANK';
  const findSpan = rangeOf(by, args[swapsBounds ? at + 2 : at + 1]!, args[swapsBounds ? at + 1 : at + 2]!);
  const tree = treeOf(openSorted(keyspace, args[at]!), by);
  let [from, to] = findSpan(tree);
  if (by === 'RANK') {
    if (isReverse) [from, to] = [tree.size - to, tree.size - from];
  } else {
    const skippedCount = offset < 0 ? to - from : Math.min(offset, to - from);
    const length = Math.min(to - from - skippedCount, count < 0 ? tree.size : count);
    from = isReverse ? to - skippedCount - length : from + skippedCount;
    to = from + length;
  }
  return { tree, span: [from, to] as Span, isReverse, hasScores };
}

function zrange(impliedOptions: ImpliedOptions): Command {
  return (keyspace, args) => {
    const { tree, span, isReverse, hasScores } = select(keyspace, args, 1, impliedOptions);
    const remedy = 'use a shorter range, LIMIT or ZSCAN';
    if (hasScores) return new Pairs(collect(tree, span, remedy, showPair, isReverse));
    return collect(tree, span, remedy, showMember, isReverse);
  };
}

function zrangestore(keyspace: Keyspace, args: readonly string[]): Reply {
  const { tree, span } = select(keyspace, args, 2, {});
  const result: Result = new Map();
  for (const entry of tree.entries(...span)) addMember(result, memberIn(entry), scoreAt(entry));
  return store(keyspace, args[1]!, result, 'zrangestore');
}

function zcount(by: RangeKind): Command {
  return (keyspace, [, key, min, max]) => {
    const findSpan = rangeOf(by, min!, max!);
    const [from, to] = findSpan(treeOf(openSorted(keyspace, key!), by));
    return to - from;
  };
}

/** When at least this share of a set is removed, testing every member is cheaper than sorting the removed ones. */
const minSweptShare = 1 / 16;
const minSweptMembers = 100;

/** Removes a span of one tree, and its members from the other tree. */
function removeSpan(set: Collection, tree: Tree, [from, to]: Span, event: string): void {
  const otherTree = tree === set.main ? set.side : set.main;
  if (to - from < Math.max(minSweptMembers, minSweptShare * tree.size))
    otherTree.deleteAll(Array.from(tree.entries(from, to), keyInOtherTree));
  else {
    const [first, last] = [tree.at(from).key, tree.at(to - 1).key];
    otherTree.deleteWhere((entry) => {
      const key = keyInOtherTree(entry);
      return first <= key && key <= last;
    });
  }
  tree.deleteRange(from, to);
  set.save(event);
}

function zremrange(by: RangeKind): Command {
  return (keyspace, [name, key, min, max]) => {
    const findSpan = rangeOf(by, min!, max!);
    const set = openSorted(keyspace, key!);
    const tree = treeOf(set, by);
    const span = findSpan(tree);
    const count = span[1] - span[0];
    const event = name!.toLowerCase();
    if (count === tree.size) set.drop(event);
    else removeSpan(set, tree, span, event);
    return count;
  };
}

// Pops

/** Pops up to `count` members, outermost first. Returns undefined if the key does not exist. */
function popSorted(keyspace: Keyspace, key: string, end: End, count: number): Scored[] | undefined {
  const set = openSorted(keyspace, key);
  if (!set.exists) return undefined;
  const span = spanAt(end, count, set.main.size);
  const poppedMembers = collect(set.main, span, smallerCount, showPair, end === 'last');
  removeSpan(set, set.main, span, end === 'first' ? 'zpopmin' : 'zpopmax');
  return poppedMembers;
}

function zpop(end: End): Command {
  return (keyspace, args) => {
    if (args.length > 3) return syntaxError;
    if (args.length === 2) return popSorted(keyspace, args[1]!, end, 1)?.[0] ?? [];
    return new Pairs(popSorted(keyspace, args[1]!, end, popCount(args[2]!)) ?? []);
  };
}

// Random picks and scans

function zrandmember(keyspace: Keyspace, args: readonly string[]): Reply {
  if (args.length === 2) return randomEntry(keyspace, openSorted(keyspace, args[1]!).side)?.key ?? null;
  const { count, hasPairs } = parseSampleArgs(args, 'WITHSCORES');
  const { main } = openSorted(keyspace, args[1]!);
  const remedy = 'use a smaller count, or ZSCAN';
  if (hasPairs) return new Pairs(sample(keyspace, main, count, remedy, showPair));
  return sample(keyspace, main, count, remedy, showMember);
}

/** Scans in member order, so score changes cannot hide a member. Sorts each page by score, like Redis' small sets. */
function zscan(keyspace: Keyspace, args: readonly string[]): Reply {
  const show = (entries: TreeItem[]) =>
    entries
      .sort((a, b) => Number(a.value > b.value) - Number(a.value < b.value))
      .flatMap(({ key, value }) => [key, showDouble(scoreIn(value))]);
  return scanPage(keyspace, args, () => ({ tree: openSorted(keyspace, args[1]!).side, maxSinglePage: 128, show }));
}

// Several sets

const aggregates: ReadonlyMap<string, Aggregate> = new Map<string, Aggregate>([
  ['SUM', (sum, next) => zeroIfNaN(sum + next)],
  ['MIN', (min, next) => (next < min ? next : min)],
  ['MAX', (max, next) => (next > max ? next : max)],
]);
const badWeight = new Failure('ERR weight value is not a float');

function membersAt(keyspace: Keyspace, key: string): Tree {
  const isSet = keyspace.get(key)?.type === ValueType.set;
  return isSet ? open(keyspace, key, ValueType.set).main : openSorted(keyspace, key).side;
}

/** Parses the keys and `allowed` options of ZUNION and related commands. `at` is the index of numkeys. */
function operandsOf(keyspace: Keyspace, args: readonly string[], at: number, allowed: readonly string[]) {
  const count = integer(args[at]!);
  if (count < 1) throw new Failure(`ERR at least 1 input key is needed for '${args[0]!.toLowerCase()}' command`);
  if (at + count >= args.length) throw syntaxError;
  const trees = args.slice(at + 1, at + 1 + count).map((key) => membersAt(keyspace, key));
  let weights: readonly number[] = [];
  let [aggregate, hasScores, limit] = [aggregates.get('SUM'), false, 0];
  for (let i = at + 1 + count; i < args.length; i++) {
    const name = args[i]!.toUpperCase();
    const operands = name === 'WEIGHTS' ? count : name === 'WITHSCORES' ? 0 : 1;
    if (!allowed.includes(name) || i + operands >= args.length) throw syntaxError;
    if (name === 'WEIGHTS') weights = trees.map(() => score(args[++i]!, badWeight));
    else if (name === 'AGGREGATE') aggregate = aggregates.get(args[++i]!.toUpperCase());
    else if (name === 'LIMIT') limit = integer(args[++i]!, badLimit, 0);
    else hasScores = true;
    if (!aggregate) throw syntaxError;
  }
  const operands = trees.map((tree, i): Operand => ({ tree, weight: weights[i] ?? 1 }));
  return { operands, aggregate: aggregate!, hasScores, limit };
}

interface Row {
  readonly member: string;
  readonly score: number;
}

const sortedByMember = (result: Result): Row[] =>
  membersOf(result).map((member) => ({ member, score: result.get(member)! }));

/** Sorts rows by score. The sort is stable, so rows with equal scores stay in member order. */
function sortedByScore(rows: readonly Row[]): Row[] {
  addCost(8 * rows.length);
  return rows.toSorted((a, b) => (a.score < b.score ? -1 : a.score > b.score ? 1 : 0));
}

/** Stores `result` as a sorted set under `key`, replacing any old value. Returns the member count. */
export function store(keyspace: Keyspace, key: string, result: Result, event: string): number {
  const set = replace(keyspace, key, ValueType.zset);
  const rows = sortedByMember(result);
  const rowsByScore = sortedByScore(rows);
  set.main.appendAll(
    rows.length,
    (i) => scoreBytes(rowsByScore[i]!.score) + rowsByScore[i]!.member,
    () => '',
  );
  set.side.appendAll(
    rows.length,
    (i) => rows[i]!.member,
    (i) => scoreBytes(rows[i]!.score),
  );
  set.save(event);
  return result.size;
}

function combine(operation: Operation, ...options: readonly string[]): Command {
  return (keyspace, args) => {
    const { operands, aggregate, hasScores } = operandsOf(keyspace, args, 1, [...options, 'WITHSCORES']);
    const result = operation(operands, aggregate);
    const limit = new ReplyLimit(`use ${args[0]!.toUpperCase()}STORE and ZSCAN`);
    const rows = sortedByScore(sortedByMember(result));
    if (!hasScores) return rows.map(({ member }) => limit.add(member));
    return new Pairs(rows.map(({ member, score }) => [limit.add(member), double(limit.add(showDouble(score)))]));
  };
}

function combineAndStore(operation: Operation, ...options: readonly string[]): Command {
  return (keyspace, args) => {
    const { operands, aggregate } = operandsOf(keyspace, args, 2, options);
    return store(keyspace, args[1]!, operation(operands, aggregate), args[0]!.toLowerCase());
  };
}

function zintercard(keyspace: Keyspace, args: readonly string[]): Reply {
  const { operands, limit } = operandsOf(keyspace, args, 1, ['LIMIT']);
  return countCommon(operands, limit);
}

export const sortedSetCommands: Family = {
  zadd: zadd(false),
  zincrby: zadd(true),
  zrem,
  zcard: (keyspace, args) => openSorted(keyspace, args[1]!).main.size,
  zscore: (keyspace, args) => scoreReply(openSorted(keyspace, args[1]!).side.get(args[2]!)),
  zmscore,
  zrank: zrank(false),
  zrevrank: zrank(true),
  zrange: zrange({}),
  zrevrange: zrange({ by: 'RANK', isReverse: true }),
  zrangebyscore: zrange({ by: 'BYSCORE', isReverse: false }),
  zrevrangebyscore: zrange({ by: 'BYSCORE', isReverse: true }),
  zrangebylex: zrange({ by: 'BYLEX', isReverse: false }),
  zrevrangebylex: zrange({ by: 'BYLEX', isReverse: true }),
  zrangestore,
  zcount: zcount('BYSCORE'),
  zlexcount: zcount('BYLEX'),
  zremrangebyrank: zremrange('RANK'),
  zremrangebyscore: zremrange('BYSCORE'),
  zremrangebylex: zremrange('BYLEX'),
  zpopmin: zpop('first'),
  zpopmax: zpop('last'),
  zmpop: multiPop((arg) => parseEnd(arg, 'MIN', 'MAX'), popSorted),
  zrandmember,
  zscan,
  zunion: combine(union, 'WEIGHTS', 'AGGREGATE'),
  zinter: combine(intersection, 'WEIGHTS', 'AGGREGATE'),
  zdiff: combine(difference),
  zunionstore: combineAndStore(union, 'WEIGHTS', 'AGGREGATE'),
  zinterstore: combineAndStore(intersection, 'WEIGHTS', 'AGGREGATE'),
  zdiffstore: combineAndStore(difference),
  zintercard,
};

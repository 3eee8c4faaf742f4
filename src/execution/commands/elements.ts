/**
 * Helpers shared by the hash, list, set and sorted set commands: argument parsing, the reply size limit, random picks
 * and scans. Every function throws its errors as Failures.
 */

import { endOf } from '../../shared/base/prefix.js';
import { addCost } from '../budget/deferred-cost.js';
import { type Command, integerOf, maxInteger, minInteger, notInteger, syntaxError } from './arguments.js';
import { separator, type Tree, type TreeItem } from './collections/tree.js';
import type { Keyspace } from './keyspace.js';
import type { Meter } from './listing/glob.js';
import { parseScanArgs, type Scan, scopeOf } from './listing/scan.js';
import { replyFits, replyTooLong } from './replies/limit.js';
import { Failure, nullArray, type Reply } from './replies/reply.js';

// Arguments

/** Parses a 64-bit integer of at least `min`. Rounding beyond 2^53 is harmless for indexes and counts. */
export function integer(arg: string, failure: Failure = notInteger, min = Number.NEGATIVE_INFINITY): number {
  const value = integerOf(arg);
  if (value === undefined || value < min) throw failure;
  return Number(value);
}

const notPositive = new Failure('ERR value is out of range, must be positive');
export const badKeyCount = new Failure('ERR numkeys should be greater than 0');
const badCount = new Failure('ERR count should be greater than 0');

/** Parses the count argument of a pop command. */
export const popCount = (arg: string): number => integer(arg, notPositive, 0);

/** The half-open range of ranks [from, to). */
export type Span = readonly [from: number, to: number];

/** The ranks between two inclusive indexes, which count from the end if they are negative. */
export function spanOf(first: number, last: number, size: number): Span {
  const from = Math.max(first < 0 ? first + size : first, 0);
  const to = Math.min((last < 0 ? last + size : last) + 1, size);
  return from < to ? [from, to] : [0, 0];
}

// Pops

/** The left or right end of a list; the lowest or highest score. */
export type End = 'first' | 'last';

/** The span of the first or last `count` ranks in a collection of `size` elements. */
export const spanAt = (end: End, count: number, size: number): Span =>
  end === 'first' ? [0, Math.min(count, size)] : [Math.max(size - count, 0), size];

export function parseEnd(arg: string, first: string, last: string): End {
  const name = arg.toUpperCase();
  if (name !== first && name !== last) throw syntaxError;
  return name === first ? 'first' : 'last';
}

/** LMPOP and ZMPOP, which pop from the first key that exists. `pop` returns undefined if there is no such key. */
export function multiPop(
  parseEndArg: (arg: string) => End,
  pop: (keyspace: Keyspace, key: string, end: End, count: number) => Reply | undefined,
): Command {
  return (keyspace, args) => {
    const endAt = 2 + integer(args[1]!, badKeyCount, 1);
    if (endAt >= args.length) return syntaxError;
    const end = parseEndArg(args[endAt]!);
    const hasCount = args.length > endAt + 2 && args[endAt + 1]!.toUpperCase() === 'COUNT';
    const count = hasCount ? integer(args[endAt + 2]!, badCount, 1) : 1;
    if (args.length > endAt + (hasCount ? 3 : 1)) return syntaxError;
    for (const key of args.slice(2, endAt)) {
      const elements = pop(keyspace, key, end, count);
      if (elements !== undefined) return [key, elements];
    }
    return nullArray;
  };
}

// Long replies

/** The minimum RESP overhead per string. */
const framingBytes = 6;

/** Tracks a reply's size while it is built, to reject an oversized reply before it uses the memory. */
export class ReplyLimit {
  readonly #remedy: string;
  #bytes = 0;

  /** `count` is a lower bound on the number of strings. `remedy` is appended to the error message. */
  constructor(remedy: string, count = 0) {
    this.#remedy = remedy;
    if (!replyFits(count * framingBytes)) throw replyTooLong(remedy);
  }

  add(text: string): string {
    this.#bytes += framingBytes + text.length;
    if (!replyFits(this.#bytes)) throw replyTooLong(this.#remedy);
    return text;
  }
}

export const smallerCount = 'use a smaller count';

/** Maps the entries of a span to reply elements with `show`, enforcing the reply size limit. */
export function collect<T>(
  tree: Tree,
  [from, to]: Span,
  remedy: string,
  show: (entry: TreeItem, limit: ReplyLimit) => T,
  isReverse = false,
): T[] {
  const limit = new ReplyLimit(remedy, to - from);
  const results: T[] = [];
  tree.forEach(from, to, (entry) => results.push(show(entry, limit)));
  return isReverse ? results.reverse() : results;
}

// Random picks

const randomBelow = ({ random }: Keyspace, bound: number): number => Math.floor(random.float() * bound);

export const randomEntry = (keyspace: Keyspace, tree: Tree): TreeItem | undefined =>
  tree.size === 0 ? undefined : tree.at(randomBelow(keyspace, tree.size));

/** Parses the count and options of SRANDMEMBER, HRANDFIELD and ZRANDMEMBER. `option` is WITHVALUES or WITHSCORES. */
export function parseSampleArgs(args: readonly string[], option?: string): { count: number; hasPairs: boolean } {
  const count = integerOf(args[2]!);
  if (count === undefined) throw notInteger;
  if (count === minInteger)
    throw new Failure(`ERR value is out of range, value must between ${-maxInteger} and ${maxInteger}`);
  const hasPairs = args.length > 3;
  if (args.length > 4 || (hasPairs && args[3]!.toUpperCase() !== option)) throw syntaxError;
  if (hasPairs && (count > maxInteger / 2n || count < -maxInteger / 2n)) throw new Failure('ERR value is out of range');
  return { count: Number(count), hasPairs };
}

/** Picks up to `count` distinct entries uniformly, or exactly `-count` with repeats if `count` is negative. */
export function sample<T>(
  keyspace: Keyspace,
  tree: Tree,
  count: number,
  remedy: string,
  show: (entry: TreeItem, limit: ReplyLimit) => T,
): T[] {
  const { size } = tree;
  if (size === 0 || count >= size) return collect(tree, [0, size], remedy, show);
  const limit = new ReplyLimit(remedy, Math.abs(count));
  const results: T[] = [];
  // A Fisher-Yates shuffle of the ranks that stores only those which have moved.
  const swappedRanks = new Map<number, number>();
  for (let i = 0; i < Math.abs(count); i++) {
    const drawnRank = count < 0 ? randomBelow(keyspace, size) : i + randomBelow(keyspace, size - i);
    results.push(show(tree.at(swappedRanks.get(drawnRank) ?? drawnRank), limit));
    if (count > 0) swappedRanks.set(drawnRank, swappedRanks.get(i) ?? i);
    addCost(4);
  }
  return results;
}

// Scans

const meter: Meter = { spend: (work) => addCost(work / 4) };
/** A scan page ends once its entries exceed this size. */
const maxPageBytes = 4 * 1024 ** 2;
/** A cursor stores at most this many bytes of the collection's last key, as the scan's upper bound. */
const maxBoundBytes = 255;

/** Parses a cursor and options, rejecting TYPE, which only SCAN supports. */
function parseScan(args: readonly string[]): Scan {
  const scan = parseScanArgs(['', ...args.map((arg, i) => (i % 2 === 1 && /^type$/i.test(arg) ? '' : arg))], meter);
  if (scan instanceof Failure) throw scan;
  return scan;
}

const isShort = ({ key, value }: TreeItem): boolean => key.length <= 64 && value.length <= 64;

/** The type-specific parts of HSCAN, SSCAN and ZSCAN. */
export interface ScanSource {
  /** The tree whose keys are the fields or members. */
  readonly tree: Tree;
  /** Up to this many entries are returned in one page regardless of COUNT, if Redis would store them compactly. */
  readonly maxSinglePage: number;
  readonly isCompact?: (entry: TreeItem) => boolean;
  /** Formats a page of entries as a reply. */
  show(entries: TreeItem[]): Reply;
}

/**
 * Returns one page of a collection scan, in key order. The cursor (listing/cursors.ts) identifies the remaining range,
 * which ends at the key that was last when the scan began. So the scan misses no surviving entry, and terminates even
 * while other clients append. An unknown cursor restarts the scan.
 */
export function scanPage(keyspace: Keyspace, args: readonly string[], open: () => ScanSource): Reply {
  // Redis checks the cursor, then the key, then the options.
  parseScan([args[2]!]);
  const { tree, maxSinglePage, isCompact = isShort, show } = open();
  const { size } = tree;
  if (size === 0) return ['0', []];
  const { cursor, count, glob } = parseScan(args.slice(2));
  const scope = `elements ${scopeOf(keyspace.permissions).name}`;
  const savedRange = cursor && (keyspace.cursors.get(scope, cursor) ?? keyspace.answer(['scan', scope, cursor]));
  const isCursorKnown = typeof savedRange === 'string';
  const startAt = isCursorKnown ? 1 + savedRange.charCodeAt(0) : 0;
  const start = isCursorKnown ? savedRange.slice(startAt) : '';
  const bound = isCursorKnown ? savedRange.slice(1, startAt) : endOf(tree.at(size - 1).key.slice(0, maxBoundBytes));
  const { prefix } = glob;
  const from = tree.rank(start > prefix ? start : prefix);
  const to = Math.min(...[bound, endOf(prefix)].map((end) => (end === '' ? size : tree.rank(end))));
  const page: TreeItem[] = [];
  let [nextCursor, bytes, fitsOnePage] = ['0', 0, size <= maxSinglePage];
  for (const entry of tree.entries(from, to)) {
    fitsOnePage &&= isCompact(entry);
    if ((page.length >= count && !fitsOnePage) || bytes > maxPageBytes) {
      const remainingRange = String.fromCharCode(bound.length) + bound + separator(page.at(-1)!.key, entry.key);
      nextCursor = keyspace.cursors.add(scope, remainingRange, keyspace.random);
      break;
    }
    page.push(entry);
    bytes += entry.key.length + entry.value.length;
  }
  return [nextCursor, show(page.filter(({ key }) => glob.matches(key, meter)))];
}

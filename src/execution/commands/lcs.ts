/** Implements LCS, the longest common subsequence of two strings. Ties are resolved as in Redis. */

import { isString } from '../../core/store/collections.js';
import { addCost, read } from '../budget/deferred-cost.js';
import { type Family, integerOf, notInteger, syntaxError } from './arguments.js';
import { lengthOf, stringAt } from './collections/large-strings.js';
import type { Keyspace } from './keyspace.js';
import { Failure, Fields, type Reply } from './replies/reply.js';

/** The maximum product of the two lengths, as in Redis. That size takes about a second and 16 MiB. */
const maxCells = 2 ** 27;
const tooLarge = new Failure(`ERR too-large LCS takes values whose lengths have a product of up to ${maxCells}`);

/** A stretch of bytes common to both values, with its start position in each. */
interface Match {
  a: number;
  b: number;
  length: number;
}

/** Builds the backtracking table: one bit per position pair, set if skipping the byte of `a` is better. */
function directionsOf(a: string, b: string): Uint8Array {
  const directions = new Uint8Array((a.length * b.length + 7) >>> 3);
  const lengths = new Uint16Array(b.length);
  for (let i = 0, cell = 0; i < a.length; i++) {
    addCost(1 + (b.length >> 2));
    const byte = a.charCodeAt(i);
    for (let j = 0, lengthLeft = 0, lengthDiagonal = 0; j < b.length; j++, cell++) {
      const lengthAbove = lengths[j]!;
      if (byte === b.charCodeAt(j)) lengthLeft = lengthDiagonal + 1;
      else if (lengthAbove > lengthLeft) {
        lengthLeft = lengthAbove;
        directions[cell >>> 3]! |= 1 << (cell & 7);
      }
      lengths[j] = lengthLeft;
      lengthDiagonal = lengthAbove;
    }
  }
  return directions;
}

/** Returns the matching ranges of the longest common subsequence, last match first. */
function matchesOf(a: string, b: string): readonly Match[] {
  const directions = directionsOf(a, b);
  const matches: Match[] = [];
  for (let [i, j] = [a.length - 1, b.length - 1]; i >= 0 && j >= 0; ) {
    const cell = i * b.length + j;
    if (a[i] === b[j]) {
      const lastMatch = matches.at(-1);
      const length = lastMatch?.a === i + 1 && lastMatch.b === j + 1 ? matches.pop()!.length + 1 : 1;
      matches.push({ a: i--, b: j--, length });
    } else if (directions[cell >>> 3]! & (1 << (cell & 7))) i--;
    else j--;
  }
  return matches;
}

function optionsOf(args: readonly string[]) {
  const flags = new Set<string>();
  let minLength: number | bigint | undefined = 0;
  for (let i = 3; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    if (option === 'MINMATCHLEN' && i + 1 < args.length) minLength = integerOf(args[++i]!);
    else if (/^(IDX|LEN|WITHMATCHLEN)$/.test(option)) flags.add(option);
    else throw syntaxError;
    if (minLength === undefined) throw notInteger;
  }
  if (flags.has('IDX') && flags.has('LEN'))
    throw new Failure('ERR If you want both the length and indexes, please just use IDX.');
  return { flags, minLength };
}

function lengthAt(keyspace: Keyspace, key: string): number {
  const item = keyspace.get(key);
  if (item && !isString(item.type)) throw new Failure('ERR The specified keys must contain string values');
  return lengthOf(keyspace, item);
}

function lcs(keyspace: Keyspace, args: readonly string[]): Reply {
  const cells = lengthAt(keyspace, args[1]!) * lengthAt(keyspace, args[2]!);
  const { flags, minLength } = optionsOf(args);
  if (cells > maxCells) return tooLarge;
  const textAt = (key: string): string => (cells === 0 ? '' : read(stringAt(keyspace, key)!));
  const [first, second] = [textAt(args[1]!), textAt(args[2]!)];
  const matches = matchesOf(first, second);
  const subsequence = matches.reduce((text, { a, length }) => first.slice(a, a + length) + text, '');
  if (!flags.has('IDX')) return flags.has('LEN') ? subsequence.length : subsequence;
  const matchReplies = matches
    .filter(({ length }) => length >= minLength)
    .map(({ a, b, length }) => [
      [a, a + length - 1],
      [b, b + length - 1],
      ...(flags.has('WITHMATCHLEN') ? [length] : []),
    ]);
  return new Fields([
    ['matches', matchReplies],
    ['len', subsequence.length],
  ]);
}

export const lcsCommands: Family = { lcs };

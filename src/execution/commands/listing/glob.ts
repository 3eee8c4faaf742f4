/**
 * The glob patterns of Redis: `*`, `?`, `[abc]`, `[a-c]`, `[^a]`, and `\` before a byte that stands for itself.
 * Patterns and names are bytes as Latin-1 text.
 *
 * The stars split a pattern into parts of fixed length. The first part must begin the name and the last must end it.
 * Each part between them takes its leftmost occurrence, which leaves the longest rest for the next part. So a match
 * never backtracks.
 *
 * Invariant: compiling is linear in the length of the pattern, and matching in the length of the name. No simple linear
 * search exists for a part with `?` or a set, so `maxSearchedItems` bounds those.
 */
import { Failure } from '../replies/reply.js';

/** Counts work. A unit is about the time to compare one byte. */
export interface Meter {
  spend(work: number): void;
}

/** A set of byte values, as a 256-bit bitmap in eight 32-bit words. */
type ByteSet = readonly number[];
/** A pattern element that matches one byte: a literal byte or a set. */
type Item = number | ByteSet;
/** A section of a pattern between stars. It is a plain string if it contains no `?` or set. */
type Part = string | readonly Item[];

/** The maximum total length of the pattern parts that lie between two stars and contain `?` or a set. */
const maxSearchedItems = 256;
const tooComplex = new Failure(
  `ERR pattern too complex: its parts between two * that hold ? or [ may match ${maxSearchedItems} bytes in all; shorten them`,
);
/** The fixed cost of a match, excluding comparisons. */
const workPerMatch = 16;
/** The worst-case cost per byte scanned in a search. */
const workPerByte = 4;

const anyByte: ByteSet = new Array<number>(8).fill(-1);

const accepts = (item: Item, byte: number): boolean =>
  typeof item === 'number' ? item === byte : (item[byte >> 5]! & (1 << byte)) !== 0;

// Compiling

/** Parses a `[…]` set from `at`, just after `[`. Also returns its end offset. As in Redis, `]` is optional. */
function parseSet(pattern: string, at: number): readonly [set: ByteSet, end: number] {
  const set = [0, 0, 0, 0, 0, 0, 0, 0];
  const isNegated = pattern[at] === '^';
  let i = isNegated ? at + 1 : at;
  for (; i < pattern.length && pattern[i] !== ']'; i++) {
    const isEscaped = pattern[i] === '\\' && i + 1 < pattern.length;
    if (isEscaped) i++;
    const first = pattern.charCodeAt(i);
    if (!isEscaped && pattern[i + 1] === '-' && i + 2 < pattern.length) i += 2;
    const from = Math.min(first, pattern.charCodeAt(i));
    const to = Math.max(first, pattern.charCodeAt(i));
    for (let word = from >> 5; word <= to >> 5; word++)
      set[word]! |= (word === from >> 5 ? -1 << from : -1) & (word === to >> 5 ? -1 >>> (31 - to) : -1);
  }
  return [isNegated ? set.map((word) => ~word) : set, i + 1];
}

/** Parses the part at `start`. Also returns the offset of the next star, or at least the pattern's length if none. */
function parsePart(pattern: string, start: number): readonly [part: Part, end: number] {
  let at = start;
  while (at < pattern.length && !'*?[\\'.includes(pattern[at]!)) at++;
  if (at === pattern.length || pattern[at] === '*') return [pattern.slice(start, at), at];
  const items: Item[] = [];
  for (at = start; at < pattern.length && pattern[at] !== '*'; ) {
    if (pattern[at] === '[') {
      const [set, end] = parseSet(pattern, at + 1);
      items.push(set);
      at = end;
    } else if (pattern[at] === '\\' && at + 1 < pattern.length) {
      items.push(pattern.charCodeAt(at + 1));
      at += 2;
    } else items.push(pattern[at++] === '?' ? anyByte : pattern.charCodeAt(at - 1));
  }
  return [items.every((item) => typeof item === 'number') ? Buffer.from(items).toString('latin1') : items, at];
}

/** Compiles a pattern. Returns a Failure if it exceeds `maxSearchedItems`. */
export function compileGlob(pattern: string, meter?: Meter): Glob | Failure {
  meter?.spend(workPerMatch * (4 + pattern.length));
  const parts: Part[] = [];
  for (let at = 0; at <= pattern.length; ) {
    const [part, end] = parsePart(pattern, at);
    if (part !== '' || at === 0 || end >= pattern.length) parts.push(part);
    at = end + 1;
  }
  const searchedItemCount = parts
    .slice(1, -1)
    .reduce((sum, part) => sum + (typeof part === 'string' ? 0 : part.length), 0);
  return searchedItemCount > maxSearchedItems ? tooComplex : new Glob(pattern, parts);
}

// Matching

function matchesAt(part: Part, name: string, at: number): boolean {
  if (typeof part === 'string') return name.startsWith(part, at);
  return part.every((item, i) => accepts(item, name.charCodeAt(at + i)));
}

/** The longest substring that is searched with `indexOf`, which can take quadratic time on longer ones. */
const maxIndexOfLength = 200;

/** One KMP step: returns the matched length after `byte`. `failureTable` is the failure table. */
function extendMatch(part: string, failureTable: Int32Array, matchedLength: number, byte: number): number {
  let length = matchedLength;
  while (length > 0 && part.charCodeAt(length) !== byte) length = failureTable[length - 1]!;
  return part.charCodeAt(length) === byte ? length + 1 : 0;
}

/** Finds `part` in `name` from offset `from` (Knuth-Morris-Pratt). Returns the end offset of the match, or -1. */
function findString(part: string, name: string, from: number): number {
  if (part.length <= maxIndexOfLength) {
    const at = name.indexOf(part, from);
    return at < 0 ? -1 : at + part.length;
  }
  const failureTable = new Int32Array(part.length);
  for (let i = 1; i < part.length; i++)
    failureTable[i] = extendMatch(part, failureTable, failureTable[i - 1]!, part.charCodeAt(i));
  for (let at = from, matchedLength = 0; at < name.length; at++) {
    matchedLength = extendMatch(part, failureTable, matchedLength, name.charCodeAt(at));
    if (matchedLength === part.length) return at + 1;
  }
  return -1;
}

/** Shared scratch space for `findItems`. Per-pattern tables would use too much memory. */
const masks = new Int32Array((256 * maxSearchedItems) / 32);
const hasMask = new Uint8Array(256);
const states = new Int32Array(maxSearchedItems / 32);

/**
 * Like `findString`, for parts with wildcards (Shift-And). Bit i of `states` says that the last i + 1 bytes match the
 * first i + 1 items. The mask of a byte has a bit for each item that accepts it, and is computed when the byte first
 * occurs.
 */
function findItems(part: readonly Item[], name: string, from: number, meter?: Meter): number {
  const wordCount = (part.length + 31) >> 5;
  hasMask.fill(0);
  states.fill(0);
  for (let at = from; at < name.length; at++) {
    const byte = name.charCodeAt(at);
    const maskOffset = byte * wordCount;
    if (hasMask[byte] === 0) {
      hasMask[byte] = 1;
      for (let word = 0; word < wordCount; word++) masks[maskOffset + word] = 0;
      for (let i = 0; i < part.length; i++) if (accepts(part[i]!, byte)) masks[maskOffset + (i >> 5)]! |= 1 << i;
      meter?.spend(part.length);
    }
    for (let word = 0, carry = 1; word < wordCount; word++) {
      const state = states[word]!;
      states[word] = ((state << 1) | carry) & masks[maskOffset + word]!;
      carry = state >>> 31;
    }
    if ((states[wordCount - 1]! & (1 << (part.length - 1))) !== 0) return at + 1;
  }
  return -1;
}

export class Glob {
  readonly pattern: string;
  /** The pattern split at runs of stars. Only the first and last part can be empty. */
  readonly #parts: readonly Part[];
  readonly #minLength: number;

  constructor(pattern: string, parts: readonly Part[]) {
    this.pattern = pattern;
    this.#parts = parts;
    this.#minLength = parts.reduce((sum, part) => sum + part.length, 0);
  }

  /** The pattern's literal prefix, with which all matching names begin. */
  get prefix(): string {
    return /^[^*?[\\]*/.exec(this.pattern)![0];
  }

  matches(name: string, meter?: Meter): boolean {
    const parts = this.#parts;
    const first = parts[0]!;
    const last = parts[parts.length - 1]!;
    const lengthFits = parts.length === 1 ? name.length === this.#minLength : name.length >= this.#minLength;
    meter?.spend(workPerMatch + (lengthFits ? this.#minLength : 0));
    if (!lengthFits || !matchesAt(first, name, 0)) return false;
    if (parts.length === 1) return true;
    const end = name.length - last.length;
    if (!matchesAt(last, name, end)) return false;
    for (let i = 1, at = first.length; i < parts.length - 1; i++) {
      const part = parts[i]!;
      const isString = typeof part === 'string';
      const matchEnd = isString ? findString(part, name, at) : findItems(part, name, at, meter);
      const skippedBytes = (matchEnd < 0 ? name.length : matchEnd) - at;
      meter?.spend(workPerMatch + skippedBytes * (workPerByte + (isString ? 0 : part.length >> 4)));
      if (matchEnd < 0 || matchEnd > end) return false;
      at = matchEnd;
    }
    return true;
  }
}

/**
 * KEYS, SCAN and RANDOMKEY, on the node's own listing of keys.
 *
 * A cursor of SCAN stands for the last key that the client got. The node keeps the newest ones. Any other node, and
 * this one later, begins again at a cursor that it does not know: the client gets keys twice, but misses none. Cursors
 * are random, so no node takes that of another for its own.
 */
import type { Random } from '../../env/env.js';
import { Access } from '../../protocol/needs.js';
import { mayUse, type Rights } from '../../protocol/rights.js';
import { owe } from '../lua/debt.js';
import { Recent } from './recent.js';
import { Failure, type Reply } from './reply.js';
import type { Atomic, AtomicTools } from './scripts/atomic.js';
import type { Scripts } from './scripts/scripts.js';
import type { ScriptThreads } from './scripts/threads.js';
import { integerIn } from './subcommands.js';

/** Keys are bytes as Latin-1 text. */
export interface Page {
  readonly keys: readonly string[];
  readonly isLast: boolean;
}

export interface Tools extends AtomicTools {
  /** As `ask`, but for the bytes of the replies, errors among them. */
  exchange(...commands: readonly (readonly string[])[]): Promise<readonly string[]>;
  /** The next keys with a prefix, sorted, after this one; undefined: from the first one on. */
  keys(prefix: string, after: string | undefined, limit: number): Promise<Page>;
  /** Any key; undefined when it found none, though there may be some. */
  randomKey(): string | undefined;
  readonly atomic: Atomic;
  /** undefined: this runs for another member, which has threads of its own. */
  readonly threads: ScriptThreads | undefined;
  /** What the client may do for which this runs. */
  readonly rights: Rights | 'all' | 'none';
  readonly scripts: Scripts;
}

const syntaxError = new Failure('ERR syntax error');
/** Bytes of keys that KEYS, or a script, lists at most: the node holds them all at once. */
export const mostFoundBytes = 32 * 1024 ** 2;
const foundTooMuch = new Failure(`ERR reply of more than ${mostFoundBytes} bytes; use SCAN`);
/** Keys that one listing examines. */
const pageKeys = 1_000;

// patterns

/** Whether a character is in the set that begins at `at`, behind its bracket, and where the set ends. */
function inSet(pattern: string, at: number, char: string): { readonly has: boolean; readonly end: number } {
  const isNegated = pattern[at] === '^';
  let i = isNegated ? at + 1 : at;
  let has = false;
  for (; i < pattern.length && pattern[i] !== ']'; i++) {
    if (pattern[i] === '\\' && i + 1 < pattern.length) has ||= pattern[++i] === char;
    else if (pattern[i + 1] === '-' && i + 2 < pattern.length) {
      const [from, to] = [pattern[i]!, pattern[i + 2]!].sort();
      has ||= char >= from! && char <= to!;
      i += 2;
    } else has ||= pattern[i] === char;
  }
  return { has: has !== isNegated, end: i + 1 };
}

/** Whether the pattern at `at` takes a character, and where it goes on. */
function takes(pattern: string, at: number, char: string): { readonly has: boolean; readonly end: number } {
  if (pattern[at] === '?') return { has: true, end: at + 1 };
  if (pattern[at] === '[') return inSet(pattern, at + 1, char);
  const isEscaped = pattern[at] === '\\' && at + 1 < pattern.length;
  return { has: pattern[isEscaped ? at + 1 : at] === char, end: at + (isEscaped ? 2 : 1) };
}

/** Whether a key matches a pattern of Redis: `*`, `?`, `[abc]`, `[a-c]`, `[^a]`, and `\` before a character itself. */
export function matches(pattern: string, key: string): boolean {
  let [p, k] = [0, 0];
  /** Where to go on if the last star takes one more character. */
  let [starP, starK] = [-1, 0];
  while (k < key.length) {
    if (pattern[p] === '*') {
      [starP, starK] = [++p, k];
      continue;
    }
    const { has, end } = p < pattern.length ? takes(pattern, p, key[k]!) : { has: false, end: p };
    // Each star can make this loop go through the key again and again. A script pays for that.
    owe((end - p) / 4);
    if (has) [p, k] = [end, k + 1];
    else if (starP < 0) return false;
    else [p, k] = [starP, ++starK];
  }
  while (pattern[p] === '*') p++;
  return p >= pattern.length;
}

/** What all matching keys begin with. */
export function prefixOf(pattern: string): string {
  return /^[^*?[\\]*/.exec(pattern)![0];
}

/** All keys with a prefix, page by page. */
async function* allKeys({ keys }: Tools, prefix: string): AsyncGenerator<readonly string[]> {
  let after: string | undefined;
  for (;;) {
    const page = await keys(prefix, after, pageKeys);
    yield page.keys;
    if (page.isLast) return;
    after = page.keys.at(-1);
  }
}

/** Whether a listing shows a key. */
export function maySee(rights: Tools['rights'], key: string): boolean {
  return rights === 'all' || (rights !== 'none' && mayUse(rights, Access.read, key));
}

/** Prefixes of the keys with `prefix` that the client may read. None of them is part of another. */
function visible(rights: Tools['rights'], prefix: string): readonly string[] {
  if (rights === 'all') return [prefix];
  const rules = rights === 'none' ? [] : rights.rules.filter(({ access }) => (access & Access.read) !== 0);
  const readable = rules.map((rule) => Buffer.from(rule.prefix).toString('latin1'));
  if (readable.some((one) => prefix.startsWith(one))) return [prefix];
  const inside = [...new Set(readable)].filter((one) => one.startsWith(prefix));
  return inside.filter((one) => !inside.some((other) => other !== one && one.startsWith(other))).sort();
}

/** All keys with a prefix that the client may read, page by page. */
async function* visibleKeys(tools: Tools, prefix: string): AsyncGenerator<readonly string[]> {
  for (const part of visible(tools.rights, prefix)) yield* allKeys(tools, part);
}

export async function keys([, pattern]: readonly string[], tools: Tools): Promise<Reply> {
  const found: string[] = [];
  let bytes = 0;
  for await (const page of visibleKeys(tools, prefixOf(pattern!))) {
    for (const key of page) {
      if (!matches(pattern!, key)) continue;
      bytes += key.length;
      found.push(key);
    }
    if (bytes > mostFoundBytes) return foundTooMuch;
  }
  return found;
}

/** DBSIZE of a client that may not read all keys. The kernel answers the others. */
export async function dbsize(_: readonly string[], tools: Tools): Promise<Reply> {
  let count = 0;
  for await (const page of visibleKeys(tools, '')) count += page.length;
  return count;
}

/** Any key. A client that may not read all keys gets one of the first thousand that it may read. */
export async function randomKey(_: readonly string[], tools: Tools): Promise<Reply> {
  // No key that was deleted before this command: a read waits until the node knows all earlier writes.
  await tools.ask(['DBSIZE']);
  const key = tools.rights === 'all' ? tools.randomKey() : undefined;
  if (key !== undefined) return key;
  for await (const page of visibleKeys(tools, ''))
    if (page.length > 0) return page[Math.floor(tools.random.float() * page.length)]!;
  return null;
}

// SCAN

export class Cursors {
  readonly #keys = new Recent(10_000, 16 * 1024 ** 2);

  get(cursor: string): string | undefined {
    return this.#keys.get(cursor);
  }

  get all(): readonly (readonly [cursor: string, key: string])[] {
    return this.#keys.all;
  }

  /** Takes over cursors from another thread. */
  addAll(cursors: Iterable<readonly [cursor: string, key: string]>): void {
    for (const [cursor, key] of cursors) this.#keys.add(cursor, key);
  }

  /** A cursor for the keys after this one. Clients take it as a number, which must be exact in JavaScript. */
  add(key: string, random: Pick<Random, 'float'>): string {
    const cursor = String(1 + Math.floor(random.float() * 2 ** 52));
    this.#keys.add(cursor, key);
    return cursor;
  }
}

/** What a SCAN looks for: keys with a prefix, after this one. */
export interface Scan {
  readonly prefix: string;
  readonly after: string | undefined;
  readonly count: number;
  readonly pattern: string;
  /** The only type of values is `string`. */
  readonly type: string;
}

export function scanOf([, cursor, ...words]: readonly string[], cursors: Cursors): Scan | Failure {
  if (!/^-?\d*$/.test(cursor!) || BigInt(cursor!.replace('-', '') || 0) >= 2n ** 64n)
    return new Failure('ERR invalid cursor');
  const options = { pattern: '*', count: 10, type: 'string' };
  for (let i = 0; i < words.length; i += 2) {
    const value = words[i + 1];
    const name = words[i]!.toUpperCase();
    if (value === undefined || !['MATCH', 'COUNT', 'TYPE'].includes(name)) return syntaxError;
    if (name === 'MATCH') options.pattern = value;
    else if (name === 'TYPE') options.type = value.toLowerCase();
    else {
      const count = integerIn(value);
      if (count === undefined) return new Failure('ERR value is not an integer or out of range');
      if (count < 1) return syntaxError;
      options.count = Math.min(count, 100 * pageKeys);
    }
  }
  return { ...options, prefix: prefixOf(options.pattern), after: cursors.get(cursor!) };
}

/** The next cursor, and the keys of a page that a SCAN has found. */
export function scanned(
  { pattern, type }: Scan,
  { keys, isLast }: Page,
  { cursors, random }: Pick<Tools, 'cursors' | 'random'>,
): readonly [cursor: string, keys: readonly string[]] {
  const found = type === 'string' ? keys.filter((key) => matches(pattern, key)) : [];
  return [isLast ? '0' : cursors.add(keys.at(-1)!, random), found];
}

export async function scan(words: readonly string[], tools: Tools): Promise<Reply> {
  const what = scanOf(words, tools.cursors);
  if (what instanceof Failure) return what;
  const [cursor, keys] = scanned(what, await tools.keys(what.prefix, what.after, what.count), tools);
  return [cursor, keys.filter((key) => maySee(tools.rights, key))];
}

export function flushProblem([, mode, more]: readonly string[]): Failure | undefined {
  return more !== undefined || !/^(sync|async)?$/i.test(mode ?? '') ? syntaxError : undefined;
}

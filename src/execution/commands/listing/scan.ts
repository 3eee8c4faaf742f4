/** What KEYS and SCAN have in common, in a script and outside: arguments, and the keys that a user may list. */

import { endOf } from '../../../shared/base/prefix.js';
import { commandsNamed } from '../../../shared/protocol/command-rules.js';
import { Access, categories } from '../../../shared/protocol/needs.js';
import { mayRun, type Permissions, type Rule } from '../../../shared/protocol/permissions.js';
import { notInteger, syntaxError } from '../arguments.js';
import type { Allowed } from '../keyspace.js';
import { CodedFailure, Failure } from '../replies/reply.js';
import { integerIn } from '../table/lookup.js';
import { compileGlob, type Glob, type Meter } from './glob.js';

/** SCAN's COUNT is capped at this value. */
const maxCount = 100_000;

/** The keys that a client may read. */
export interface Scope {
  /** The readable key prefixes, sorted. No prefix starts with another, so their ranges are disjoint. */
  readonly prefixes: readonly string[];
  /** Single keys that have none of these prefixes, sorted. */
  readonly keys: readonly string[];
  /** Whether the client may run any command that reads. */
  readonly hasReadCommand: boolean;
  /** Identifies the scope. Equal scopes have the same name on every node. */
  readonly name: string;
}

function scopeFor(readablePrefixes: readonly string[], exactKeys: readonly string[], hasReadCommand: boolean): Scope {
  const prefixes: string[] = [];
  for (const prefix of readablePrefixes.toSorted())
    if (prefixes.length === 0 || !prefix.startsWith(prefixes.at(-1)!)) prefixes.push(prefix);
  const keys = [...new Set(exactKeys)].filter((key) => !prefixes.some((prefix) => key.startsWith(prefix))).sort();
  const names = [
    ...prefixes.map((prefix) => `${prefix.length}:${prefix}`),
    ...keys.map((key) => `${key.length}=${key}`),
  ];
  return { prefixes, keys, hasReadCommand, name: names.join('') };
}

const fixedScopes = { all: scopeFor([''], [], true), none: scopeFor([], [], false) };
const scopes = new WeakMap<Permissions, Scope>();

const readableNamesIn = (rules: readonly Rule[]): readonly string[] =>
  rules
    .filter(({ access }) => (access & Access.read) !== 0)
    .map(({ prefix }) => Buffer.from(prefix).toString('latin1'));

export function scopeOf(permissions: Allowed): Scope {
  if (typeof permissions === 'string') return fixedScopes[permissions];
  if (!scopes.has(permissions)) {
    const hasReadCommand = commandsNamed('@read')!.some((name) => mayRun(permissions, name, categories.read));
    scopes.set(
      permissions,
      scopeFor(readableNamesIn(permissions.rules), readableNamesIn(permissions.exactRules), hasReadCommand),
    );
  }
  return scopes.get(permissions)!;
}

export function mayRead(permissions: Allowed, key: string): boolean {
  if (typeof permissions === 'string') return permissions === 'all';
  const { prefixes, keys, hasReadCommand } = scopeOf(permissions);
  return hasReadCommand && (prefixes.some((prefix) => key.startsWith(prefix)) || keys.includes(key));
}

/** Names the scope and database within which a cursor is valid. */
export const scopeName = (permissions: Allowed, database: number): string =>
  (database === 0 ? '' : `${database}/`) + scopeOf(permissions).name;

/** `end` is exclusive, and empty if the range has no upper bound. */
export type KeyRange = readonly [start: string, end: string];

/** The ranges of the keys in a scope that begin with `prefix` and are not before `from`, sorted and disjoint. */
export function visibleRanges({ prefixes, keys }: Scope, prefix: string, from = ''): readonly KeyRange[] {
  const parts = prefixes.some((one) => prefix.startsWith(one)) ? [prefix] : prefixes;
  return [...parts.map((one): KeyRange => [one, endOf(one)]), ...keys.map((key): KeyRange => [key, `${key}\0`])]
    .filter(([start, end]) => start.startsWith(prefix) && (end === '' || from < end))
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([start, end]) => [from > start ? from : start, end]);
}

/** The parsed arguments of SCAN. */
export interface Scan {
  /** The client's cursor, or undefined at the start of a scan (cursor 0). */
  readonly cursor: string | undefined;
  readonly count: number;
  readonly glob: Glob;
  /** The TYPE filter in lower case, if any. */
  readonly type: string | undefined;
}

export function parseScanArgs([, cursor, ...args]: readonly string[], meter: Meter): Scan | Failure {
  // Limit the number of digits first, because BigInt parsing takes superlinear time.
  const digits = /^-?0*([1-9]\d{0,19})?$/.exec(cursor!);
  if (!digits || BigInt(digits[1] ?? 0) >= 2n ** 64n) return new CodedFailure('syntax', 'ERR invalid cursor');
  const options = { pattern: '*', count: 10, type: undefined as string | undefined };
  for (let i = 0; i < args.length; i += 2) {
    const value = args[i + 1];
    const name = args[i]!.toUpperCase();
    if (value === undefined || !['MATCH', 'COUNT', 'TYPE'].includes(name)) return syntaxError;
    if (name === 'MATCH') options.pattern = value;
    else if (name === 'TYPE') options.type = value.toLowerCase();
    else {
      const count = integerIn(value);
      if (count === undefined) return notInteger;
      if (count < 1) return syntaxError;
      options.count = Math.min(count, maxCount);
    }
  }
  const glob = compileGlob(options.pattern, meter);
  if (glob instanceof Failure) return glob;
  return { cursor: digits[1], count: options.count, glob, type: options.type };
}

export function checkFlushArgs([, mode, extraArg]: readonly string[]): Failure | undefined {
  return extraArg !== undefined || !/^(sync|async)?$/i.test(mode ?? '') ? syntaxError : undefined;
}

/** What KEYS and SCAN have in common, in a script and outside: arguments, and the keys that a user may list. */

import { Access, categories } from '../../protocol/needs.js';
import type { Permissions } from '../../protocol/permissions.js';
import type { Allowed } from '../keyspace.js';
import { Failure } from '../replies/reply.js';
import { integerIn } from '../table/lookup.js';
import { type Glob, globOf, type Meter } from './glob.js';

const syntaxError = new Failure('ERR syntax error');
/** A larger COUNT of SCAN is taken as this one. */
const maxCount = 100_000;

/** The first key after those with a prefix; empty: there is none. */
export function endOf(prefix: string): string {
  let last = prefix.length - 1;
  while (prefix[last] === '\xff') last--;
  return last < 0 ? '' : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1);
}

/** The keys that a client may read. */
export interface Scope {
  /** Sorted. None of them begins with another, so their ranges are disjoint and in order. */
  readonly prefixes: readonly string[];
  /** Equal for equal scopes, on every node. */
  readonly name: string;
}

function scopeFor(readable: readonly string[]): Scope {
  const prefixes: string[] = [];
  for (const prefix of readable.toSorted())
    if (prefixes.length === 0 || !prefix.startsWith(prefixes.at(-1)!)) prefixes.push(prefix);
  return { prefixes, name: prefixes.map((prefix) => `${prefix.length}:${prefix}`).join('') };
}

const fixedScopes = { all: scopeFor(['']), none: scopeFor([]) };
const scopes = new WeakMap<Permissions, Scope>();

export function scopeOf(permissions: Allowed): Scope {
  if (typeof permissions === 'string') return fixedScopes[permissions];
  if (!scopes.has(permissions)) {
    const rules = permissions.rules.filter(({ access }) => (access & Access.read) !== 0);
    scopes.set(permissions, scopeFor(rules.map(({ prefix }) => Buffer.from(prefix).toString('latin1'))));
  }
  return scopes.get(permissions)!;
}

export function mayRead(permissions: Allowed, key: string): boolean {
  if (typeof permissions === 'string') return permissions === 'all';
  const { prefixes } = scopeOf(permissions);
  return (permissions.categories & categories.read) !== 0 && prefixes.some((prefix) => key.startsWith(prefix));
}

/** What a cursor belongs to. */
export const scopeName = (permissions: Allowed, database: number): string =>
  (database === 0 ? '' : `${database}/`) + scopeOf(permissions).name;

/** The prefixes of the keys in a scope that begin with `prefix`, sorted and disjoint. */
export function visible({ prefixes }: Scope, prefix: string): readonly string[] {
  return prefixes.some((one) => prefix.startsWith(one)) ? [prefix] : prefixes.filter((one) => one.startsWith(prefix));
}

/** What a SCAN looks for. */
export interface Scan {
  /** undefined: the scan begins. */
  readonly cursor: string | undefined;
  readonly count: number;
  readonly glob: Glob;
  /** The name of a type, in lower case; undefined: any. */
  readonly type: string | undefined;
}

export function scanOf([, cursor, ...args]: readonly string[], meter: Meter): Scan | Failure {
  // BigInt takes more than linear time, so it gets no more digits than a cursor can have.
  const digits = /^-?0*([1-9]\d{0,19})?$/.exec(cursor!);
  if (!digits || BigInt(digits[1] ?? 0) >= 2n ** 64n) return new Failure('ERR invalid cursor');
  const options = { pattern: '*', count: 10, type: undefined as string | undefined };
  for (let i = 0; i < args.length; i += 2) {
    const value = args[i + 1];
    const name = args[i]!.toUpperCase();
    if (value === undefined || !['MATCH', 'COUNT', 'TYPE'].includes(name)) return syntaxError;
    if (name === 'MATCH') options.pattern = value;
    else if (name === 'TYPE') options.type = value.toLowerCase();
    else {
      const count = integerIn(value);
      if (count === undefined) return new Failure('ERR value is not an integer or out of range');
      if (count < 1) return syntaxError;
      options.count = Math.min(count, maxCount);
    }
  }
  const glob = globOf(options.pattern, meter);
  if (glob instanceof Failure) return glob;
  return { cursor: digits[1], count: options.count, glob, type: options.type };
}

export function flushProblem([, mode, more]: readonly string[]): Failure | undefined {
  return more !== undefined || !/^(sync|async)?$/i.test(mode ?? '') ? syntaxError : undefined;
}

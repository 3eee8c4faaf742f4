/** Checks the options of every query, and turns them into a part of an index. */
import type { CallOptions } from '../core/core.js';
import { checkInteger, checkOptions, checkString } from '../db/arguments.js';
import { isSet } from '../db/keys.js';
import type { AnyDefinition } from './definition.js';
import type { Query } from './query.js';
import { type Bounds, boundsAfter, boundsOf, type Conditions, isCursor } from './ranges.js';

export type PageOptions = CallOptions & Conditions & Partial<Record<'limit' | 'reverse' | 'after', unknown>>;

export const titleOf = ({ name }: AnyDefinition, index: string): string => `the index '${index}' of the table ${name}`;

export function select(table: AnyDefinition, index: string, conditions: Conditions): Bounds {
  const fields = index === 'id' ? [] : table.shapes.get(index)?.fields;
  if (fields) return boundsOf(titleOf(table, index), fields, conditions);
  throw new TypeError(`the table ${table.name} has no index '${index}'; use ${['id', ...table.shapes.keys()]}`);
}

/** Returns undefined for a malformed cursor, which is a client's mistake and not the program's. */
export function selectPage(
  method: string,
  table: AnyDefinition,
  index: string,
  options: PageOptions,
): Query | undefined {
  checkOptions(method, options, 'where', 'range', 'reverse', 'limit', 'after');
  const all = select(table, index, options);
  const limit = checkInteger('limit', options.limit ?? 100, 1, 1_000);
  const reverse = isSet('reverse', options.reverse);
  const after = checkString('after', options.after ?? '');
  if (after && !isCursor(after, index !== 'id')) return undefined;
  return { index, limit, reverse, bounds: after ? boundsAfter(all, after, reverse) : all };
}

/** A page ignores a condition that is undefined or empty. Here nobody would see that more records have matched. */
export function selectStrictly(method: 'count' | 'deleteMany', table: AnyDefinition, index: string, given: Conditions) {
  const bounds = select(table, index, given);
  const check = (path: string, value: unknown): void => {
    const parts = typeof value === 'object' && value ? Object.entries(value) : undefined;
    const isEmptyPrefix = value === '' && method === 'deleteMany' && /^range\..+\.prefix$/s.test(path);
    if (value === undefined || parts?.length === 0 || isEmptyPrefix)
      throw new TypeError(`${path} is empty or undefined, which would widen ${method}; pass a value, or omit it`);
    for (const [name, part] of parts ?? []) check(`${path}.${name}`, part);
  };
  const options = (['where', 'range'] as const).filter((option) => option in given);
  if (options.length === 0 && method === 'deleteMany') throw new TypeError('deleteMany needs where or range');
  for (const option of options) check(option, given[option]);
  return bounds;
}

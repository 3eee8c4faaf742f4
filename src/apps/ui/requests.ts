/** Checks the JSON of a request. Each function returns a field, or throws a UiError that says what it should be. */

import { databaseForm, isDatabase } from '../../shared/protocol/databases.js';
import type { Consent } from '../../shared/protocol/revert.js';
import type { Bytes, Edit, Expectation, RecordEdit, RecordQuery, Search } from './api.js';
import { UiError } from './problem.js';

export type Fields = Readonly<Record<string, unknown>>;

const invalidField = (name: string, what: string): UiError => new UiError('invalid', `'${name}' should be ${what}.`);

export function fields(value: unknown, name: string): Fields {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) throw invalidField(name, 'an object');
  return value as Fields;
}

export function bytes(from: Fields, name: string): Bytes {
  const value = from[name];
  if (typeof value !== 'string' || /[\ud800-\udc7f\udd00-\udfff]/u.test(value))
    throw invalidField(name, 'a string whose lone surrogates are bytes, from U+DC80 to U+DCFF');
  return value;
}

export const optionalBytes = (from: Fields, name: string): Bytes | undefined =>
  from[name] === undefined || from[name] === null ? undefined : bytes(from, name);

export function integer(from: Fields, name: string, min: number): number {
  const value = from[name];
  if (!Number.isSafeInteger(value) || Number(value) < min) throw invalidField(name, `a whole number from ${min} on`);
  return Number(value);
}

export function database({ database = 0 }: Fields): number {
  if (!isDatabase(database)) throw invalidField('database', databaseForm);
  return database;
}

export function oneOf<const T>(from: Fields, name: string, choices: readonly T[]): T {
  const found = choices.find((choice) => choice === from[name]);
  if (found === undefined) throw invalidField(name, `one of ${choices.join(', ')}`);
  return found;
}

const keyType = (from: Fields) => oneOf(from, 'type', ['string', 'hash', 'list', 'set', 'zset', 'stream']);

export const expectation = (from: Fields): Expectation =>
  from.type === undefined ? { revision: integer(from, 'revision', 0) } : { type: keyType(from) };

export const search = (from: Fields): Search => ({
  pattern: optionalBytes(from, 'pattern'),
  type: from.type === undefined ? undefined : keyType(from),
});

export const selection = (from: Fields) => ({ prefix: bytes(from, 'prefix'), isOneKey: from.isOneKey === true });

export function consent({ skipUnkept, dropIndexes = [] }: Fields): Consent {
  if (!Array.isArray(dropIndexes)) throw invalidField('dropIndexes', 'an array of names');
  return { skipUnkept: skipUnkept === true, dropIndexes: dropIndexes.map(String) };
}

/** The table itself checks the conditions. */
export const recordQuery = (from: Fields): RecordQuery => ({
  index: bytes(from, 'index'),
  where: fields(from.where, 'where') as RecordQuery['where'],
  range: fields(from.range, 'range') as RecordQuery['range'],
  reverse: oneOf(from, 'reverse', [true, false]),
  after: optionalBytes(from, 'after'),
});

export const recordEdit = (from: Fields): RecordEdit => ({
  id: optionalBytes(from, 'id'),
  text: optionalBytes(from, 'text'),
  revision: from.revision === null ? null : integer(from, 'revision', 0),
});

export function edit(request: Fields): Edit {
  const from = fields(request.edit, 'edit');
  const action = oneOf(from, 'action', ['set', 'expire', 'delete', 'add', 'put', 'remove']);
  const ttlMs = () => (from.ttlMs === null ? null : integer(from, 'ttlMs', 1));
  switch (action) {
    case 'set':
      return { action, text: bytes(from, 'text'), ttlMs: from.ttlMs === undefined ? undefined : ttlMs() };
    case 'expire':
      return { action, ttlMs: ttlMs() };
    case 'delete':
      return { action };
    case 'add':
    case 'put':
      return { action, name: bytes(from, 'name'), value: bytes(from, 'value') };
    case 'remove':
      return { action, name: bytes(from, 'name') };
  }
}

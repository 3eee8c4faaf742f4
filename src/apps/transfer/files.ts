/**
 * The files that `distributed import` reads: JSON Lines (docs/reference/json-lines.md), RDB, and the output of
 * etcdctl and of `consul kv export`.
 */

import { isoDate, parseIsoDate } from '../../client/iso-date.js';
import { databaseForm, isDatabase } from '../../shared/protocol/databases.js';
import { CliError, printable } from '../terminal/report.js';
import { split } from './collections.js';
import { ConsulReader } from './json/consul.js';
import { roundingRefusal } from './json/mistakes.js';
import { BadObject, etcdCommand, type JsonFields, readObjects } from './json/objects.js';
import { type RdbOptions, rdbKeys, useAofServerAdvice } from './rdb.js';
import {
  type Item,
  isCollectionType,
  type Part,
  type ReportProblem,
  type Row,
  reasons,
  type Section,
  type Skip,
  type Source,
  sections,
} from './source.js';
import { contentOf, nameOf } from './streams.js';

/** Maximum line length: enough for the longest key and value with every byte escaped. */
const maxLineBytes = 400 * 1024 ** 2;
/** Maximum size of etcdctl's output. It is one JSON object, which must fit in a JavaScript string. */
const maxEtcdBytes = 500 * 1024 ** 2;
const commonFields = ['key', 'keyBase64', 'expires', 'ttlMs', 'type', 'db'];
const stringFields = [...commonFields, 'value', 'valueBase64'];

interface JsonOptions {
  /** Makes a second database an error, as its keys could overwrite the first's. */
  readonly hasOneTarget?: boolean | undefined;
  /** Whether a decimal within a value may be stored as the nearest double. */
  readonly rounded?: 'allow' | 'refuse' | undefined;
  readonly reportProblem?: ReportProblem;
}

/** Reads an RDB or JSON Lines file, detecting the format from its content. */
export async function* fileKeys(path: string, options: RdbOptions & JsonOptions): Source {
  const { start, bytes } = await contentOf(path);
  if (/^(REDIS|VALKEY)/.test(start)) yield* rdbKeys(nameOf(path), bytes, options);
  else if (/^(\xff\xfe(R\0E|V\0A)|\xef\xbb\xbf(RED|VAL))/.test(start))
    throw new CliError(
      `${nameOf(path)} is a dump that was converted as text, as by > in PowerShell; copy it as binary`,
    );
  else if (start === '' && /\.rdb(\.gz)?$/.test(path))
    throw new CliError(`${path}, offset 0: it is empty; copy it again`);
  else if (/^(\*\d|#TS:|file )/.test(start) || (start === '' && /\.aof(\.gz)?$/.test(path)))
    throw new CliError(`${nameOf(path)} belongs to a Redis append-only log, and is not a dump; ${useAofServerAdvice}`);
  else if (/^(\xef\xbb\xbf)?"?id\b/.test(start) || (/\.[ct]sv(\.gz)?$/i.test(path) && /^[^[{]*\w[^[{]*$/.test(start)))
    throw new CliError(`${nameOf(path)} is CSV, which has records and no keys; use "distributed table import"`);
  else {
    options.refusePartial?.('JSON Lines have no end marker, so some may be cut off');
    yield* jsonLines(path, options, bytes);
  }
}

export async function* jsonLines(path: string, options: JsonOptions = {}, content?: AsyncGenerator<Buffer>): Source {
  let previousDatabase: number | undefined;
  /** The previous part, if its line had `"more": true`. */
  let openPart: Part | undefined;
  const consul = new ConsulReader(nameOf(path), options.reportProblem);
  const convertOwn = (fields: JsonFields, source: Buffer) => {
    const database = fields.db ?? 0;
    if (!isDatabase(database)) throw new BadObject(`"db" should be ${databaseForm}`);
    if (database !== (previousDatabase ?? database)) {
      if (openPart) throw new BadObject('the line before has "more", so this one should have the same "db"');
      if (options.hasOneTarget)
        throw new BadObject('this is a second database; import without a target database, or export one with --db');
    }
    previousDatabase = database;
    const items = itemsOf(fields, openPart);
    const last = items.at(-1)!;
    // Only a JSON value and the counters of a stream can lose digits. A score is a double anyway.
    const hasNumbers = 'value' in last ? typeof fields.value === 'object' : 'rows' in last && last.type === 'stream';
    const refusal = hasNumbers && roundingRefusal(`${source}`, options.rounded === 'allow');
    if (refusal) throw new BadObject(printable(refusal));
    openPart = 'rows' in last && !last.isLast ? last : undefined;
    return database === 0 ? items : items.map((item) => ({ ...item, database }));
  };
  const convert = (fields: JsonFields, source: Buffer, _line: number, isInArray: boolean) => {
    if (openPart || previousDatabase) return convertOwn(fields, source);
    const { items, isTaken } = consul.add(fields, isInArray, () => bytesIn(fields, 'key'));
    if (isTaken) previousDatabase = 0;
    return isTaken ? items : [...items, ...convertOwn(fields, source)];
  };
  // Lines may come from a slow pipe, so they wait for no further input.
  for await (const lines of readObjects(path, maxLineBytes, convert, content))
    yield [...lines.flat(), ...(consul.isInArray ? [] : consul.release())];
  const rest = consul.release();
  if (rest.length > 0) yield rest;
  if (openPart) throw new CliError(`${nameOf(path)} is cut short: its last line has "more", but no line follows`);
}

function itemsOf(fields: JsonFields, openPart: Part | undefined): readonly (Item | Part | Skip)[] {
  if ('header' in fields) throw new BadObject('this looks like the output of etcdctl; pass --etcd');
  if ('ModifyIndex' in fields) throw new BadObject(`this is a reply of Consul's HTTP API; use: consul kv export`);
  if ('id' in fields && !('key' in fields || 'keyBase64' in fields))
    throw new BadObject('this is a record, which has no "key"; use "distributed table import"');
  const key = bytesIn(fields, 'key');
  const givenType = fields.type ?? 'string';
  if (typeof givenType !== 'string' || !/^[\w-]{1,32}$/.test(givenType))
    throw new BadObject('"type" should be the name of a type, such as "string" or "hash"');
  const type = givenType.toLowerCase();
  if (openPart && (openPart.key !== key || openPart.type !== type))
    throw new BadObject('the line before has "more", so this one should have the same key and type');
  if (type !== 'string' && !isCollectionType(type)) return [{ key, skipped: reasons.type(givenType) }];
  const names =
    type === 'string' ? stringFields : [...commonFields, 'more', ...(type === 'stream' ? sections : ['value'])];
  // Reject unknown fields, so that a misspelt TTL field cannot make a key permanent.
  const unknownField = Object.keys(fields).find((name) => !names.includes(name));
  if (unknownField !== undefined)
    throw new BadObject(
      `there is no field ${JSON.stringify(unknownField.slice(0, 40))}; there are ${names.join(', ')}`,
    );
  const expiresMs = expiryIn(fields);
  if (type === 'string') return [{ key, value: bytesIn(fields, 'value'), expiresMs }];
  const more = fields.more ?? false;
  if (typeof more !== 'boolean') throw new BadObject('"more" should be true or false');
  const parts = sections
    .filter((section) => section in fields)
    .flatMap((section) => split(rowsIn(fields[section], type, section)).map((rows) => ({ section, rows })));
  if (parts.length === 0) throw new BadObject('"value" should have at least one element');
  return parts.map((part, i) => {
    return { key, type, expiresMs, ...part, isFirst: !openPart && i === 0, isLast: !more && i === parts.length - 1 };
  });
}

const idPattern = /^\d{1,20}-\d{1,20}$/;
const countPattern = /^-?\d{1,19}$/;
const scorePattern = /^[+-]?(inf|(\d+(\.\d*)?|\.\d+)(e[+-]?\d+)?)$/i;
const anyBytes = /^/;

function dateIn(text: string): number {
  const ms = parseIsoDate(text);
  if (Number.isNaN(ms)) throw new BadObject(`there is no date ${text}; correct its day or time`);
  return ms;
}

/** A row's description for errors, a pattern per value, and a length check (default: one value per pattern). */
type RowFormat = readonly [shown: string, patterns: readonly RegExp[], fits?: (length: number) => boolean];

const rowFormats: Readonly<Record<Part['type'] | Exclude<Section, 'value'>, RowFormat>> = {
  list: ['strings', [anyBytes]],
  set: ['strings', [anyBytes]],
  hash: [
    '[field, value] or [field, value, date with a zone]',
    [anyBytes, anyBytes, isoDate],
    (length) => length === 2 || length === 3,
  ],
  zset: ['[member, score]', [anyBytes, scorePattern]],
  stream: ['[id, field, value, …]', [idPattern], (length) => length >= 3 && length % 2 === 1],
  ids: [
    '[last id, entries added, last deleted id]',
    [idPattern, countPattern, idPattern],
    (length) => length === 1 || length === 3,
  ],
  groups: [
    '[group, last id, entries read]',
    [anyBytes, idPattern, countPattern],
    (length) => length === 2 || length === 3,
  ],
  consumers: ['[group, consumer]', [anyBytes, anyBytes]],
  pending: ['[group, consumer, id, idle ms, deliveries]', [anyBytes, anyBytes, idPattern, countPattern, countPattern]],
};

function rowsIn(list: unknown, type: Part['type'], section: Section): Row[] {
  const [formatText, patterns, isValidLength = (length) => length === patterns.length] =
    rowFormats[section === 'value' ? type : section];
  const badRow = () => new BadObject(`"${section}" of a ${type} should be a list of ${formatText}`);
  const argOf = (arg: unknown, i: number): string => {
    const pattern = patterns[i] ?? anyBytes;
    if (typeof arg === 'object' && arg !== null && 'base64' in arg && pattern === anyBytes)
      return fromBase64(arg.base64, 'base64');
    const argText = typeof arg === 'number' && pattern !== anyBytes ? String(arg) : arg;
    if (typeof argText !== 'string' || !pattern.test(argText)) throw badRow();
    return pattern === isoDate ? `${dateIn(argText)}` : fromText(argText, section, 'base64');
  };
  if (!Array.isArray(list)) throw badRow();
  return list.map((element: unknown) => {
    const row = type === 'list' || type === 'set' ? [element] : element;
    if (!Array.isArray(row) || !isValidLength(row.length)) throw badRow();
    return row.map(argOf);
  });
}

function bytesIn(fields: JsonFields, name: 'key' | 'value'): string {
  const base64Field = name === 'key' ? 'keyBase64' : 'valueBase64';
  const text = fields[name] ?? undefined;
  const encoded = fields[base64Field] ?? undefined;
  if ((text === undefined) === (encoded === undefined))
    throw new BadObject(`it should have either "${name}" or "${base64Field}"`);
  if (encoded !== undefined) return fromBase64(encoded, base64Field);
  if (name === 'value' && typeof text === 'object') return fromText(toJson(text), name, base64Field);
  if (typeof text !== 'string') throw new BadObject(`"${name}" should be a string; put it in double quotes`);
  return fromText(text, name, base64Field);
}

/** Writes an object or array as `db.json` does. */
function toJson(value: object): string {
  try {
    return JSON.stringify(value);
  } catch (error) {
    if (error instanceof RangeError) throw new BadObject('"value" is nested too deeply; give the JSON as a string');
    throw error;
  }
}

/** Converts text to its UTF-8 bytes, as Latin-1. `base64Field` is the base64 field that the error message suggests. */
function fromText(text: string, name: string, base64Field: string): string {
  if (Buffer.byteLength(text) === text.length) return text;
  if (!text.isWellFormed())
    throw new BadObject(`"${name}" has half a surrogate pair; use "${base64Field}" for binary data`);
  return Buffer.from(text).toString('latin1');
}

function fromBase64(text: unknown, name: string): string {
  try {
    if (typeof text === 'string') return atob(text);
  } catch {
    // The error below names the field.
  }
  throw new BadObject(`"${name}" is not base64`);
}

function expiryIn(fields: JsonFields): number | undefined {
  const expires = fields.expires ?? undefined;
  const ttlMs = fields.ttlMs ?? undefined;
  if (ttlMs !== undefined) {
    if (expires !== undefined) throw new BadObject('it should have "expires" or "ttlMs", not both');
    if (typeof ttlMs === 'number' && Number.isSafeInteger(ttlMs) && ttlMs > 0) return Date.now() + ttlMs;
    throw new BadObject('"ttlMs" should be a whole number of milliseconds, from 1 on');
  }
  if (expires === undefined) return undefined;
  if (typeof expires === 'string' && isoDate.test(expires)) return dateIn(expires);
  throw new BadObject('"expires" should be a date with a zone, such as "2030-01-31T12:00:00Z"');
}

const plainOutput = `this is no JSON; etcdctl's plain output does not show where a value ends, so make the file with: ${etcdCommand}`;

/** Reads etcdctl output. Warns if all values are empty, which is also what --keys-only produces. */
export async function* etcdKeys(path: string, warn?: (text: string) => void): Source {
  let [isEmpty, hasKeys, hasValues] = [true, false, false];
  for await (const outputs of readObjects(path, maxEtcdBytes, etcdItems, undefined, plainOutput))
    for (const items of outputs) {
      isEmpty = false;
      hasKeys ||= items.some((item) => 'value' in item);
      hasValues ||= items.some((item) => 'value' in item && item.value !== '');
      yield items;
    }
  if (hasKeys && !hasValues)
    warn?.(
      `all values in ${nameOf(path)} are empty; if etcdctl ran with --keys-only, export and import again without it`,
    );
  // An empty file is an error, because etcdctl writes a header even if there are no keys.
  if (isEmpty) throw new CliError(`${nameOf(path)} is empty; make it with: ${etcdCommand}`);
}

/** Converts one etcdctl response to items. etcdctl omits `kvs`, `value` and `lease` if they are empty or zero. */
function etcdItems({ header, kvs = [], more }: JsonFields): (Item | Skip)[] {
  const isObject = (value: unknown): value is JsonFields => typeof value === 'object' && value !== null;
  if (!isObject(header) || !Array.isArray(kvs) || !kvs.every(isObject))
    throw new BadObject(`this is not the output of: ${etcdCommand}`);
  if (more === true) throw new BadObject('etcd has more keys than this output; run etcdctl without --limit');
  return kvs.map(({ key: encoded, value = '', lease = 0 }, i) => {
    const key = fromBase64(encoded, `kvs[${i}].key`);
    if (Number(lease) !== 0) return { key, skipped: reasons.lease };
    return { key, value: fromBase64(value, `kvs[${i}].value`), expiresMs: undefined };
  });
}

/**
 * What `distributed export` writes: JSON Lines (docs/reference/json-lines.md) or RDB
 * (src/execution/commands/rdb/format.ts).
 */

import { isUtf8 } from 'node:buffer';
import { typeNames } from '../../core/store/collections.js';
import { defaultLimits } from '../../core/store/store.js';
import { callCommand } from '../../execution/commands/commands.js';
import { hasDeadlines } from '../../execution/commands/fields/deadlines.js';
import { openHash } from '../../execution/commands/fields/hash.js';
import type { Keyspace } from '../../execution/commands/keyspace.js';
import { Crc64, type Dialect, Encoding, Opcode, writtenVersions } from '../../execution/commands/rdb/format.js';
import { libraryRecords } from '../../execution/commands/rdb/libraries.js';
import { encodeValue, littleEndian, rdbString } from '../../execution/commands/rdb/writer.js';
import { encode } from '../../execution/commands/replies/reply.js';
import type { Library } from '../../execution/commands/scripts/library-records.js';
import { fromLatin1 } from '../../shared/base/latin1.js';
import { dateText } from '../../shared/env/date-text.js';
import { Failure, respValue } from '../../shared/protocol/resp-client.js';
import { CliError, printable } from '../terminal/report.js';
import { type Ask, type FieldTtls, partsOf } from './collections.js';
import { isExpiring, type Part, type Row, scopeFields } from './source.js';

export interface ExportedKey {
  readonly database: number;
  readonly key: Buffer;
  readonly expiresMs: number | undefined;
  /** Restores the dates of hash fields, if an unfinished import has shifted them (position.ts). */
  readonly unshift: ((dateMs: number) => number) | undefined;
}

/** Formats keys as text. Every piece then passes through `output`, in order. */
export interface ExportFormat {
  readonly start: string;
  string(keyInfo: ExportedKey, value: Buffer): string;
  /** Formats a collection. `open` returns a keyspace with the key's database selected. */
  collection(keyInfo: ExportedKey, open: () => Keyspace): AsyncIterable<string> | Iterable<string>;
  libraries?(libraries: readonly Library[]): string;
  output(text: string, isLast: boolean): Buffer | string;
}

export interface ExportFilter {
  readonly prefix: Buffer;
  /** Undefined selects all databases. */
  readonly database?: number | undefined;
}

const auxiliaryField = (name: string, value: string): string =>
  value === '' ? '' : String.fromCharCode(Opcode.auxiliary) + rdbString(name) + rdbString(value);

export class RdbFormat implements ExportFormat {
  readonly start: string;
  readonly #dialect: Dialect;
  readonly libraries = libraryRecords;
  readonly #crc = new Crc64();
  #database: number | undefined;

  constructor(dialect: Dialect, { prefix, database }: ExportFilter) {
    this.#dialect = dialect;
    this.start =
      `${dialect === 'valkey-9' ? 'VALKEY0' : 'REDIS00'}${writtenVersions[dialect]}` +
      auxiliaryField(scopeFields.prefix, prefix.toString('latin1')) +
      auxiliaryField(scopeFields.database, `${database ?? ''}`);
  }

  string(keyInfo: ExportedKey, value: Buffer): string {
    return this.#record(keyInfo, Encoding.string) + rdbString(value.toString('latin1'));
  }

  *collection(keyInfo: ExportedKey, open: () => Keyspace): Generator<string> {
    const [keyspace, key] = [open(), keyInfo.key.toString('latin1')];
    const [encoding, pieces] = encodeValue(keyspace, key, keyspace.get(key)!, this.#dialect, keyInfo.unshift);
    yield this.#record(keyInfo, encoding);
    yield* pieces;
  }

  output(text: string, isLast: boolean): Buffer {
    const bytes = fromLatin1(isLast ? text + String.fromCharCode(Opcode.end) : text);
    this.#crc.add(bytes);
    return isLast ? Buffer.concat([bytes, this.#crc.bytes]) : bytes;
  }

  /** Encodes a record's header. Selects the database whenever it changes, so the keys need not be sorted. */
  #record({ database, key, expiresMs }: ExportedKey, encoding: number): string {
    let text = database === this.#database ? '' : String.fromCharCode(Opcode.select, database);
    this.#database = database;
    if (expiresMs !== undefined) text += String.fromCharCode(Opcode.expiresMs) + littleEndian(expiresMs);
    return text + String.fromCharCode(encoding) + rdbString(key.toString('latin1'));
  }
}

export const jsonFormat: ExportFormat = {
  start: '',
  string: (keyInfo, value) => `{${keyFields(keyInfo)},${field('value', value)}${expiresField(keyInfo.expiresMs)}}\n`,
  async *collection(keyInfo, open) {
    const key = keyInfo.key.toString('latin1');
    const type = typeNames[open().get(key)!.type] as Part['type'];
    const ask: Ask = async (args) => respValue(encode(callCommand(open(), args, true), false))!.value;
    const exportError = (why: string) => new CliError(`cannot export ${arg(key)}: ${why}`);
    const fieldTtls: FieldTtls = async (_, fields) => {
      if (!hasDeadlines(openHash(open(), key))) return undefined;
      const dates = (await ask(['HPEXPIRETIME', key, 'FIELDS', `${fields.length}`, ...fields])) as number[];
      return keyInfo.unshift ? dates.map(keyInfo.unshift) : dates;
    };
    try {
      for await (const part of partsOf(ask, { key, type, expiresMs: keyInfo.expiresMs }, fieldTtls)) {
        if ('skipped' in part) throw exportError('it has no elements');
        yield lineOf(keyFields(keyInfo), part);
      }
    } catch (error) {
      throw error instanceof Failure ? exportError(printable(error.text)) : error;
    }
  },
  output: (text) => text,
};

const keyFields = ({ database, key }: ExportedKey): string =>
  (database === 0 ? '' : `"db":${database},`) + field('key', key);

/**
 * Whether to export bytes as text rather than base64. A large value with control characters, such as a bitmap, uses
 * base64, because escapes would make it six times as long.
 */
const isText = (bytes: Buffer): boolean =>
  isUtf8(bytes) && (bytes.length <= defaultLimits.maxValue || !/[\0-\x08\x0e-\x1f\x7f]/.test(bytes.toString('latin1')));

function lineOf(start: string, { type, section, rows, isLast, expiresMs }: Part): string {
  const hasSingleValueRows = type === 'list' || type === 'set';
  const withExpiryText = (row: Row) =>
    type === 'hash' && isExpiring(row) ? row.with(2, dateText(Number(row[2]))) : row;
  const list = rows.map((row) => (hasSingleValueRows ? arg(row[0]!) : `[${withExpiryText(row).map(arg)}]`));
  return `{${start},"type":"${type}","${section}":[${list}]${expiresField(expiresMs)}${isLast ? '' : ',"more":true'}}\n`;
}

function arg(text: string): string {
  const bytes = fromLatin1(text);
  return isText(bytes) ? printable(JSON.stringify(bytes.toString())) : `{"base64":"${bytes.toString('base64')}"}`;
}

const expiresField = (dateMs: number | undefined): string =>
  dateMs === undefined ? '' : `,"expires":"${dateText(dateMs)}"`;

const field = (name: string, bytes: Buffer): string =>
  isText(bytes)
    ? `"${name}":${printable(JSON.stringify(bytes.toString()))}`
    : `"${name}Base64":"${bytes.toString('base64')}"`;

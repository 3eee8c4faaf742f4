/** An RDB file as a source of `distributed import`. src/execution/commands/rdb/format.ts has the layout. */
import { maxLimits } from '../../execution/commands/limits.js';
import {
  BadRdb,
  corruptionError,
  Encoding,
  isKnownVersion,
  MAX_REDIS_VERSION,
  Opcode,
  VALKEY_VERSION,
} from '../../execution/commands/rdb/format.js';
import { Input, type Parser } from '../../execution/commands/rdb/input.js';
import type { Element } from '../../execution/commands/rdb/streams.js';
import { type CollectionFormat, collectionFormat } from '../../execution/commands/rdb/values.js';
import { isDatabase } from '../../shared/protocol/databases.js';
import { CliError } from '../terminal/report.js';
import { bytesIn, partBytes, partRows } from './collections.js';
import { displayKey } from './import-stats.js';
import {
  type Findings,
  type Item,
  type Part,
  type Row,
  reasons,
  type Section,
  type Skip,
  type Source,
  scopeFields,
} from './source.js';
import { BadGzip } from './streams.js';

type SourceItem = Item | Part | Skip;

export interface RdbOptions extends Partial<Findings> {
  /** Rejects a second database, because its keys could overwrite those of the first. */
  readonly hasOneTarget?: boolean;
  /** Yields hash fields whose dates have passed, because the source may have renewed them since. */
  readonly keepsExpired?: boolean;
  /** Called for each auxiliary field. */
  readonly onAuxiliary?: (name: string, value: string) => void;
}

const { valueBytes } = maxLimits;
/** Limits on the items yielded at a time, which match about one import batch. */
const [pieceRows, pieceBytes] = [4_096, 1024 ** 2];
export const useAofServerAdvice = 'start Redis on its append-only files, and import redis://HOST:PORT';
const reasonOfShard = 'the file is from one node of a Redis Cluster';
const useServerAdvice = 'load it into its server, and import redis://HOST:PORT';

export async function* rdbKeys(name: string, bytes: AsyncIterator<Buffer>, options: RdbOptions = {}): Source {
  const input = new Input(valueBytes);
  const file = new RdbFile(input, options);
  let piece: SourceItem[] = [];
  let [rows, size] = [0, 0];
  try {
    for (const item of file.read()) {
      if (item) {
        piece.push(item);
        rows += 'rows' in item ? item.rows.length : 1;
        size += sizeOf(item);
        if (rows < pieceRows && size < pieceBytes) continue;
        yield piece;
        [piece, rows, size] = [[], 0, 0];
      } else {
        const next = await bytes.next();
        if (next.done) input.end();
        else input.push(next.value);
      }
    }
  } catch (error) {
    if (!(error instanceof BadRdb || error instanceof BadGzip)) throw error;
    yield piece;
    const location = `offset ${input.offset}${file.key === undefined ? '' : `, key ${displayKey(file.key)}`}`;
    throw new CliError(`${name}, ${location}: ${error instanceof BadGzip ? error.reason : error.message}`);
  }
  yield piece;
}

function sizeOf(item: SourceItem): number {
  if ('rows' in item) return item.rows.reduce((sum, row) => sum + bytesIn(row), item.key.length);
  return item.key.length + ('value' in item ? item.value.length : 0);
}

/** Record types that cannot be skipped because their length is unknown, so nothing after them can be read. */
const unskippableRecords: Readonly<Record<number, string>> = {
  6: "a module's value from a release candidate of Redis 4.0",
  22: 'a hash from a release candidate of Redis 7.4',
  23: 'a hash from a release candidate of Redis 7.4',
  ...Object.fromEntries([29, 30, 31, 32, 242].map((code) => [code, 'hash templates of Redis 8.10'])),
  243: "a module's metadata of a key, or a slot that is being migrated",
  246: 'functions from a release candidate of Redis 7.0',
};

class RdbFile {
  /** The key whose value is being read, for error messages. */
  key: string | undefined;
  readonly #input: Input;
  readonly #options: RdbOptions;
  #version = 0;
  #database = 0;
  #firstDatabase: number | undefined;
  #expiresMs: number | undefined;

  constructor(input: Input, options: RdbOptions) {
    this.#input = input;
    this.#options = options;
  }

  *read(): Parser<void, SourceItem> {
    const input = this.#input;
    yield* this.#header();
    for (let code = yield* input.byte(); code !== Opcode.end; code = yield* input.byte())
      yield* code >= Opcode.ramIdleTime ? this.#operation(code) : this.#record(code);
    const expectedChecksum = input.checksum();
    const checksum = this.#version < 5 ? expectedChecksum : yield* input.bytes(8);
    if (checksum.some(Boolean) && !checksum.equals(expectedChecksum)) throw corruptionError('its checksum is wrong');
    yield* this.#trailer();
  }

  /** Skips what may follow the dump: the EOF mark left by `redis-cli --rdb -`, and zero padding from block storage. */
  *#trailer(): Parser<void> {
    const input = this.#input;
    if (/^[0-9a-f]{40}/.test(yield* input.peek(40))) yield* input.bytes(40);
    for (let rest = yield* input.peek(pieceBytes); rest !== ''; rest = yield* input.peek(pieceBytes)) {
      if (/[^\0]/.test(rest))
        throw new BadRdb(`more follows the end of the dump; if this is an append-only file, ${useServerAdvice}`);
      yield* input.bytes(rest.length);
    }
  }

  *#header(): Parser<void> {
    const digits = /^(?:REDIS|VALKEY)(\d+)$/.exec((yield* this.#input.bytes(9)).toString('latin1'))?.[1];
    if (digits === undefined) throw corruptionError('it has no version');
    this.#version = Number(digits);
    if (isKnownVersion(this.#version)) return;
    const supportedVersions = `this program reads up to ${MAX_REDIS_VERSION}, and Valkey's ${VALKEY_VERSION}`;
    throw new BadRdb(`RDB version ${this.#version} is too new: ${supportedVersions}; ${useServerAdvice}`);
  }

  *#operation(code: number): Parser<void> {
    const input = this.#input;
    if (code === Opcode.slotSizes || code === Opcode.slotNumber) this.#options.refusePartial?.(reasonOfShard);
    if (code === Opcode.expiresMs) this.#expiresMs = yield* input.time();
    else if (code === Opcode.expiresSeconds) this.#expiresMs = (yield* input.bytes(4)).readInt32LE() * 1_000;
    else if (code === Opcode.select) this.#database = yield* input.length();
    else if (code === Opcode.idleTime) yield* input.length();
    else if (code === Opcode.ramIdleTime || code === Opcode.slotNumber) yield* input.length();
    else if (code === Opcode.frequency) yield* input.byte();
    else if (code === Opcode.tableSizes) yield* input.skipLengths(2);
    else if (code === Opcode.slotSizes) yield* input.skipLengths(3);
    else if (code === Opcode.moduleData) yield* skipModule(input);
    else if (code === Opcode.auxiliary) this.#auxiliary(yield* input.string(), yield* input.string());
    else if (code === Opcode.functions) {
      const source = yield* input.string();
      this.#options.libraries?.add(source);
    } else throw unknownRecord(code);
  }

  #auxiliary(name: string, value: string): void {
    this.#options.onAuxiliary?.(name, value);
    const { origin } = this.#options;
    if (origin && name === scopeFields.prefix) origin.prefix = value;
    if (origin && name === scopeFields.database) origin.database = Number(value);
    if (name === 'slot-info') this.#options.refusePartial?.(reasonOfShard);
    if (name !== 'aof-base' || value === '0') return;
    this.#options.refusePartial?.('the file is only the base of an appendonlydir');
    const details = `it lacks the writes in the .incr.aof files; ${useAofServerAdvice}`;
    this.#options.reportProblem?.('the file is only the base of an appendonlydir', details);
  }

  *#record(encoding: number): Parser<void, SourceItem> {
    const input = this.#input;
    const format = collectionFormat(encoding, this.#version);
    const skip = encoding === Encoding.module ? skipModule : encoding === Encoding.array ? skipArray : undefined;
    if (encoding !== Encoding.string && !format && !skip) throw unknownRecord(encoding);
    input.hasSkipped = false;
    const [database, key, expiresMs] = [this.#checkedDatabase(), yield* input.string(), this.#expiresMs];
    this.key = key;
    if (format) yield* partsIn(input, format, { database, key, expiresMs }, this.#options);
    else if (skip) yield { database, key, skipped: reasons.type(yield* skip(input)) };
    else {
      const value = yield* input.string();
      if (input.hasSkipped) yield { database, key, skipped: reasons.longValue(valueBytes) };
      else yield { database, key, value, expiresMs };
    }
    this.key = this.#expiresMs = undefined;
  }

  #checkedDatabase(): number {
    const database = this.#database;
    this.#firstDatabase ??= database;
    if (this.#options.hasOneTarget && database !== this.#firstDatabase)
      throw new BadRdb(
        `it has keys in databases ${this.#firstDatabase} and ${database}; import without a target database`,
      );
    if (!this.#options.hasOneTarget && !isDatabase(database))
      throw new BadRdb(
        `it has keys in database ${database}, and a cluster has 0 to 15; ${useServerAdvice}/N with --db`,
      );
    return database;
  }
}

const unknownRecord = (code: number): BadRdb =>
  code in unskippableRecords
    ? new BadRdb(`it has ${unskippableRecords[code]}, which cannot be skipped; ${useServerAdvice}`)
    : corruptionError(`a record has the unknown type ${code}`);

function* partsIn(
  input: Input,
  [type, read]: CollectionFormat,
  keyInfo: Required<Omit<Item, 'value'>>,
  { keepsExpired }: RdbOptions,
): Parser<void, SourceItem> {
  const { database, key, expiresMs } = keyInfo;
  const nowMs = Date.now();
  let section: Section = 'value';
  let rows: Row[] = [];
  let [bytes, isFirst, hasExpired] = [0, true, false];
  const part = (isLast: boolean): Part => ({ database, key, expiresMs, type, section, rows, isFirst, isLast });
  for (const element of read(input)) {
    if (!element) yield;
    else if (!keepsExpired && (element.expiresMs ?? Infinity) <= nowMs) hasExpired = true;
    else if (!input.hasSkipped) {
      if (rows.length > 0 && (section !== element.section || rows.length === partRows || bytes >= partBytes)) {
        yield part(false);
        [rows, bytes, isFirst] = [[], 0, false];
      }
      section = element.section;
      rows.push(rowOf(element, nowMs));
      bytes += bytesIn(element.row);
    }
  }
  if (input.hasSkipped) yield { database, key, skipped: reasons.longElement(valueBytes) };
  else yield rows.length > 0 ? part(true) : { database, key, skipped: hasExpired ? reasons.expired : reasons.empty };
}

function rowOf({ section, row, expiresMs }: Element, nowMs: number): Row {
  if (expiresMs !== undefined) return [...row, `${expiresMs}`];
  if (section === 'consumers') return row.slice(0, 2);
  return section === 'pending' ? row.with(3, String(Math.max(nowMs - Number(row[3]), 0))) : row;
}

// Types that Distributed lacks. Each function returns the name of the type.

/** Skips a module value: an id whose first 54 bits are the type name in base64url, then tagged numbers and strings. */
function* skipModule(input: Input): Parser<string> {
  const id = Buffer.alloc(8);
  id.writeBigUInt64BE(yield* input.u64());
  for (let tag = yield* input.length(); tag !== 0; tag = yield* input.length()) {
    if (tag <= 2) yield* input.length();
    else if (tag <= 4) yield* input.bytes(tag === 3 ? 4 : 8);
    else if (tag === 5) yield* input.blob();
    else throw corruptionError("a module's value has an unknown form");
  }
  return id.toString('base64url').slice(0, 9);
}

/**
 * Skips an array value: a count, an optional insert index, then per element an index, a tag, and 8 bytes or a string.
 */
function* skipArray(input: Input): Parser<string> {
  const count = yield* input.length();
  if ((yield* input.length()) !== 0) yield* input.length();
  for (let i = 0; i < count; i++) {
    yield* input.length();
    const tag = yield* input.length();
    yield* tag === 1 || tag === 2 ? input.bytes(8) : input.blob();
  }
  return 'array';
}

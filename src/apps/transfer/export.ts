/**
 * Runs `distributed export`. It reads the same stream as a backup, so it shows one moment, and a slow reader costs the
 * node nothing.
 *
 * Most strings are written as they arrive. The head and the pages of a collection or a large string come in any
 * order, so they are kept in a spool until the stream has ended, and are then read by the code of a node.
 *
 * A node announces enabled databases before the stream. Without that announcement, databases may still have been
 * enabled just afterwards, so the few keys with a database prefix are spooled too, until the settings record arrives.
 *
 * Strings with a TTL are spooled too, because two records that can come anywhere in the stream decide about them:
 * - The position of an unfinished `import --follow`, which has shifted all dates (position.ts). The export has the real
 *   dates, and lacks the position key.
 * - The owner key of a lease. Locks and leases belong to running processes, so the export has neither: a copy would
 *   give a lock a second holder, or announce a service that has ended. The keys of etcd's leases have no TTL, so all
 *   strings of database 0 are spooled if the backup may have such a lease.
 */

import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Backup, BackupHeader } from '../../core/replica/backup/file.js';
import { isLiveKey, recordsIn, type StoredRecord } from '../../core/replica/backup/records.js';
import { settingsIn } from '../../core/replica/settings.js';
import { Kind, ValueType } from '../../core/store/collections.js';
import { isNodeInterpreted, SETTINGS_KEY } from '../../core/store/config.js';
import { historyMark, KEY_HEAD_BYTES, marksLease } from '../../core/store/history.js';
import { SnapshotEntry } from '../../core/store/snapshot.js';
import { stringAt } from '../../execution/commands/collections/large-strings.js';
import { expiredCount, pendingCount } from '../../execution/commands/fields/deadlines.js';
import { openHash } from '../../execution/commands/fields/hash.js';
import { Keyspace, type Source } from '../../execution/commands/keyspace.js';
import { maxLimits } from '../../execution/commands/limits.js';
import { Cursors } from '../../execution/commands/listing/cursors.js';
import type { Dialect } from '../../execution/commands/rdb/format.js';
import { limitReply } from '../../execution/commands/replies/limit.js';
import { libraryStateIn } from '../../execution/commands/scripts/library-records.js';
import { pad4 } from '../../shared/base/format.js';
import { HISTORY_VERSION } from '../../shared/protocol/data-versions.js';
import { DATABASE_COUNT, DATABASE_PREFIX_BYTES, databaseOf, hasDatabaseMark } from '../../shared/protocol/databases.js';
import { isLockKey, lockSuffixLength, ownerKey } from '../../shared/protocol/lock-keys.js';
import { CliError, printNotice } from '../terminal/report.js';
import { type ExportedKey, type ExportFilter, type ExportFormat, jsonFormat, RdbFormat } from './export-formats.js';
import { parsePosition } from './follow/position-record.js';
import { POSITION_KEY, unshifter } from './position.js';
import { Spool } from './spool.js';
import { interruptible, pluralize, print, withProgress } from './streams.js';

/** The last date that JavaScript can write. */
const maxDateMs = 8.64e15;
const printBatchBytes = 64 * 1024;
const positionKey = Buffer.from(POSITION_KEY);
const isOfCounters = (key: Buffer): boolean =>
  key[KEY_HEAD_BYTES - 1] === 's'.charCodeAt(0) && key.toString('latin1', 0, historyMark.length) === historyMark;

/** The download from a node, or a stored backup. */
export interface ExportSource extends Backup {
  /** True if databases are known to be enabled. Otherwise only the settings record shows it. */
  readonly promisesDatabases?: boolean;
}

interface ExportOptions {
  readonly database?: number | undefined;
  readonly rdb?: Dialect | undefined;
  /** Fails if the format cannot hold the TTLs of hash fields. */
  readonly strict: boolean;
}

export async function exportKeys(
  open: () => Promise<ExportSource>,
  prefix: string,
  { database, rdb, strict }: ExportOptions,
): Promise<void> {
  if (rdb && process.stdout.isTTY) throw new CliError('an RDB file is binary; add > dump.rdb to the command', 2);
  const backup = await open();
  const filter = { prefix: Buffer.from(prefix), database };
  const format = rdb ? new RdbFormat(rdb, filter) : jsonFormat;
  const exporter = new Exporter(backup, format, filter);
  const notices: string[] = [];
  const work = async (): Promise<void> => {
    let text = format.start;
    for await (const piece of exporter.texts()) {
      text += piece;
      if (text.length < printBatchBytes) continue;
      await print(format.output(text, false));
      text = '';
      // Yield to the event loop so that signals are handled: writes to a file are synchronous.
      await nextTurn();
    }
    // Before the end marker, so that no server loads the output.
    if (rdb === 'redis-7.0' && exporter.expiringFields > 0) {
      const ttls = `the TTL of ${pluralize(exporter.expiringFields, 'hash field')}`;
      const remedy = 'to keep TTLs, pass --rdb-format redis-7.4 or valkey-9';
      if (strict) throw new CliError(`Redis 7.0 cannot load ${ttls}; ${remedy}, or --no-strict to drop them`);
      notices.push(`dropped ${ttls}; ${remedy}`);
    }
    const rest = format.output(text, true);
    if (rest.length > 0) await print(rest);
  };
  await interruptible(
    () => (process.stdout.isTTY ? work() : withProgress(() => `exporting: ${pluralize(exporter.keys, 'key')}`, work)),
    () => 'interrupted; the output is incomplete',
  );
  const advice = exporter.keys === 0 && prefix.endsWith('*') ? '; a prefix is not a pattern, so leave out the *' : '';
  printNotice(`exported ${pluralize(exporter.keys, 'key')} at revision ${backup.header.state.revision}${advice}`);
  for (const notice of notices) printNotice(notice);
  if (exporter.unshift) printNotice('an import is unfinished in this data, so it may be incomplete');
}

export class Exporter {
  keys = 0;
  expiringFields = 0;
  /** Set once the position of an unfinished import has arrived. */
  unshift: ExportedKey['unshift'];
  readonly #backup: ExportSource;
  readonly #format: ExportFormat;
  readonly #filter: ExportFilter;
  readonly #spooledRecords = new SpooledRecords();
  /** The spool's positions of the strings that are decided at the end, as chunks of whole records. */
  readonly #spooledStrings: number[] = [];
  /** The keys of locks and leases, by `versionOf`. */
  readonly #lockKeys = new Set<string>();
  readonly #nodeRecords = new Map<string, Buffer>();
  /** Undefined until it is known whether databases are enabled. */
  #hasDatabases: boolean | undefined;

  constructor(backup: ExportSource, format: ExportFormat, filter: ExportFilter) {
    this.#backup = backup;
    this.#format = format;
    this.#filter = filter;
    this.#hasDatabases = backup.promisesDatabases || undefined;
  }

  /** Yields the output for each chunk's strings, and then for the spooled keys. */
  async *texts(): AsyncGenerator<string> {
    for await (const bytes of this.#backup.chunks)
      yield this.#stringsIn(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
    for (const position of this.#spooledStrings)
      yield this.#spooledStringsIn(this.#spooledRecords.spool.bytes(position));
    yield* this.#spooledTexts();
    if (this.#format.libraries && this.#filter.prefix.length === 0)
      yield this.#format.libraries(libraryStateIn((key) => this.#nodeRecords.get(key)).libraries);
  }

  #stringsIn(chunk: Buffer): string {
    const { heads, pages, spool } = this.#spooledRecords;
    const { dataVersion, lacksEtcdLeases } = this.#backup.header;
    const mayHaveLeases = dataVersion >= HISTORY_VERSION && !lacksEtcdLeases;
    const undecided: Buffer[] = [];
    let text = '';
    for (const record of recordsIn(chunk)) {
      const { at, keyLength, valueLength, deadline, kind } = record;
      const { key, value } = contentOf(chunk, record);
      if (kind === Kind.page) pages.set(key.toString('latin1'), spool.add(value, keyLength));
      if (kind === Kind.system && isNodeInterpreted(key.toString('latin1')))
        this.#nodeRecords.set(key.toString('latin1'), Buffer.from(value));
      if (kind === Kind.system && key.toString('latin1') === SETTINGS_KEY)
        this.#hasDatabases = settingsIn({ system: () => value }).databases === 'on';
      if (!isLiveKey(record, this.#backup.header.state)) continue;
      const type = (kind / 2) as ValueType;
      const position = type === ValueType.string && key.equals(positionKey) && parsePosition(value.toString());
      if (position) {
        const { dates, cutDates = [] } = position.notes ?? {};
        this.unshift = unshifter([dates, cutDates], this.#backup.header.dateMs);
        continue;
      }
      if (key.at(-lockSuffixLength) === 0 && isLockKey(key.toString('latin1'))) {
        this.#lockKeys.add(versionOf(key.toString('latin1'), record));
        continue;
      }
      if (mayHaveLeases && isOfCounters(key) && marksLease(value.toString('latin1')))
        this.#lockKeys.add(versionOf(key.toString('latin1', KEY_HEAD_BYTES), record));
      const keyInfo = this.#matchFilter(key, deadline);
      const isAmbiguous = this.#hasDatabases === undefined && hasDatabaseMark(startOf(key));
      if (!keyInfo && !isAmbiguous) continue;
      if (type !== ValueType.string)
        heads.set(key.toString('latin1'), { type, deadline, position: spool.add(value, keyLength) });
      else if (isAmbiguous || deadline !== 0 || (mayHaveLeases && keyInfo!.database === 0))
        undecided.push(chunk.subarray(at - SnapshotEntry.data, at + pad4(keyLength + valueLength)));
      else text += this.#string(keyInfo!, value);
    }
    if (undecided.length > 0) this.#spooledStrings.push(spool.append(Buffer.concat(undecided)));
    return text;
  }

  #spooledStringsIn(chunk: Buffer): string {
    let text = '';
    for (const record of recordsIn(chunk)) {
      const { key, value } = contentOf(chunk, record);
      const keyInfo = this.#matchFilter(key, record.deadline);
      if (keyInfo && !this.#isLeased(key, keyInfo.key, record)) text += this.#string(keyInfo, value);
    }
    return text;
  }

  /** A key is leased while its owner key, or the mark in its history, has the same revision and deadline. */
  #isLeased(storedKey: Buffer, key: Buffer, record: StoredRecord): boolean {
    if (this.#lockKeys.size === 0) return false;
    if (this.#lockKeys.has(versionOf(storedKey.toString('latin1'), record))) return true;
    const databasePrefix = storedKey.toString('latin1', 0, storedKey.length - key.length);
    return this.#lockKeys.has(versionOf(databasePrefix + ownerKey(key.toString('latin1')), record));
  }

  #string(keyInfo: ExportedKey, value: Buffer): string {
    this.keys++;
    return this.#format.string(keyInfo, value);
  }

  #matchFilter(storedKey: Buffer, deadline: number): ExportedKey | undefined {
    const start = this.#hasDatabases ? startOf(storedKey) : '';
    const [database, key] = [databaseOf(start), hasDatabaseMark(start) ? storedKey.subarray(start.length) : storedKey];
    const { prefix } = this.#filter;
    // History is stored beyond the last database.
    if (database >= DATABASE_COUNT) return undefined;
    if (key.length < prefix.length || database !== (this.#filter.database ?? database)) return undefined;
    if (prefix.length > 0 && prefix.compare(key, 0, prefix.length) !== 0) return undefined;
    const { unshift } = this;
    const dateMs = dateOf(deadline, this.#backup.header);
    return { database, key, expiresMs: unshift && dateMs !== undefined ? unshift(dateMs) : dateMs, unshift };
  }

  async *#spooledTexts(): AsyncGenerator<string> {
    const { header } = this.#backup;
    const times = { logTime: header.state.logTimeMs, wallTime: header.dateMs };
    const limits = { ...maxLimits, databases: this.#hasDatabases ? 'on' : 'off' } as const;
    const context = { ...times, random: { float: Math.random }, cursors: new Cursors(), limits };
    // Allow long replies, because a single element may exceed the limit for short replies.
    limitReply(maxLimits, true);
    for (const [storedKey, { type, deadline }] of this.#spooledRecords.heads) {
      const keyInfo = this.#matchFilter(Buffer.from(storedKey, 'latin1'), deadline);
      if (!keyInfo) continue;
      const open = (): Keyspace => {
        const keyspace = new Keyspace(this.#spooledRecords, context);
        keyspace.select(keyInfo.database);
        return keyspace;
      };
      if (type === ValueType.hash) {
        const hash = openHash(open(), keyInfo.key.toString('latin1'));
        if (expiredCount(hash, times.logTime) === hash.main.size) continue;
        this.expiringFields += pendingCount(hash, times.logTime);
      }
      if (type !== ValueType.largeString) yield* this.#format.collection(keyInfo, open);
      else yield this.#format.string(keyInfo, Buffer.from(stringAt(open(), keyInfo.key.toString('latin1'))!, 'latin1'));
      this.keys++;
    }
  }
}

const contentOf = (chunk: Buffer, { at, keyLength, valueLength }: StoredRecord) => ({
  key: chunk.subarray(at, at + keyLength),
  value: chunk.subarray(at + keyLength, at + keyLength + valueLength),
});

const versionOf = (storedKey: string, { revision, deadline }: StoredRecord): string =>
  `${revision} ${deadline} ${storedKey}`;

/** Returns the start of a stored key if it could be a database prefix, otherwise ''. */
const startOf = (storedKey: Buffer): string =>
  storedKey[0] === 0xff ? storedKey.toString('latin1', 0, DATABASE_PREFIX_BYTES) : '';

const dateOf = (deadline: number, { state, dateMs }: BackupHeader): number | undefined =>
  deadline === 0 ? undefined : Math.min(dateMs + deadline - state.logTimeMs, maxDateMs);

/** The spooled heads and pages, exposed as a `Source` for commands that read one key. */
class SpooledRecords implements Source {
  readonly heads = new Map<
    string,
    { readonly type: ValueType; readonly deadline: number; readonly position: number }
  >();
  readonly pages = new Map<string, number>();
  readonly spool = new Spool();

  read(key: string): ReturnType<Source['read']> {
    const head = this.heads.get(key);
    return head && { type: head.type, deadline: head.deadline, value: this.spool.read(head.position), revision: 1 };
  }

  page(key: string): string | undefined {
    const position = this.pages.get(key);
    return position === undefined ? undefined : this.spool.read(position);
  }

  keys(): never {
    throw new Error('an export lists no keys');
  }

  count(): number {
    return this.heads.size;
  }
}

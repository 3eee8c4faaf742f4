/**
 * Runs `distributed export`. It reads the same stream as a backup, so it shows one moment, and a slow reader costs the
 * node nothing. docs/migrating.md has the format.
 *
 * Strings are written as they arrive. The head and the pages of a collection or a large string come in any order, so
 * they are kept in memory until the stream has ended, and are then read by the commands that a node would run.
 * The settings, which say whether keys are mapped, come at any place too. Keys with the mark wait in memory for them.
 */

import { isUtf8 } from 'node:buffer';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Address } from '../../client/address.js';
import { stringAt } from '../../commands/collections/large-strings.js';
import { callCommand } from '../../commands/commands.js';
import { Keyspace, type Source } from '../../commands/keyspace.js';
import { maxLimits } from '../../commands/limits.js';
import { Cursors } from '../../commands/listing/cursors.js';
import { limitReply } from '../../commands/replies/limit.js';
import { encode } from '../../commands/replies/reply.js';
import { dateText } from '../../env/date-text.js';
import { clientKey, DATABASE_PREFIX_BYTES, databaseOf, isMarked } from '../../protocol/databases.js';
import { Failure, respValue } from '../../protocol/resp-client.js';
import type { Backup, BackupHeader } from '../../replica/backup/file.js';
import { isLiveKey, recordsIn } from '../../replica/backup/records.js';
import { settingsIn } from '../../replica/settings.js';
import { Kind, typeNames, ValueType } from '../../store/collections.js';
import { SETTINGS_KEY } from '../../store/config.js';
import { defaultLimits } from '../../store/store.js';
import { CliError, printable, tell } from '../report.js';
import { type Ask, partsOf } from './collections.js';
import { download } from './download.js';
import type { Item, Part } from './source.js';
import { counted, interruptible, print, withProgress } from './streams.js';

/** The last date that JavaScript can write. */
const maxDateMs = 8.64e15;
const printedBytes = 64 * 1024;

export async function exportKeys(addresses: readonly Address[], prefix: string, database?: number): Promise<void> {
  const { header, chunks } = await download(addresses);
  const wanted = { prefix: Buffer.from(prefix), database };
  const kept = new Kept();
  let keys = 0;
  const work = async (): Promise<void> => {
    for await (const chunk of afterSettings(chunks, kept)) {
      const lines = linesOf(chunk, header, wanted, kept);
      keys += lines.length;
      if (lines.length > 0) await print(lines.join(''));
    }
    let text = '';
    for await (const part of kept.parts(header)) {
      const start = keyFields({ database: part.database ?? 0, key: bytesOf(part.key) });
      text += 'rows' in part ? lineOf(start, part) : stringLine(start, bytesOf(part.value), part.expiresMs);
      if (!('rows' in part) || part.isLast) keys++;
      if (text.length < printedBytes) continue;
      await print(text);
      text = '';
      // Writes to a file never wait, and a signal is handled only between loop iterations.
      await nextTurn();
    }
    if (text !== '') await print(text);
  };
  await interruptible(
    () => (process.stdout.isTTY ? work() : withProgress(() => `exporting: ${counted(keys, 'key')}`, work)),
    () => 'interrupted; the output is incomplete',
  );
  const advice = keys === 0 && prefix.endsWith('*') ? '; a prefix is no pattern, so leave out the *' : '';
  tell(`exported ${counted(keys, 'key')} at revision ${header.state.revision}${advice}`);
}

/** Sets `kept.hasDatabases` before it yields a chunk that depends on it. */
async function* afterSettings(chunks: Backup['chunks'], kept: Kept): AsyncGenerator<Buffer> {
  const held: Buffer[] = [];
  for await (const bytes of chunks) {
    const chunk = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
    let hasMark = false;
    for (const { at, keyLength, valueLength, kind } of kept.hasDatabases === undefined ? recordsIn(chunk) : []) {
      const end = at + keyLength;
      hasMark ||= chunk[at] === 0xff && isMarked(chunk.toString('latin1', at, end));
      if (kind === Kind.system && chunk.toString('latin1', at, end) === SETTINGS_KEY)
        kept.hasDatabases = settingsIn({ system: () => chunk.subarray(end, end + valueLength) }).databases === 'on';
    }
    if (hasMark) held.push(Buffer.from(chunk));
    else yield chunk;
  }
  for (const chunk of held) {
    yield chunk;
    await nextTurn();
  }
}

interface Wanted {
  readonly prefix: Buffer;
  /** Undefined: all. */
  readonly database: number | undefined;
}

interface ClientKey {
  readonly database: number;
  readonly key: Buffer;
}

/** The lines of the strings in a chunk. Its heads and pages go to `kept`. */
function linesOf(chunk: Buffer, header: BackupHeader, { prefix, database }: Wanted, kept: Kept): string[] {
  const lines: string[] = [];
  for (const record of recordsIn(chunk)) {
    const { at, keyLength, valueLength, deadline, kind } = record;
    const key = chunk.subarray(at, at + keyLength);
    const value = chunk.subarray(at + keyLength, at + keyLength + valueLength);
    if (kind === Kind.page) kept.pages.set(key.toString('latin1'), Buffer.from(value));
    if (!isLiveKey(record, header.state)) continue;
    const found = kept.split(key);
    if (found.key.length < prefix.length || (database !== undefined && database !== found.database)) continue;
    if (prefix.length > 0 && prefix.compare(found.key, 0, prefix.length) !== 0) continue;
    const type = (kind / 2) as ValueType;
    if (type !== ValueType.string)
      kept.heads.set(key.toString('latin1'), { type, deadline, bytes: Buffer.from(value) });
    else lines.push(stringLine(keyFields(found), value, dateOf(deadline, header)));
  }
  return lines;
}

/** Heads and pages, as a state for commands that read one key. Buffers keep the data off the heap of JavaScript. */
class Kept implements Source {
  readonly heads = new Map<string, { readonly type: ValueType; readonly deadline: number; readonly bytes: Buffer }>();
  readonly pages = new Map<string, Buffer>();
  /** Undefined while no settings have come. */
  hasDatabases: boolean | undefined;

  split(stored: Buffer): ClientKey {
    const start = this.hasDatabases && stored[0] === 0xff ? stored.toString('latin1', 0, DATABASE_PREFIX_BYTES) : '';
    return { database: databaseOf(start), key: isMarked(start) ? stored.subarray(start.length) : stored };
  }

  read(key: string): ReturnType<Source['read']> {
    const head = this.heads.get(key);
    return head && { type: head.type, deadline: head.deadline, value: head.bytes.toString('latin1'), revision: 1 };
  }

  page(key: string): string | undefined {
    return this.pages.get(key)?.toString('latin1');
  }

  keys(): never {
    throw new Error('an export lists no keys');
  }

  count(): number {
    return this.heads.size;
  }

  async *parts(header: BackupHeader): AsyncGenerator<Item | Part> {
    const times = { logTime: header.state.logTimeMs, wallTime: header.dateMs };
    const limits = { ...maxLimits, databases: this.hasDatabases ? 'on' : 'off' } as const;
    const surroundings = { ...times, random: { float: Math.random }, cursors: new Cursors(), limits };
    // One element may exceed the limit of a short reply.
    limitReply(maxLimits, true);
    for (const [stored, { type, deadline }] of this.heads) {
      const [database, key] = this.hasDatabases ? [databaseOf(stored), clientKey(stored)] : [0, stored];
      const keyspace = (): Keyspace => {
        const made = new Keyspace(this, surroundings);
        made.select(database);
        return made;
      };
      const ask: Ask = async (words) => respValue(encode(callCommand(keyspace(), words, true), false))!.value;
      const expiresMs = dateOf(deadline, header);
      if (type === ValueType.largeString) {
        yield { database, key, value: stringAt(keyspace(), key)!, expiresMs };
        continue;
      }
      const about = { key, type: typeNames[type] as Part['type'], expiresMs };
      const unreadable = (why: string) => new CliError(`cannot export ${word(key)}: ${why}`);
      try {
        for await (const part of partsOf(ask, about)) {
          if ('skipped' in part) throw unreadable('it has no elements');
          yield { ...part, database };
        }
      } catch (error) {
        throw error instanceof Failure ? unreadable(printable(error.text)) : error;
      }
    }
  }
}

const bytesOf = (text: string): Buffer => Buffer.from(text, 'latin1');

const keyFields = ({ database, key }: ClientKey): string =>
  (database === 0 ? '' : `"db":${database},`) + field('key', key);

const stringLine = (start: string, value: Buffer, expiresMs: number | undefined): string =>
  `{${start},${field('value', value)}${expires(expiresMs)}}\n`;

/** Escapes would make a large value with control characters, such as a bitmap, six times as long. */
const isText = (bytes: Buffer): boolean =>
  isUtf8(bytes) && (bytes.length <= defaultLimits.maxValue || !/[\0-\x08\x0e-\x1f\x7f]/.test(bytes.toString('latin1')));

function lineOf(start: string, { type, section, rows, isLast, expiresMs }: Part): string {
  const isBare = type === 'list' || type === 'set';
  const list = rows.map((row) => (isBare ? word(row[0]!) : `[${row.map(word)}]`));
  return `{${start},"type":"${type}","${section}":[${list}]${expires(expiresMs)}${isLast ? '' : ',"more":true'}}\n`;
}

function word(text: string): string {
  const bytes = bytesOf(text);
  return isText(bytes) ? printable(JSON.stringify(bytes.toString())) : `{"base64":"${bytes.toString('base64')}"}`;
}

const dateOf = (deadline: number, { state, dateMs }: BackupHeader): number | undefined =>
  deadline === 0 ? undefined : Math.min(dateMs + deadline - state.logTimeMs, maxDateMs);

const expires = (dateMs: number | undefined): string =>
  dateMs === undefined ? '' : `,"expires":"${dateText(dateMs)}"`;

const field = (name: string, bytes: Buffer): string =>
  isText(bytes)
    ? `"${name}":${printable(JSON.stringify(bytes.toString()))}`
    : `"${name}Base64":"${bytes.toString('base64')}"`;

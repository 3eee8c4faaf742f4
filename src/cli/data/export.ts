/**
 * Runs `distributed export`. It reads the same stream as a backup, so it shows one moment, and a slow reader costs the
 * node nothing. docs/migrating.md has the format.
 */
import { isUtf8 } from 'node:buffer';
import type { Address } from '../../client/address.js';
import { dateText } from '../../env/date-text.js';
import type { BackupHeader } from '../../node/backup/file.js';
import { isLiveKey, recordsIn } from '../../node/backup/records.js';
import { printable, tell } from '../report.js';
import { download } from './download.js';
import { counted, print, withProgress } from './streams.js';

/** The last date that JavaScript can write. */
const maxDateMs = 8.64e15;

export async function exportKeys(addresses: readonly Address[], prefix: string): Promise<void> {
  const { header, chunks } = await download(addresses);
  const start = Buffer.from(prefix);
  let keys = 0;
  const work = async (): Promise<void> => {
    for await (const chunk of chunks) {
      const lines = linesOf(Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length), header, start);
      keys += lines.length;
      if (lines.length > 0) await print(lines.join(''));
    }
  };
  await (process.stdout.isTTY ? work() : withProgress(() => `exporting: ${counted(keys, 'key')}`, work));
  const advice = keys === 0 && prefix.endsWith('*') ? '; a prefix is no pattern, so leave out the *' : '';
  tell(`exported ${counted(keys, 'key')} at revision ${header.state.revision}${advice}`);
}

function linesOf(chunk: Buffer, { state, dateMs }: BackupHeader, prefix: Buffer): string[] {
  const lines: string[] = [];
  for (const record of recordsIn(chunk)) {
    const { at, keyLength, valueLength, deadline } = record;
    if (!isLiveKey(record, state) || keyLength < prefix.length) continue;
    if (prefix.length > 0 && prefix.compare(chunk, at, at + prefix.length) !== 0) continue;
    const key = field('key', chunk.subarray(at, at + keyLength));
    const value = field('value', chunk.subarray(at + keyLength, at + keyLength + valueLength));
    const expires = deadline && `,"expires":"${dateText(Math.min(dateMs + deadline - state.logTimeMs, maxDateMs))}"`;
    lines.push(`{${key},${value}${expires || ''}}\n`);
  }
  return lines;
}

const field = (name: string, bytes: Buffer): string =>
  isUtf8(bytes)
    ? `"${name}":${printable(JSON.stringify(bytes.toString()))}`
    : `"${name}Base64":"${bytes.toString('base64')}"`;

/** The backup file: its bytes stay readable, every damage is found, and it gets its name only when it is complete. */
import { mkdtempSync, readdirSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { NodeError } from '../../../../src/core/config/options.js';
import { type Backup, encodeBackup, writeBackup } from '../../../../src/core/replica/backup/file.js';
import { decodeBackup } from '../../../../src/core/replica/backup/transfer.js';
import { versions } from '../../../../src/core/store/store.js';
import { realDisk } from '../../../../src/shared/env/real-disk.js';

/** Written by `backup save` in format 1. Never write it anew: later programs must read these bytes. */
const golden = readFileSync(new URL('./format-1.backup', import.meta.url));
const folder = mkdtempSync(join(tmpdir(), 'distributed-backup-'));
afterAll(() => rmSync(folder, { recursive: true }));

async function all(chunks: Backup['chunks']): Promise<Uint8Array[]> {
  const found: Uint8Array[] = [];
  for await (const chunk of chunks) found.push(chunk);
  return found;
}

async function decode(...pieces: Uint8Array[]) {
  const { header, chunks } = await decodeBackup(pieces, 'it');
  return { header, chunks: await all(chunks) };
}

const encode = async (backup: Backup) => Buffer.concat(await all(encodeBackup(backup)));

it('decodes a format 1 backup in any chunk size, and re-encodes it to the same bytes', async () => {
  const backup = await decode(golden);
  expect(backup.header).toMatchObject({ dataVersion: 6, state: { keys: 2 } });
  expect(await decode(...[...golden].map((byte) => Uint8Array.of(byte)))).toEqual(backup);
  expect(await encode(backup)).toEqual(golden);
});

it('detects every changed byte, every truncation, and trailing bytes', async () => {
  for (let at = 0; at < golden.length; at++) {
    const changed = Buffer.from(golden);
    changed[at]! ^= 1 << (at % 8);
    await expect(decode(changed), `byte ${at}`).rejects.toThrow(/^it (is damaged|is not a backup|has backup format)/);
    await expect(decode(golden.subarray(0, at))).rejects.toThrow(at === 0 ? /is empty/ : /is cut short/);
  }
  await expect(decode(golden, golden)).rejects.toThrow(/more bytes follow/);
});

it('detects a missing frame, and records that do not match the header', async () => {
  const { header, chunks } = await decode(golden);
  const frames = await all(encodeBackup({ header, chunks }));
  await expect(decode(frames[0]!, frames.at(-1)!)).rejects.toThrow(/checksum/);
  await expect(decode(await encode({ header, chunks: [] }))).rejects.toThrow(/has 0 keys/);
  const state = { ...header.state, stateHash: '0'.repeat(16) };
  await expect(decode(await encode({ header: { ...header, state }, chunks }))).rejects.toThrow(/state hash/);
});

it('rejects a newer backup format or data version with a clear error', async () => {
  const newer = Buffer.from(golden);
  newer[12] = 2;
  await expect(decode(newer)).rejects.toThrow(/backup format 2.*newer release/);
  const { header, chunks } = await decode(golden);
  const bytes = await encode({ header: { ...header, dataVersion: versions.newest + 1 }, chunks });
  await expect(decode(bytes)).rejects.toThrow(/data version \d+.*newer release/);
});

it('replaces a backup file only when the new file is complete, and makes it readable only by its owner', async () => {
  const [disk, path] = [realDisk(), join(folder, 'backup')];
  const { header, chunks } = await decode(golden);
  writeFileSync(path, 'older');
  function* failing() {
    yield* chunks;
    throw new NodeError('lost');
  }
  await expect(writeBackup(disk, path, `${path}.part`, { header, chunks: failing() })).rejects.toThrow('lost');
  expect([readdirSync(folder), readFileSync(path, 'utf8')]).toEqual([['backup'], 'older']);
  await writeBackup(disk, path, `${path}.part`, { header, chunks });
  // Windows has no permission bits: a file inherits the access control list of its directory.
  expect(statSync(path).mode & 0o777).toBe(process.platform === 'win32' ? 0o666 : 0o600);
  expect(await decode(readFileSync(path))).toEqual({ header, chunks });
});

import { mkdtempSync, readdirSync, rmSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { isArchive, openStorage } from '../../../src/apps/archive/storage.js';
import { storageContract } from './storage-contract.js';

const root = mkdtempSync(join(tmpdir(), 'distributed-storage-'));
const fresh = (): string => mkdtempSync(join(root, 'case-'));
afterAll(() => rmSync(root, { recursive: true }));

describe('a directory', () => {
  storageContract(() => openStorage(join(fresh(), 'not/there')), 300_000);

  it('deletes stale temporary files left by killed writers, and no other file', async () => {
    const directory = fresh();
    const [old, recent] = ['0', '1'].map((digit) => `.distributed-${digit.repeat(16)}.partial`) as [string, string];
    for (const name of [old, recent, 'other.partial']) writeFileSync(join(directory, name), '');
    for (const name of [old, 'other.partial']) utimesSync(join(directory, name), 1, 1);
    await (await openStorage(directory)).put('object', []);
    expect(readdirSync(directory).sort()).toEqual([recent, 'object', 'other.partial']);
  });

  it('counts as an archive, like an S3 URL but unlike a plain file', () => {
    const file = join(root, 'file');
    writeFileSync(file, '');
    expect([root, 's3://bucket', file, join(file, 'below')].map(isArchive)).toEqual([true, true, false, false]);
  });
});

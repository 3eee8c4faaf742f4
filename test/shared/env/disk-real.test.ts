import { constants, mkdtempSync, readdirSync, readFileSync, realpathSync, rmSync, statSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, it } from 'vitest';
import { freeBytes, realDisk } from '../../../src/shared/env/real-disk.js';
import { until } from '../../support/cluster.js';
import { diskContract } from './disk-contract.js';
import { openFlags } from './fdinfo.js';

const root = realpathSync(mkdtempSync(join(tmpdir(), 'disk-')));
afterAll(() => rmSync(root, { recursive: true, force: true }));
let folders = 0;
const newFolder = (): string => join(root, `folder-${++folders}`);

diskContract('The real disk', () => ({ disk: realDisk(), folder: newFolder() }));

it('writes a file beyond 4 GiB, and replaces and removes it without leaking a descriptor', async () => {
  const disk = realDisk();
  const folder = newFolder();
  disk.mkdir(folder);
  for (const name of ['a', 'b']) {
    const file = disk.open(join(folder, name), { create: true });
    await new Promise((resolve) => file.write(Buffer.of(7), 2 ** 35, resolve));
    const read = Buffer.alloc(2);
    expect([file.readSync(read, 2 ** 35), read[0], file.size()]).toEqual([1, 7, 2 ** 35 + 1]);
    file.close();
  }
  disk.rename(join(folder, 'a'), join(folder, 'b'));
  disk.unlink(join(folder, 'b'));
  expect(disk.list(folder)).toEqual([]);
  const isLarge = (fd: string) => statSync(`/dev/fd/${fd}`, { throwIfNoEntry: false })?.size === 2 ** 35 + 1;
  await until('the files are closed', 60_000, () => !readdirSync('/dev/fd').some(isLarge));
});

describe('the free space', () => {
  const ext4 = 0xef53;
  const fuse = 0x6573_5546;

  it('is calculated with the block size of the file system', () => {
    expect(freeBytes({ type: ext4, bsize: 4096, blocks: 100, bavail: 10 })).toBe(40_960);
    expect(freeBytes({ type: fuse, bsize: 4096, blocks: 100, bavail: 10 })).toBe(40_960);
    expect(freeBytes({ type: fuse, bsize: 1_048_576, frsize: 4096, blocks: 100, bavail: 10 })).toBe(40_960);
    expect(freeBytes({ type: ext4, bsize: 4096, blocks: 100, bavail: 0 })).toBe(0);
  });

  it('is unlimited where the system reports no number', () => {
    expect(freeBytes({ type: ext4, bsize: 4096, blocks: 0, bavail: 0 })).toBe(Number.POSITIVE_INFINITY);
    expect(freeBytes({ type: fuse, bsize: 1_048_576, blocks: 100, bavail: 10 })).toBe(Number.POSITIVE_INFINITY);
  });
});

describe('the real disk', () => {
  it.runIf(process.platform === 'linux')('opens files with O_DSYNC on request', async () => {
    const disk = realDisk();
    const folder = newFolder();
    disk.mkdir(folder);
    const durable = disk.open(join(folder, 'd'), { create: true, dsync: true });
    const plain = disk.open(join(folder, 'p'), { create: true });
    expect(openFlags(join(folder, 'd')).map((flags) => flags & constants.O_DSYNC)).toEqual([constants.O_DSYNC]);
    expect(openFlags(join(folder, 'p')).map((flags) => flags & constants.O_DSYNC)).toEqual([0]);
    durable.close();
    plain.close();
    expect(openFlags(join(folder, 'd'))).toEqual([]);
  });

  it('closes the descriptor only after an in-flight write completes', async () => {
    const disk = realDisk();
    const folder = newFolder();
    disk.mkdir(folder);
    const file = disk.open(join(folder, 'f'), { create: true });
    file.write(new Uint8Array(4 << 20).fill(7), 0, () => {});
    file.close();
    await until('its descriptor is closed', 10_000, () => openFlags(join(folder, 'f')).length === 0);
    expect(readFileSync(join(folder, 'f')).every((byte) => byte === 7)).toBe(true);
  });
});

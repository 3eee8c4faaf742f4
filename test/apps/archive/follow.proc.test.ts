/** `backup follow` and `backup list` on real processes. */
import { mkdirSync, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Permanent } from '../../../src/apps/archive/errors.js';
import { Follower } from '../../../src/apps/archive/follower.js';
import { keyOf } from '../../../src/apps/archive/names.js';
import { openStorage } from '../../../src/apps/archive/storage.js';
import { CliError } from '../../../src/apps/terminal/report.js';
import { parseAddress } from '../../../src/client/address.js';
import { Client } from '../../../src/client/client.js';
import { Cluster, hangMs, Program, runProgram, until } from '../../support/cluster.js';
import { listObjects } from './list-objects.js';
import { MemoryStorage } from './memory-storage.js';
import { valuesAt } from './states.js';

let cluster: Cluster;
let client: Client;
let at: string[];

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1 });
  const { address } = await cluster.leader();
  at = ['--at', address];
  client = await Client.connect(address);
});
afterAll(() => {
  client.close();
  return cluster.stop();
});

const follow = (folder: string, ...flags: string[]) =>
  new Program(['backup', 'follow', folder, '--interval', '1s', ...at, ...flags]);

/** Waits until the archive has a base, and a mark after now. */
async function stored(folder: string): Promise<void> {
  const [storage, nowMs] = [await openStorage(folder), Date.now()];
  await until('the present is stored', hangMs, async () => {
    // An idle cluster gets fewer segments.
    await client.set('tick', 'v');
    const objects = await listObjects(storage);
    const base = objects.find(({ kind, last }) => kind === 'base' && last > 0);
    return objects.some(({ kind, dateMs }) => kind === 'segment' && base && dateMs > Math.max(nowMs, base.dateMs));
  });
}

it('backup follow resumes after a kill without a gap, and its archive can undo a deletion', async () => {
  const folder = join(cluster.directory, 'archive');
  const first = follow(folder);
  await stored(folder);
  first.signal('SIGKILL');
  await first.exited;
  await client.set('cart:1', 'apples');
  await client.set('cart:2', 'pears');
  const before = new Date();
  await until('the clock moves', hangMs, () => Date.now() > before.getTime() + 1);
  await client.del('cart:1', 'cart:2');
  await client.set('cart:2', 'newer');
  const second = follow(folder);
  await stored(folder);
  await until('status shows it', hangMs, async () =>
    /continuous backup: stored up to \d+ s ago/.test((await runProgram(['status', ...at])).stdout),
  );
  second.signal('SIGTERM');
  expect(await second.finish(), second.stderr).toEqual({ code: 0, signal: null });
  expect((await runProgram(['backup', 'list', folder])).stdout).toMatch(
    /^cluster \w{32}\n {2}\S+Z to \S+Z {2}entries \d+ to \d+ {2}1 base, \d+ segments, .*\n$/,
  );
  const moment = ['--until', before.toISOString()];
  const exported = await runProgram(['export', 'cart:', '--from', folder, ...moment]);
  expect(exported.stderr).toContain(`chose ${before.toISOString()}, after entry`);
  expect((await runProgram(['import', '-', '--if-absent', ...at], { input: exported.stdout })).code).toBe(0);
  expect((await client.mget('cart:1', 'cart:2')).map(String)).toEqual(['apples', 'newer']);
  const restored = await runProgram(['backup', 'restore', folder, ...moment, '--data-dir', `${folder}-restored`]);
  expect(restored).toMatchObject({ code: 0, stdout: expect.stringContaining(': 3 keys, revision') });
  const late = await runProgram(['backup', 'verify', folder, '--until', '0s']);
  expect(late).toMatchObject({ code: 1, stderr: expect.stringMatching(/^.*it ends at .*\n$/) });
});

it("backup follow prunes objects outside the --keep period, but not unrelated files or another cluster's history", async () => {
  const folder = join(cluster.directory, 'kept');
  // Its indexes and dates lie before everything that the followed cluster keeps.
  const lost = '0'.repeat(32);
  const lostKeys = (['base', 'segment', 'base'] as const).map((kind, dateMs) =>
    keyOf({ kind, cluster: lost, after: 0, last: 0, dateMs }, false),
  );
  mkdirSync(join(folder, lost), { recursive: true });
  for (const key of lostKeys) writeFileSync(join(folder, key), '');
  const follower = follow(folder, '--keep', '1s');
  await stored(folder);
  const storage = await openStorage(folder);
  const base = (await listObjects(storage)).find((object) => object.kind === 'base' && object.cluster !== lost)!;
  writeFileSync(join(folder, base.cluster, 'notes.txt'), '');
  await until('the base is deleted', hangMs, async () => !(await listObjects(storage)).some((o) => o.key === base.key));
  follower.signal('SIGTERM');
  expect((await follower.finish()).code, follower.stderr).toBe(0);
  expect(follower.stderr).toMatch(/info {2}keeping the last 1 second; older backups .* will be deleted/);
  expect(follower.stderr).toContain(`the earlier history, of cluster ${lost}, is kept`);
  expect(readdirSync(join(folder, lost))).toHaveLength(lostKeys.length);
  expect(readdirSync(join(folder, base.cluster))).toContain('notes.txt');
  expect(await valuesAt({ storage, keys: {} })).toMatchObject({ tick: 'v' });
});

// Storage lists the histories in any order, so each of them is the latest once.
it.each(['a', 'b'])('backup follow of a new cluster names the latest earlier history: %s', async (latest) => {
  const folder = join(cluster.directory, `histories-${latest}`);
  for (const digit of ['a', 'b']) {
    const [id, dateMs] = [digit.repeat(32), digit === latest ? 2 : 1];
    mkdirSync(join(folder, id), { recursive: true });
    writeFileSync(join(folder, keyOf({ kind: 'base', cluster: id, after: 0, last: 0, dateMs }, false)), '');
  }
  const follower = follow(folder);
  await until('the warning', hangMs, () => follower.stderr.includes('is kept'));
  follower.signal('SIGTERM');
  await follower.finish();
  expect(follower.stderr).toContain(`the earlier history, of cluster ${latest.repeat(32)}, is kept`);
});

it('backup follow takes a new base backup if the archive is moved away while it runs', { tags: ['slow'] }, async () => {
  const folder = join(cluster.directory, 'moved');
  const follower = follow(folder);
  await stored(folder);
  renameSync(folder, `${folder}-away`);
  await stored(folder);
  follower.signal('SIGTERM');
  expect((await follower.finish()).code, follower.stderr).toBe(0);
  expect(follower.stderr).toMatch(/base-\S+ is gone/);
  expect(await valuesAt({ storage: await openStorage(folder), keys: {} })).toMatchObject({ tick: 'v' });
});

it('backup follow archives the writes of the last second when it is stopped', async () => {
  const folder = join(cluster.directory, 'stopped');
  const follower = follow(folder);
  await stored(folder);
  await client.set('last', 'write');
  follower.signal('SIGTERM');
  expect((await follower.finish()).code, follower.stderr).toBe(0);
  expect(follower.stderr).not.toContain(' warn ');
  expect(await valuesAt({ storage: await openStorage(folder), keys: {} })).toMatchObject({ last: 'write' });
});

it('verify fails on a damaged base, even though a restore can use an older base', async () => {
  const folder = join(cluster.directory, 'damaged');
  const follower = follow(folder);
  await stored(folder);
  follower.signal('SIGTERM');
  await follower.finish();
  const base = (await listObjects(await openStorage(folder))).find(({ kind }) => kind === 'base')!;
  const key = keyOf({ ...base, dateMs: base.dateMs + 1 }, false);
  writeFileSync(join(folder, key), readFileSync(join(folder, base.key)).subarray(0, -10));
  const verified = await runProgram(['backup', 'verify', folder]);
  expect(verified).toMatchObject({ code: 1, stderr: expect.stringContaining('a restore still works') });
  expect(verified.stdout).not.toContain('is a complete backup');
  const { code, stdout } = await runProgram(['backup', 'verify', folder, '--json']);
  expect([code, JSON.parse(stdout).damaged]).toEqual([1, [expect.stringContaining(key)]]);
  expect(await runProgram(['backup', 'restore', folder, '--data-dir', `${folder}-node`])).toMatchObject({ code: 0 });
});

it('backup follow exits on a permanent storage error, and retries after any other error', async () => {
  const failures = [undefined, new CliError('passing'), new Permanent('lasting')];
  const storage = new MemoryStorage();
  const put = storage.put.bind(storage);
  storage.put = async (key, body) => {
    const failure = key.includes('/segment-') && (failures.length > 1 ? failures.shift() : failures[0]);
    if (failure) throw failure;
    await put(key, body);
  };
  const options = { addresses: [parseAddress(at[1]!)], intervalMs: 1, signal: new AbortController().signal };
  const follower = new Follower({ ...options, archive: { storage, keys: {} }, log: () => {} });
  await expect(follower.run()).rejects.toThrow('lasting');
});

it('does not treat "-" as a directory name', async () => {
  await expect(openStorage('-')).rejects.toThrow(/cannot be a pipe/);
});

it('backup follow exits with one error line if it cannot start', async () => {
  const file = join(cluster.directory, 'file');
  writeFileSync(file, '');
  const failed = await runProgram(['backup', 'follow', file, ...at]);
  expect(failed).toMatchObject({ code: 1, stderr: expect.stringMatching(/^distributed: cannot list .*\n$/) });
});

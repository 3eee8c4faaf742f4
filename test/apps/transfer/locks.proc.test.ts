/** Locks and leases belong to running processes, so `export` and `import` leave them alone. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { useServers } from './servers.js';

const { folder, url, redis, own, run } = await useServers();
const file = join(folder, 'keys.jsonl');
const [first, second, third] = ['a', 'b', 'c'].map((digit) => digit.repeat(32));

const exportedKeys = async (...args: string[]) =>
  (await run('export', ...args)).stdout
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line).key)
    .sort();

it.each([0, 3])('exports no lock and no leased key of database %i', async (database) => {
  const services = Array.from({ length: 50 }, (_, i) => `LEASE app/service/${i} up ${first} 600000`);
  await own(
    `SELECT ${database}`,
    `ACQUIRE app/lock ${first} 600000`,
    `ACQUIRE app/lock ${second} 600000 WAIT 0`,
    ...services,
    `RENEW ${first} 700000 app/service/0`,
    'SET app/service/1 detached PX 600000',
    'SET app/session 1 PX 600000',
    'SET app/plain 1',
  );
  const data = ['app/plain', 'app/service/1', 'app/session'];
  expect(await exportedKeys('app/')).toEqual(data);
  expect(await exportedKeys()).toEqual(data);
});

it.each(['app/lock', 'app/users#r/1'])('does not give the lock %s back to an earlier holder', async (name) => {
  await own(`SET app/users#catalog {"format":1,"indexes":[]}`);
  const [, key, value] = (await own(`ACQUIRE ${name} ${first} 600000`)) as string[];
  writeFileSync(file, `${JSON.stringify({ key, value, expires: new Date(Date.now() + 600_000) })}\n`);
  await own(`RELEASE ${first} ${name}`);
  const holder = await own(`ACQUIRE ${name} ${second} 600000`);

  const result = await run('import', file, '--if-absent');
  expect(result).toMatchObject({ code: 0, stdout: expect.stringContaining('skipped 1\n  1 of locks and leases') });
  expect(await own(`RENEW ${first} 600000 ${name}`)).toBe(0);
  expect(await own(`ACQUIRE ${name} ${second} 600000`)).toEqual(holder);
});

it('neither deletes nor reports a held lock as an extra key', async () => {
  await redis('SET a 1');
  await own('SET extra 1', `ACQUIRE job ${first} 600000`, `ACQUIRE job ${second} 600000 WAIT 0`);
  expect((await run('import', url, '--delete-extra')).stdout).toContain('deleted 1 key ');
  expect(await own(`ACQUIRE job ${third} 600000`)).toBe(null);
  expect(await own(`RENEW ${second} 600000 job`)).toBe(1);
  expect((await run('compare', url)).code).toBe(0);
});

it('does not delete a leased key as extra, although no export has it', async () => {
  await redis('SET a 1');
  await own('SET extra 1 PX 600000', `LEASE primary up ${first} 600000 NX`);
  expect((await run('import', url, '--delete-extra')).stdout).toContain('deleted 1 key ');
  expect(await own(`LEASE primary up ${second} 600000 NX`)).toBe(null);
  expect(await own(`RENEW ${first} 600000 primary`)).toBe(1);
});

/** test/redis/programs/cache.mjs on three nodes of 64 MiB. `CACHE_MIB=2048` runs it at full size. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { expect, it, onTestFinished } from 'vitest';
import { encodeRequest } from '../../../../src/shared/protocol/cluster.js';
import { newestVersion } from '../../../redis/server.js';
import { Cluster, residentBytes, until, watchOver } from '../../../support/cluster.js';
import { assertPackages } from '../../../support/packages.js';
import { root } from '../../../support/sources.js';

const MIB = 1024 ** 2;
const bytes = Number(process.env.CACHE_MIB ?? 205) * MIB;

it('a cache accepts writes totalling many times the memory limit, while jobs, sessions and a lock survive two failovers', async () => {
  assertPackages('test/redis');
  const cluster = await Cluster.start({ args: ['--memory-limit', '64MiB', '--election', '1500-3000'] });
  onTestFinished(() => cluster.stop());
  await newestVersion(await cluster.leader());
  const request = encodeRequest({ request: 'cache', prefix: btoa('pages/'), evicts: true }).trimEnd();
  await until('the cache', 30_000, async () =>
    (await (await (await cluster.leader()).connect()).ask(request)).includes('done'),
  );

  const args = ['test/redis/programs/cache.mjs', cluster.nodes.map(({ address }) => address).join(), String(bytes)];
  const program = spawn(process.execPath, args, { cwd: root, stdio: ['ignore', 'pipe', 'inherit'] });
  watchOver(program);
  const exit = once(program, 'exit');
  const residentMiB: number[] = [];
  for await (const tenth of createInterface({ input: program.stdout })) {
    residentMiB.push(Math.round(Math.max(...cluster.nodes.map(({ pid }) => residentBytes(pid))) / MIB));
    if (tenth !== '4' && tenth !== '7') continue;
    const leader = await cluster.leader(60_000);
    await leader.kill();
    await leader.start(60_000);
  }
  expect(await exit).toEqual([0, null]);
  expect(new Set((await cluster.settled(60_000)).map(({ stateHash }) => stateHash)).size).toBe(1);
  console.log(`the largest node after each tenth, MiB: ${residentMiB.join(' ')}`);
  expect(Math.max(...residentMiB)).toBeLessThan(700);
});

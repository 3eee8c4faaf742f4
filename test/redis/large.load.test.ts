/** The cases of programs/large.mjs on three nodes, at sizes that need a chain, a reservation, pages or a long reply. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster } from '../support/cluster.js';
import { root } from '../support/sources.js';
import { expectSpeed } from '../support/speed.js';
import { newestVersion } from './server.js';

const run = promisify(execFile);
const MIB = 1024 ** 2;
let cluster: Cluster;

beforeAll(async () => {
  await run(process.execPath, ['scripts/packages.mjs', 'test/redis'], { cwd: root });
  cluster = await Cluster.start({ steady: true, args: ['--script-timeout', '300s'] });
  for (const node of cluster.nodes) await newestVersion(node);
});
afterAll(async () => cluster?.stop());

it.each([
  ['string', 2 * MIB],
  ['backup', 2 * MIB],
  ['largeJob', 2 * MIB],
  ['getJobs', 10e6],
  ['getChildrenValues', 10e6],
  ['queueEvents', 10e6],
  ['flow', 5_000],
  ['addBulk', 5_000],
  ['stalled', 5_000],
  ['drain', 35_000],
  ['clean', 35_000],
  ['removeOnComplete', 35_000],
  ['obliterate', 5_000],
])('%s of size %i succeeds at the first call, beside a producer and a worker', async (name, size) => {
  const args = ['test/redis/programs/large.mjs', cluster.nodes.map(({ address }) => address).join(), `${name}=${size}`];
  const { stdout, stderr } = await run(process.execPath, args, { cwd: root, timeout: 300_000 });
  expect(stderr).toBe('');
  const waits = JSON.parse(stdout) as Record<'ping' | 'get' | 'set', number>;
  expectSpeed('the longest wait of a read, ms', Math.max(waits.ping, waits.get), 250);
  expectSpeed('the longest wait of a write, ms', waits.set, 1_000);
});

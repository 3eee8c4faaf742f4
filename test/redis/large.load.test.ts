/** The cases of programs/large.mjs on three nodes, at sizes that need a chain, a reservation, pages or a long reply. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { root } from '../support/sources.js';
import { largeCases } from './large-cases.js';
import { newestVersion } from './server.js';

const run = promisify(execFile);
let cluster: Cluster;

beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start({ steady: true, args: ['--script-timeout', '300s'] });
  for (const node of cluster.nodes) await newestVersion(node);
});
afterAll(async () => cluster?.stop());

it.each(
  largeCases,
)('%s of size %i succeeds on the first call, while a producer and a worker run', async (name, size) => {
  const args = ['test/redis/programs/large.mjs', cluster.nodes.map(({ address }) => address).join(), `${name}=${size}`];
  const { stderr } = await run(process.execPath, args, { cwd: root, timeout: 300_000 });
  expect(stderr).toBe('');
});

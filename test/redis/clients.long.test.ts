/**
 * Programs written for Redis, with its own clients, run unchanged against three nodes. The clients are packages of
 * test/redis/package.json, which are installed first. The programs are plain JavaScript, so that no type check needs
 * the packages.
 */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster, freePort } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { root } from '../support/sources.js';
import { Load, programs } from './failover/writers.js';
import { allCommands } from './server.js';

const run = promisify(execFile);
let cluster: Cluster;
let addresses: readonly string[];

beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start();
  addresses = cluster.nodes.map(({ address }) => address);
  await allCommands(cluster.nodes[0]!);
});
afterAll(async () => cluster?.stop());

it.each([
  ['ioredis.mjs', 'ioredis'],
  ['ioredis.mjs', 'ioredis-5'],
  ['redis.mjs', 'redis'],
  ['redis.mjs', 'redis-5'],
  ['redis-4.mjs', 'redis-4'],
  ['packages.mjs'],
])('runs unchanged against three nodes: %s %s', async (...program) => {
  const args = [`test/redis/programs/${program[0]}`, ...program.slice(1), ...addresses];
  const { stderr } = await run(process.execPath, args, { cwd: root, timeout: 120_000 });
  expect(stderr).toBe('');
});

it.each(['redis-4', 'redis-5'])('%s connects again although a node still names a dead leader', async (name) => {
  const args = ['test/redis/failover/stale.mjs', name, (await cluster.leader()).address, String(await freePort())];
  expect((await run(process.execPath, args, { cwd: root, timeout: 120_000 })).stdout).toBe('OK\n');
});

it.each(['1', '32'])('redis-benchmark -P %s runs, and redis-cli reads the resulting counter', async (depth) => {
  const at = (id: number) => ['-h', '127.0.0.1', '-p', String(cluster.node(id).port)];
  const load = ['-t', 'set,get,incr,mset', '-n', '640', '-c', '10', '-P', depth, '--csv'];
  const { stdout, stderr } = await run('redis-benchmark', [...at(1), ...load]);
  expect([stderr, stdout.match(/(?<=^")[A-Z]+/gm)]).toEqual(['', ['SET', 'GET', 'INCR', 'MSET']]);
  expect((await run('redis-cli', [...at(2), 'GETDEL', 'counter:__rand_int__'])).stdout).toBe('640\n');
});

it('Redis clients keep working and lose no acknowledged write while the leader dies 20 times', async () => {
  const loads = programs.map((titles) => new Load(titles, addresses));
  const wentOn = async () => (await Promise.all(loads.map((load) => load.wentOn()))).flat();
  try {
    await wentOn();
    for (let deaths = 0; deaths < 20; deaths++) {
      const leader = await cluster.leader();
      await leader.kill();
      await wentOn();
      await leader.start();
    }
    const told = await Promise.all(loads.map((load) => load.end()));
    for (const { title, acknowledged, counted, count, lost } of told.flat()) {
      expect(lost, title).toEqual([]);
      expect(count, title).toBeGreaterThanOrEqual(acknowledged);
      expect(count, title).toBeLessThanOrEqual(counted);
    }
  } finally {
    for (const load of loads) load.kill();
  }
});

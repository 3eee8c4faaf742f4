/**
 * Programs written for Redis, with its own clients, run unchanged against three nodes. The clients are packages of
 * test/redis/package.json, which are installed first. The programs are plain JavaScript, so that no type check needs
 * the packages.
 */
import { execFile, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster, freePort } from '../support/cluster.js';
import { root } from '../support/sources.js';
import { expectSpeed } from '../support/speed.js';
import { allCommands } from './server.js';

const run = promisify(execFile);
let cluster: Cluster;
let addresses: readonly string[];

beforeAll(async () => {
  await run(process.execPath, ['scripts/packages.mjs', 'test/redis'], { cwd: root });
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
])('%s %s', async (...program) => {
  const args = [`test/redis/programs/${program[0]}`, ...program.slice(1), ...addresses];
  const { stderr } = await run(process.execPath, args, { cwd: root, timeout: 120_000 });
  expect(stderr).toBe('');
});

it.each(['redis-4', 'redis-5'])('%s connects again although a node still names a dead leader', async (name) => {
  const args = ['test/redis/failover/stale.mjs', name, (await cluster.leader()).address, String(await freePort())];
  expect((await run(process.execPath, args, { cwd: root, timeout: 120_000 })).stdout).toBe('OK\n');
});

it.each(['1', '32'])('redis-benchmark -P %s, and redis-cli', async (depth) => {
  const at = (id: number) => ['-h', '127.0.0.1', '-p', String(cluster.node(id).port)];
  const load = ['-t', 'set,get,incr,mset', '-n', '640', '-c', '10', '-P', depth, '--csv'];
  const { stdout, stderr } = await run('redis-benchmark', [...at(1), ...load]);
  expect([stderr, stdout.match(/(?<=^")[A-Z]+/gm)]).toEqual(['', ['SET', 'GET', 'INCR', 'MSET']]);
  expect((await run('redis-cli', [...at(2), 'GETDEL', 'counter:__rand_int__'])).stdout).toBe('640\n');
});

/** What load.mjs prints of a client at its end. */
interface Told {
  readonly title: string;
  /** Additions that were acknowledged, that may have happened, and that the counter shows. */
  readonly acknowledged: number;
  readonly counted: number;
  readonly count: number;
  readonly lost: readonly number[];
}

/** A program whose clients write until `end`. */
class Load {
  readonly #program;
  readonly #lines;

  constructor(titles: readonly string[]) {
    const args = ['test/redis/failover/load.mjs', titles.join(','), ...addresses];
    this.#program = spawn(process.execPath, args, { cwd: root, stdio: ['pipe', 'pipe', 'inherit'] });
    this.#lines = createInterface({ input: this.#program.stdout })[Symbol.asyncIterator]();
  }

  /** Resolves when each client has made a new write. */
  async wentOn(): Promise<readonly (readonly [title: string, ms: number])[]> {
    this.#program.stdin.write('\n');
    return JSON.parse((await this.#lines.next()).value!);
  }

  async end(): Promise<readonly Told[]> {
    this.#program.stdin.end();
    return JSON.parse((await this.#lines.next()).value!);
  }

  kill(): void {
    this.#program.kill('SIGKILL');
  }
}

const programs = [
  [
    ...['ioredis', 'ioredis-5'].flatMap((name) => [`${name} single`, `${name} sentinels`, `${name} cluster`]),
    ...['redis cluster', 'redis sentinels', 'redis-5 cluster', 'redis-5 sentinels', 'redis-4 cluster'],
    ...['@valkey/valkey-glide cluster', 'redis cluster connect-redis', 'redis cluster @keyv/redis'],
    ...['ioredis sentinels rate-limiter-flexible', 'ioredis sentinels redlock'],
  ],
  ['ioredis sentinels @socket.io/redis-adapter'],
];

it('go on without the leader, and lose no acknowledged write, while it dies 20 times', async () => {
  const loads = programs.map((titles) => new Load(titles));
  const wentOn = async () => (await Promise.all(loads.map((load) => load.wentOn()))).flat();
  try {
    await wentOn();
    for (let deaths = 0; deaths < 20; deaths++) {
      const leader = await cluster.leader();
      await leader.kill();
      for (const [title, ms] of await wentOn()) expectSpeed(`${title}: time without a write, ms`, ms, 2_000);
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

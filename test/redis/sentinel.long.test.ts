/**
 * The settings that docs/redis.md gives for ioredis and redis-py, on real processes whose leader is
 * frozen or killed. The programs in failover/ read those lines from the pages.
 */
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { createInterface } from 'node:readline';
import { promisify } from 'node:util';
import { afterEach, beforeAll, expect, it } from 'vitest';
import { Cluster, type NodePlace, runProgram, until } from '../support/cluster.js';
import { root } from '../support/sources.js';
import { expectSpeed } from '../support/speed.js';
import { allCommands } from './server.js';

const run = promisify(execFile);
const children: ChildProcess[] = [];
let cluster: Cluster | undefined;

beforeAll(async () => void (await run(process.execPath, ['scripts/packages.mjs', 'test/redis'], { cwd: root })));
afterEach(async () => {
  for (const child of children.splice(0)) child.kill('SIGKILL');
  await cluster?.stop();
  cluster = undefined;
});

/** Runs a step of a program, and resolves with its result. */
type Client = (step: string) => Promise<unknown>;

function client(command: string, args: readonly string[], nodes: readonly NodePlace[]): Client {
  const ports = nodes.map(({ port }) => String(port));
  const child = spawn(command, [...args, ...ports], {
    cwd: root,
    stdio: ['pipe', 'pipe', 'inherit'],
    timeout: 180_000,
  });
  children.push(child);
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  return async (step) => {
    child.stdin.write(`${step}\n`);
    const { value } = await lines.next();
    if (value === undefined) throw new Error(`${args.join(' ')} did not finish the step '${step}'`);
    return JSON.parse(value);
  };
}
const ioredis = (name: string, nodes: readonly NodePlace[]) =>
  client(process.execPath, ['test/redis/failover/documented.mjs', name], nodes);
/** Debian's python3-redis is installed for this interpreter alone. */
const redisPy = (name: string, nodes: readonly NodePlace[]) =>
  client('/usr/bin/python3', ['test/redis/failover/documented.py', name], nodes);

const cli = async ({ port }: NodePlace, ...words: readonly string[]) =>
  (await run('redis-cli', ['-h', '127.0.0.1', '-p', String(port), ...words])).stdout.trim().split('\n');

async function write(clients: readonly Client[], limitMs: number): Promise<void> {
  for (const ms of await Promise.all(clients.map((one) => one('write'))))
    expectSpeed('time without a write, ms', ms as number, limitMs);
}

it('clients leave a frozen and a killed leader, and make no write twice', async () => {
  cluster = await Cluster.start();
  await allCommands(cluster.node(1));
  const frozen = await cluster.leader();
  // The worst order: the first sentinel that a client asks is the frozen one.
  const nodes = [frozen, ...cluster.nodes.filter((node) => node !== frozen)];
  const [six, five, master] = [ioredis('ioredis', nodes), ioredis('ioredis-5', nodes), redisPy('master', nodes)];
  // A client of a single node waits for that node, and for no other.
  const singles = nodes.map((node) => redisPy('one', [node]));
  const singlesWithout = (failed: NodePlace) => singles.filter((_, i) => nodes[i] !== failed);
  await write([six, five, master, ...singles], Number.POSITIVE_INFINITY);
  await until('four connections of ioredis that listen to three nodes', 60_000, async () => {
    return (await cli(frozen, 'PUBSUB', 'NUMSUB', '+switch-master'))[1] === '12';
  });

  frozen.pause();
  const waiting = singles[0]!('write');
  await Promise.all([write([six, five, ...singlesWithout(frozen)], 6_000), write([master], 13_000)]);
  frozen.resume();
  await waiting;
  const killed = await cluster.leader();
  await killed.kill();
  await write([six, master, ...singlesWithout(killed)], 3_000);
  await killed.start();
  await write(singles, 3_000);

  for (const one of [six, master, ...singles]) {
    const { acknowledged, count, sent } = (await one('count')) as Record<'acknowledged' | 'count' | 'sent', number>;
    expect(count).toBeGreaterThanOrEqual(acknowledged);
    expect(count).toBeLessThanOrEqual(sent);
  }
});

it('the same settings suit the longest script, an idle subscriber, and the usual work of redis-py', async () => {
  cluster = await Cluster.start({ size: 1 });
  await allCommands(cluster.node(1));
  const { nodes } = cluster;
  const node = ioredis('ioredis', nodes);
  expect(await node('script')).toEqual({ error: expect.stringContaining('took more than 5000 ms'), closes: 0 });
  await write([node], 1_000);
  for (const name of ['one', 'master']) expect(await redisPy(name, nodes)('work')).toBe('done');
});

it('--master-name names the master, and has no blanks', async () => {
  cluster = await Cluster.start({ size: 1, args: ['--master-name', 'shop'] });
  expect((await cli(cluster.node(1), 'SENTINEL', 'MASTERS')).slice(0, 2)).toEqual(['name', 'shop']);
  const { code, stderr } = await runProgram([
    '--master-name',
    'my shop',
    '--port',
    '0',
    '--data-dir',
    cluster.node(1).directory,
  ]);
  expect([code, stderr]).toEqual([2, expect.stringContaining('without blanks')]);
});

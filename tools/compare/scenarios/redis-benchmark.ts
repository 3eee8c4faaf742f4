/**
 * `redis-benchmark` against one `redis-server` that syncs each write, and against the leader of three nodes: commands
 * on strings, those on collections also as a share of the same server's SET, and the memory that a member of a large
 * sorted set takes.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { statusOf } from '../../../src/bench/local-cluster.js';
import type { Address } from '../../../src/client/client.js';
import { DEFAULT_VALUE } from '../plan.js';
import { outputOf, redisCli } from '../programs.js';
import { medianRateText } from '../text.js';
import { measureAlternately, type Scenario } from './scenario.js';

const clients = 50;
const keys = 100_000;
const onStrings = ['SET', 'GET', 'INCR', 'MSET'];
const onCollections = ['LPUSH', 'LPOP', 'HSET', 'SADD', 'ZADD'];
const members = 200_000;
/** The data version that has collections. A new cluster raises its version soon after the first election. */
const collectionsVersion = 6;
const raiseMs = 30_000;

export async function untilCollections(leader: Address): Promise<void> {
  for (const deadline = performance.now() + raiseMs; performance.now() < deadline; await sleep(50))
    if ((await statusOf(leader)).version.active >= collectionsVersion) return;
  throw new Error(`the cluster did not reach data version ${collectionsVersion}`);
}

/** Requests a second, by command. */
function benchmark({ host, port }: Address, pipeline: number, seconds: number): Record<string, number> {
  const names = pipeline === 1 ? [...onStrings, ...onCollections] : onStrings;
  const n = Math.round(seconds * (pipeline === 1 ? 15_000 : 150_000));
  const options = { h: host, p: port, t: names.join(), c: clients, d: DEFAULT_VALUE, r: keys, P: pipeline, n };
  const args = Object.entries(options).flatMap(([name, value]) => [`-${name}`, String(value)]);
  const output = outputOf('redis-benchmark', [...args, '--csv']);
  const found = [...output.matchAll(/^"([A-Z]+)[^"]*","([\d.]+)"/gm)];
  if (found.length !== names.length) throw new Error(`redis-benchmark says: ${output}`);
  return Object.fromEntries(found.map(([, name, rate]) => [name, Number(rate)]));
}

/** Bytes a member, by the growth of `used_memory` while a sorted set gets members of 14 bytes, in no order. */
function memberBytes(at: Address): number {
  const used = () => Number(/used_memory:(\d+)/.exec(redisCli(at, 'INFO memory'))?.[1]);
  const pair = (i: number) =>
    `${(i * 7_919) % 1_000_003} member${(Math.imul(i, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0')}`;
  const line = (n: number) => `ZADD large ${Array.from({ length: 500 }, (_, i) => pair(500 * n + i)).join(' ')}\n`;
  const before = used();
  redisCli(at, Array.from({ length: members / 500 }, (_, n) => line(n)).join(''));
  const size = redisCli(at, 'ZCARD large');
  if (Number(size) !== members) throw new Error(`ZCARD says: ${size}`);
  return (used() - before) / members;
}

export const redisBenchmark: Scenario = {
  name: 'redis-benchmark',
  title: 'redis-benchmark, 50 clients',
  programs: ['redis-server'],
  async measure(fleet, { rounds, seconds }) {
    const redis = (await fleet.get('redisDisk')).service.targets[0]!;
    const leader = (await fleet.get('three')).service.targets[0]!;
    await untilCollections(leader);
    const servers = [
      { name: 'Redis', at: redis },
      { name: 'Distributed', at: leader },
    ];
    const columns = [1, 32].flatMap((pipeline) =>
      servers.map(({ name, at }) => ({ title: `${name}, -P ${pipeline}`, at, pipeline })),
    );
    const rates = await measureAlternately(columns, rounds, async ({ at, pipeline }) =>
      benchmark(at, pipeline, seconds),
    );
    const besideSet = (command: string) =>
      rates
        .slice(0, servers.length)
        .flatMap((of) => [medianRateText(of, command), (of[command]! / of.SET!).toFixed(2)]);
    return [
      [
        ['', ...columns.map(({ title }) => title)],
        ...onStrings.map((command) => [command, ...rates.map((of) => medianRateText(of, command))]),
      ],
      [
        ['', ...servers.flatMap(({ name }) => [name, 'of its SET'])],
        ...onCollections.map((command) => [command, ...besideSet(command)]),
      ],
      [
        [`a sorted set of ${members.toLocaleString('en')}`, ...servers.map(({ name }) => name)],
        ['bytes a member', ...servers.map(({ at }) => memberBytes(at).toFixed(0))],
      ],
    ];
  },
};

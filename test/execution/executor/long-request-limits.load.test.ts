/** Real nodes at the border between rounds and threads, and at that of their memory. `FULL_SIZE=1` takes minutes. */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { RespConnection } from '../../redis/play.js';
import { newestVersion } from '../../redis/server.js';
import { Cluster, type NodePlace } from '../../support/cluster.js';

const MIB = 1024 ** 2;
const isFullSize = process.env.FULL_SIZE === '1';
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

async function ask({ port }: NodePlace, args: readonly string[]): Promise<string> {
  const connection = new RespConnection(port);
  connection.send(respRequest(args));
  return connection.reply().finally(() => connection.close());
}

/** Repeats a probe until the work is done. Returns the work's result, and the longest time of a probe in ms. */
async function beside<T>(probe: () => Promise<unknown>, work: Promise<T>): Promise<readonly [T, number]> {
  let [isDone, longestMs] = [false, 0];
  const end = (): void => {
    isDone = true;
  };
  for (work.then(end, end); !isDone; await sleep(10)) {
    const began = performance.now();
    await probe();
    longestMs = Math.max(longestMs, Math.round(performance.now() - began));
  }
  return [await work, longestMs];
}

async function started(options: Parameters<typeof Cluster.start>[0]) {
  const cluster = await Cluster.start(options);
  onTestFinished(() => cluster.stop());
  for (const node of cluster.nodes) await newestVersion(node);
  return { cluster, leader: await cluster.leader() };
}

it('a script that deletes keys by pattern delays no other write, and no client loses its lock', async () => {
  const { leader } = await started({ steady: true, args: ['--script-timeout', '300s', '--request-timeout', '60s'] });
  const keys = isFullSize ? 1_000_000 : 100_000;
  for (let from = 0; from < keys; from += 5_000)
    await ask(leader, ['MSET', ...times(5_000, (i) => [`${from + i}:${i % 3 ? 'b' : 'a'}:page`, 'v']).flat()]);
  const db = await connect(leader.address);
  const leadership = await db.election('cron', { ttlMs: isFullSize ? 5_000 : 15_000 }).campaign('me');
  const reservedMs = async () => ((await leader.status()) as { reservedMs?: number | null }).reservedMs ?? 0;
  let writesWhileReserved = 0;
  const write = async () => {
    const before = await reservedMs();
    await db.set('5:b:page', 'new');
    if (before > 0 && (await reservedMs()) > before) writesWhileReserved++;
  };
  const purge = "for _, key in ipairs(redis.call('keys', '*:a:*')) do redis.call('unlink', key) end return 1";
  const [reply, longestMs] = await beside(write, ask(leader, ['EVAL', purge, '0']));
  console.log(`purge among ${keys} keys: the longest other write took ${longestMs} ms`);
  expect([reply, await ask(leader, ['KEYS', '*:a:*']), leadership.held]).toEqual([':1\r\n', '*0\r\n', true]);
  expect(writesWhileReserved).toBeGreaterThan(2);
  await db.close();
});

it('scripts that take nearly a whole round each cause no election', async () => {
  // Each script waits for the 19 others, which takes a slow machine longer than the default timeout allows.
  const { cluster, leader } = await started({ args: ['--request-timeout', '60s'] });
  const { term } = await leader.status();
  const spin = "for i = 1, 24e5 do end return redis.call('incr', 'n')";
  const calls = isFullSize ? 50 : 5;
  const client = async (i: number) => {
    for (let n = 0; n < calls; n++) expect(await ask(cluster.nodes[i % 3]!, ['EVAL', spin, '0'])).toMatch(/^:/);
  };
  const [, longestMs] = await beside(() => ask(leader, ['PING']), Promise.all(times(20, client)));
  console.log(`medium scripts: the longest PING took ${longestMs} ms`);
  expect((await leader.status()).term).toBe(term);
});

describe('a node with 1 GiB of memory', () => {
  const container = `data:text/javascript,${encodeURIComponent(`process.constrainedMemory = () => ${1024 * MIB}`)}`;
  const small = times(100, (i) => `small${i}`);
  let cluster: Cluster;
  const anonymousMiB = () =>
    Number(/^RssAnon:\s+(\d+)/m.exec(readFileSync(`/proc/${cluster.node(1).pid}/status`, 'utf8'))![1]) >> 10;

  beforeAll(async () => {
    cluster = await Cluster.start({ size: 1, nodeArgs: ['--import', container], args: ['--request-timeout', '60s'] });
    await newestVersion(cluster.node(1));
    await ask(cluster.node(1), ['SET', 'large', 'v'.repeat(49 * MIB)]);
    for (const key of small) await ask(cluster.node(1), ['SET', key, 'v'.repeat(1e6)]);
  });
  afterAll(() => cluster.stop());

  it.each([
    ['GET of 49 MiB', ['GET', 'large'], 49 * MIB],
    ['MGET of 100 MB', ['MGET', ...small], 1e8],
    ['GETRANGE of 49 MiB', ['GETRANGE', 'large', '0', '-1'], 49 * MIB],
    ['a script that returns 100 MB', ['EVAL', "return redis.call('mget', unpack(KEYS))", '100', ...small], 1e8],
  ])('sends large replies to four clients without exceeding its memory: %s', async (title, args, bytes) => {
    const client = async () => {
      for (let n = 0; n < (isFullSize ? 4 : 1); n++) {
        const reply = await ask(cluster.node(1), args);
        expect(reply.length, reply.slice(0, 100)).toBeGreaterThan(bytes);
      }
    };
    const samples: number[] = [];
    await beside(async () => samples.push(anonymousMiB()), Promise.all(times(4, client)));
    console.log(`${title}: from ${samples[0]} to at most ${Math.max(...samples)} MiB`);
    expect(Math.max(...samples)).toBeLessThan(1024);
  });
});

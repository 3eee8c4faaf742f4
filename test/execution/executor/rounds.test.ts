/** The executor across nodes: batches, the leader's rounds, and what the node that was asked makes of them. */

import { describe, expect, it, vi } from 'vitest';
import { versions } from '../../../src/core/store/store.js';
import { Keyspace } from '../../../src/execution/commands/keyspace.js';
import { scriptTask } from '../../../src/execution/executor/long/task.js';
import { SimCluster, type SimNode, type StoreKind } from '../../../src/testing/sim/cluster.js';
import { keepPipelinesWhole } from '../../support/sim-clusters.js';

const script = (source: string, ...keys: readonly string[]) =>
  ['EVAL', source.replaceAll(' ', '\t'), keys.length, ...keys].join(' ');
const incr = (key: string) => script("return redis.call('incr', KEYS[1])", key);
const integers = (count: number) => Array.from({ length: count }, (_, i) => `(integer) ${i + 1}`);

/** Three nodes, of which the first leads. */
async function start(name: string, store: StoreKind = 'wasm'): Promise<SimCluster> {
  const cluster = new SimCluster(name, [store, 'wasm', 'wasm']);
  for (const node of cluster.nodes) cluster.start(node, node.id === 1 ? {} : { electionMs: [20_000, 30_000] });
  for (const node of cluster.nodes)
    while (!(await cluster.ask(node, 'STATUS'))?.includes(`"version":{"active":${versions.newest}`))
      await cluster.sleep(50);
  return cluster;
}

function pipeline(cluster: SimCluster, node: SimNode, lines: readonly string[]) {
  const client = cluster.client(node, 'resp');
  return Promise.all(lines.map((line) => client.ask(line)));
}

const entries = async (cluster: SimCluster) => (await cluster.status(cluster.node(1))).commit;

describe('rounds', () => {
  it.each([
    ['the leader', 1, 'wasm'],
    ['a follower', 2, 'wasm'],
    ['a follower of the TypeScript store', 2, 'js'],
  ] as const)('1,000 scripts on one key, sent to %s, run once each in fewer than 50 log entries', async (name, id, store) => {
    const cluster = await start(name, store);
    const before = await entries(cluster);
    const runs = vi.spyOn(Keyspace.prototype, 'finish');
    const lines = Array.from({ length: 1_000 }, () => incr('hot'));
    expect(await pipeline(cluster, cluster.node(id), lines)).toEqual(integers(1_000));
    expect(runs).toHaveBeenCalledTimes(1_000);
    runs.mockRestore();
    expect((await entries(cluster)) - before).toBeLessThan(50);
    expect(await cluster.ask(cluster.node(3), 'GET hot')).toBe('"1000"');
    cluster.assertHealthy();
  });

  it.each([1, 2])('600 transactions on one connection to node %i commit in at most 30 log entries', async (id) => {
    const cluster = await start('transactions');
    const before = await entries(cluster);
    const lines = Array.from({ length: 600 }, (_, i) => ['MULTI', `SET k${i} v`, `SADD keys k${i}`, 'EXEC']);
    const replies = await pipeline(cluster, cluster.node(id), lines.flat());
    expect((await entries(cluster)) - before).toBeLessThanOrEqual(30);
    expect(replies).toEqual(lines.flatMap(() => replies.slice(0, 4)));
    const read = await cluster.ask(cluster.node(id), `ENTRY ${lines.map((_, i) => `k${i}`).join(' ')}`);
    const revisions = (JSON.parse(read!).entries as [string, number][]).map(([, revision]) => revision);
    expect(revisions.every((revision, i) => revision > (revisions[i - 1] ?? 0))).toBe(true);
  });

  it('transactions get the same replies pipelined as one by one, even if they abort, fail or need a thread', async () => {
    const cluster = await start('mixed transactions');
    const long = script("for i = 1, 3000000 do end return redis.call('incr', KEYS[1])", 'n');
    const odd = [long, `EVALSHA ${'0'.repeat(40)} 0`, 'GET', 'LPUSH n a', 'BLPOP none 0', 'KEYS n', 'PING'];
    const queues = odd.flatMap((command) => ['SADD s a', command]);
    const lines = ['FLUSHALL', ...queues.flatMap((command) => ['MULTI', 'INCR n', command, 'EXEC'])];
    const client = cluster.client(cluster.node(2), 'resp');
    const single: unknown[] = [];
    for (const line of lines) single.push(await client.ask(line));
    expect(await pipeline(cluster, cluster.node(2), lines)).toEqual(single);
  });

  it('a pipeline that spans many rounds keeps its order during plain writes on every node', async () => {
    const cluster = await start('order');
    const slow = script("for i = 1, 20000 do end return redis.call('incr', KEYS[1])", 'own');
    const lines = Array.from({ length: 200 }, (_, i) => (i % 3 === 2 ? 'INCR own' : slow));
    const before = await entries(cluster);
    const [replies, ...plain] = await Promise.all([
      pipeline(cluster, cluster.node(2), lines),
      ...cluster.nodes.map(async (node) => {
        const client = cluster.client(node, 'resp');
        for (let i = 0; i < 3; i++) await client.ask('INCR plain');
        return client.ask('GET own');
      }),
    ]);
    expect(replies).toEqual(integers(200));
    expect((await entries(cluster)) - before).toBeGreaterThan(6);
    // The plain writers have not waited for the end of the scripts.
    expect(plain).not.toContain('"200"');
  });

  it.each([1, 2])('reading collections on node %i of an idle cluster appends no log entry', async (id) => {
    const cluster = await start('quiet');
    const ask = (...lines: readonly string[]) => pipeline(cluster, cluster.node(id), lines);
    await ask('HSET h f v', 'RPUSH l a', 'SADD s a', 'ZADD z 1 a', 'XADD x 1 f v', 'EXPIRE h 20');
    await ask('XGROUP CREATE x g 0', 'XREADGROUP GROUP g c STREAMS x >');
    const entriesOf = async (lines: string) => {
      await cluster.sleep(300);
      const before = await entries(cluster);
      expect((await ask(...lines.split('; '))).join()).not.toContain('ERR');
      return (await entries(cluster)) - before;
    };
    const reads = ['HGET h f', 'LRANGE l 0 -1', 'SMEMBERS s', 'ZRANGE z 0 -1', 'XRANGE x - +', 'HSCAN h 0'];
    for (const lines of [...reads, 'MULTI; HLEN h; GET k; EXEC', 'BLPOP none 0.01'])
      expect(await entriesOf(lines), lines).toBe(0);
    const clocks = ['TTL h', 'PTTL h', 'XPENDING x g - + 1', 'XINFO CONSUMERS x g'];
    for (const line of clocks) expect(await entriesOf(`MULTI; HLEN h; ${line}; EXEC`), line).toBe(1);
    await cluster.sleep(20_000);
    expect(await ask('HGET h f')).toEqual(['(nil)']);
  });

  it('read-only requests need no round', async () => {
    const cluster = await start('reads');
    await cluster.ask(cluster.node(1), 'SET key value');
    const get = script("return redis.call('get', KEYS[1])", 'key').replace('EVAL', 'EVAL_RO');
    const before = await entries(cluster);
    const client = cluster.client(cluster.node(3), 'resp');
    for (let i = 0; i < 20; i++) expect(await client.ask(get)).toBe('"value"');
    // Some empty entries let log time pass.
    expect((await entries(cluster)) - before).toBeLessThan(5);
  });

  it('a script that counts subscribers is returned to its origin node, with the rest of its run', async () => {
    const cluster = await start('questions');
    const subscriber = cluster.client(cluster.node(3), 'resp');
    await subscriber.ask('SUBSCRIBE news');
    const counts = script("redis.call('incr', 'n') return redis.call('publish', 'news', 'one') + 100");
    const replies = await pipeline(cluster, cluster.node(2), [incr('n'), counts, incr('n')]);
    expect(replies).toEqual(['(integer) 1', '(integer) 101', '(integer) 3']);
  });

  it('a request with a repeated sequence number is answered on any node without running again', async () => {
    const cluster = await start('sessions');
    const [first, second] = [cluster.client(cluster.node(2)), cluster.client(cluster.node(3))];
    const session = (await first.ask('SESSION'))!.split(' ')[1];
    await second.ask(`SESSION ${session}`);
    const line = (sequence: number, source: string) => `SEQ ${sequence} EVAL "${source}" 0`;
    const short = line(1, "return redis.call('incr', 'n')");
    const long = line(2, "redis.call('incr', 'n') return ('x'):rep(2000)");
    expect([await first.ask(short), await second.ask(short)]).toEqual(['(integer) 1', '(integer) 1']);
    expect(await first.ask(long)).toHaveLength(2_002);
    expect(await second.ask(long)).toBe(`"${'x'.repeat(2_000)}"`);
    expect(await second.ask('SEQ 3 EVALSHA 00 0')).toMatch(/^ERR no-script /);
    expect(await second.ask('SEQ 4 ORDERED DECR n')).toBe('(integer) 1');
  });

  it('a script gets UNKNOWN if it may have reached the leader, and CLUSTERDOWN if it cannot have', async () => {
    const cluster = await start('outcomes');
    const client = cluster.client(cluster.node(1), 'resp');
    cluster.partition(cluster.node(1));
    expect(await client.ask(incr('n'))).toMatch(/^UNKNOWN /);
    expect(await client.ask(incr('never'))).toMatch(/^ERR CLUSTERDOWN .*nothing was done$/);
    cluster.heal();
    await cluster.leader(60_000);
    // The node has closed the connection while it had no leader.
    expect(await pipeline(cluster, cluster.node(1), [incr('never')])).toEqual(['(integer) 1']);
  });

  it('the leader keeps serving after its own batch times out while waiting for a round', async () => {
    const cluster = await start('given up');
    const leader = cluster.node(1);
    const ends = cluster.nodes.map((node) => node.slowDisk(8_000, 8_000));
    void cluster.ask(leader, 'SET slow 1');
    await cluster.sleep(50);
    for (const end of ends) end();
    expect(await pipeline(cluster, leader, [incr('n')])).toEqual([expect.stringMatching(/^UNKNOWN /)]);
    await cluster.sleep(10_000);
    cluster.assertHealthy();
    expect(await pipeline(cluster, leader, [incr('other')])).toEqual(['(integer) 1']);
  });

  it('the first scripts of a run are answered before the later scripts have run', async () => {
    const cluster = await start('early replies');
    keepPipelinesWhole(cluster);
    const client = cluster.client(cluster.node(1), 'resp');
    const runs = vi.spyOn(Keyspace.prototype, 'finish');
    const slow = script("for i = 1, 50000 do end return redis.call('incr', KEYS[1])", 'n');
    const ahead = await Promise.all(
      Array.from({ length: 40 }, (_, i) => client.ask(slow).then(() => runs.mock.calls.length - i)),
    );
    runs.mockRestore();
    expect(Math.max(...ahead)).toBeLessThan(25);
  });

  it('long replies are sent before their run has finished', async () => {
    const cluster = await start('long replies');
    await pipeline(cluster, cluster.node(2), ['SETRANGE big 500000 x']);
    const lines = Array.from({ length: 12 }, () => script("return redis.call('get', 'big')"));
    const replies = await pipeline(cluster, cluster.node(2), [...lines, incr('n')]);
    expect(new Set(replies.slice(0, -1)).size).toBe(1);
    expect(replies.at(-1)).toBe('(integer) 1');
  });
});

it('a rate-limiter script that sums 5,000 entries for ten clients runs without a worker thread', async () => {
  const cluster = new SimCluster('limiter', ['wasm']);
  cluster.startAll();
  const entries = Array.from({ length: 5_000 }, (_, n) => `${n} ${n}:1`).join(' ');
  while ((await cluster.ask(cluster.node(1), `ZADD window ${entries}`)) !== '(integer) 5000') await cluster.sleep(50);
  const onThread = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
  const sum = `local used = 0
    for _, entry in ipairs(redis.call('zrange', KEYS[1], 0, -1)) do used = used + tonumber(entry:match(':(%d+)')) end
    redis.call('zadd', KEYS[1], used, used .. ':1') return used`;
  const replies = Array.from({ length: 10 }, () => cluster.client(cluster.node(1), 'resp').ask(script(sum, 'window')));
  expect((await Promise.all(replies)).sort().at(-1)).toBe('(integer) 5009');
  expect(onThread).not.toHaveBeenCalled();
  onThread.mockRestore();
});

it('clients are served in turn when each script fills a whole round', async () => {
  const cluster = new SimCluster('in turn', ['wasm']);
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'HSET ready a 1')) !== '(integer) 1') await cluster.sleep(50);
  cluster.node(1).slowDisk(50, 50);
  const medium = script("string.rep('x', 16e6) return redis.call('incr', 'n')");
  const gaps: number[] = [];
  const calls = async () => {
    const client = cluster.client(cluster.node(1), 'resp');
    for (let last = 0; gaps.length < 80; ) {
      const position = Number((await client.ask(medium))!.slice('(integer) '.length));
      gaps.push(position - last);
      last = position;
    }
  };
  // The first client gets a batch of its own.
  await Promise.all([calls(), ...Array.from({ length: 19 }, () => cluster.sleep(20).then(calls))]);
  expect(Math.max(...gaps)).toBeLessThan(30);
  expect(gaps.slice(25).filter((gap) => gap < 10)).toEqual([]);
});

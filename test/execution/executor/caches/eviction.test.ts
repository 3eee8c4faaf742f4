/** Eviction on simulated clusters: what goes, what stays, and which writes fail. */

import { describe, expect, it, vi } from 'vitest';
import { Raft } from '../../../../src/core/raft/raft.js';
import { cacheGoal } from '../../../../src/core/replica/membership/changes.js';
import { nextLimitIn } from '../../../../src/core/replica/settings.js';
import { isRound } from '../../../../src/core/store/rounds.js';
import type { StoreOptions } from '../../../../src/core/store/store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { Evictor } from '../../../../src/execution/executor/caches/evictor.js';
import type { SimClient } from '../../../../src/testing/sim/client.js';
import { type SimCluster, simulate } from '../../../../src/testing/sim/sim.js';
import { inCluster, tapped } from '../../../client/coordination/support.js';
import { fake } from '../../../support/fake.js';

const MIB = 1024 ** 2;
const value = 'v'.repeat(950);
const numbered = (n: number): string => String(n).padStart(7, '0');

async function request(cluster: SimCluster, fields: object): Promise<string | undefined> {
  return cluster.ask(await cluster.leader(), `@cluster ${JSON.stringify(fields)}`);
}

const declare = (cluster: SimCluster, prefix: string, evicts = true) =>
  request(cluster, { request: 'cache', evicts, ...(prefix && { prefix: btoa(prefix) }) });

interface Scene {
  readonly cluster: SimCluster;
  /** RESP, on a follower if there is one. */
  readonly client: SimClient;
  readonly stores: readonly WasmStore[];
  count(prefix: string): Promise<number>;
}

/** Runs a program on a cluster with the cache `c/`, whose replicas have to be equal afterwards. */
function withCache(limitMiB: number, program: (scene: Scene) => Promise<void>, nodes = 3): Promise<void> {
  const stores: WasmStore[] = [];
  const makeStore = (options: StoreOptions) => stores[stores.push(new WasmStore(options)) - 1]!;
  return inCluster(
    async (cluster) => {
      expect(await declare(cluster, 'c/')).toBe('{"done":true}');
      const follower = cluster.node(((await cluster.leader()).id % nodes) + 1);
      const count = async (prefix: string) => Number((await cluster.ask(follower, `COUNT ${prefix}`))!.slice(10));
      await program({ cluster, client: cluster.client(follower, 'resp'), stores, count });
      await cluster.sleep(500);
      expect(new Set(stores.map((store) => store.stats().stateHash)).size).toBe(1);
    },
    { nodes, options: { memoryLimitBytes: limitMiB * MIB, makeStore } },
  );
}

/** Sends commands, in batches. Returns the errors. */
async function send(client: SimClient, count: number, line: (n: number) => string, together = 50): Promise<string[]> {
  const replies: (string | undefined)[] = [];
  for (let n = 0; n < count; n++) {
    if ((n + 1) % together === 0 || n + 1 === count) replies.push(await client.ask(line(n)));
    else client.send(line(n), (reply) => void replies.push(reply));
  }
  return replies.map((reply) => reply ?? 'UNKNOWN').filter((reply) => /^(ERR|UNKNOWN)/.test(reply));
}

const sets = (prefix: string) => (n: number) => `SET ${prefix}${numbered(n)} ${value}`;

describe('a full cache', () => {
  it.each([
    ['strings', 12_000, 50, sets('c/')],
    ['strings, an entry of which exceeds the headroom', 12_000, 2_000, sets('c/')],
    ['MSET', 6_000, 50, (n: number) => `MSET c/a${n} ${value} c/b${n} ${value}`],
    ['small hashes', 12_000, 500, (n: number) => `HSET c/${n} f ${value}`],
    ['lists with pages', 600, 20, (n: number) => `RPUSH c/${n}${` ${value}`.repeat(20)}`],
    ['lists that grow while they are evicted', 12_000, 200, (n: number) => `RPUSH c/${n % 50} ${value}`],
  ])(
    'accepts %s without an error, and stays close to the memory limit',
    { tags: ['slow'] },
    (_, writes, together, line) =>
      withCache(4, async ({ client, count, stores }) => {
        expect(await send(client, 1_000, sets('durable/'))).toEqual([]);
        expect(await send(client, writes, line, together)).toEqual([]);
        expect(await count('durable/')).toBe(1_000);
        expect(stores[0]!.stats().logicalBytes / MIB).toSatisfy((used: number) => used > 3.5 && used <= 4);
      }),
  );

  it(
    'evicts for a write even while space is claimed for a larger write that is never retried',
    { tags: ['slow'] },
    () =>
      withCache(4, async ({ cluster, client }) => {
        const leader = await cluster.leader();
        await send(client, 4_500, sets('c/'));
        const defers = vi.spyOn(Evictor.prototype, 'defers');
        client.send('SETRANGE c/large 1000000 x', () => {});
        await cluster.until(() => defers.mock.results.length > 0);
        cluster.partition(cluster.node((leader.id % 3) + 1));
        const rounds = vi.spyOn(Evictor.prototype, 'beginRound');
        expect(await cluster.ask(leader, `SET c/medium ${'v'.repeat(900_000)}`)).toBe('OK');
        expect(rounds.mock.calls.length).toBeLessThan(20);
        vi.restoreAllMocks();
        cluster.heal();
        await cluster.sleep(5_000);
      }),
  );

  it('returns a disk-full error when a full disk prevents eviction', () =>
    withCache(
      2,
      async ({ cluster, client }) => {
        const { disk } = cluster.node(1);
        await send(client, 2_500, sets('c/'));
        // Deletions still have space, so requests reach a round.
        disk.capacity = 2 ** 40;
        disk.capacity -= disk.free('/data') - MIB;
        while ((await client.ask(`SET c/same ${value}`)) === 'OK');
        const write = `HSET c/large f ${'v'.repeat(300_000)}`;
        expect(await client.ask(write)).toContain('MISCONF');
        disk.capacity = Number.POSITIVE_INFINITY;
        await cluster.sleep(60_000);
        expect(await client.ask(write)).toBe('(integer) 1');
      },
      1,
    ));

  it('evicts keys for a write that arrives before a restarted node has replayed the cache declaration', () =>
    inCluster(
      async (cluster) => {
        const node = cluster.node(1);
        await declare(cluster, 'c/');
        await send(cluster.client(node), 2_500, sets('c/'));
        cluster.crash(node, 'kill');
        node.slowDisk(100, 100);
        cluster.restart(node);
        let reply: string | undefined;
        for (; reply === undefined; await cluster.sleep(5))
          reply = await cluster.client(node).ask(`SET c/large ${'v'.repeat(200_000)}`);
        expect(reply).toBe('OK');
      },
      { nodes: 1, options: { memoryLimitBytes: 2 * MIB, snapshotLogBytes: 64 * MIB } },
    ));

  it('computes no evictions during a leadership transfer, when none can be appended', () =>
    withCache(2, async ({ cluster, client }) => {
      const successor = ((await cluster.leader()).id % 3) + 1;
      const { propose } = Raft.prototype;
      let refused = 0;
      const spy = vi.spyOn(Raft.prototype, 'propose').mockImplementation(function (this: Raft, proposal) {
        if (refused === 0 && isRound(proposal.record)) this.transfer(successor);
        const index = propose.call(this, proposal);
        if (index === undefined && isRound(proposal.record)) expect(++refused).toBeLessThan(10);
        return index;
      });
      expect(await send(client, 3_000, sets('c/')).finally(() => spy.mockRestore())).toEqual([]);
      expect(refused).toBe(1);
    }));

  it(
    'accepts a pipeline of cache writes that is larger than the space left by non-cache data',
    { tags: ['slow'] },
    () =>
      withCache(4, async ({ cluster, client }) => {
        await send(client, 3_650, sets('d/'));
        await cluster.sleep(1_100);
        expect(await send(client, 200, (n) => `SET c/${n} ${'v'.repeat(16_000)}`, 200)).toEqual([]);
      }),
  );

  it('accepts large values during a flood of small ones', { tags: ['slow'] }, () =>
    withCache(32, async ({ cluster, client }) => {
      await send(client, 32_000, sets('c/old'), 1_000);
      const flood = send(cluster.client(await cluster.leader(), 'resp'), 30_000, sets('c/new'), 1_000);
      expect(await send(client, 12, (n) => `SETRANGE c/large${n} ${3 * MIB} x`, 1)).toEqual([]);
      expect(await flood).toEqual([]);
    }),
  );

  it('evicts for a long script that has reserved all its keys', { tags: ['slow'] }, () =>
    withCache(8, async ({ client, count }) => {
      await send(client, 9_000, sets('c/'));
      const script = `redis.call('keys','*')for\ti=1,3000\tdo\tredis.call('set','d/'..i,ARGV[1])end\tfor\ti=1,3e6\tdo\tend`;
      expect(await client.ask(`EVAL ${script} 0 ${value}`)).toBe('(nil)');
      expect(await count('d/')).toBe(3_000);
    }),
  );

  it.each([
    ['SET', sets('d/')],
    ['HSET', (n: number) => `HSET d/${n} f ${value}`],
  ])('non-cache writes evict cache keys, so %s fails only once the cache is empty', { tags: ['slow'] }, (_, line) =>
    withCache(2, async ({ client, count }) => {
      await send(client, 3_000, sets('c/'));
      let written = 0;
      for (; (await send(client, 10, (n) => line(written + n))).length === 0; written += 10);
      expect(await count('c/')).toBe(0);
      expect(await count('d/')).toBeGreaterThanOrEqual(Math.max(written, 1_500));
      expect(await client.ask(line(1e6))).toMatch(/^ERR OOM /);
    }),
  );

  it.each(['SET c/page', 'HSET c/page f'])('evicts nothing for a %s that cannot fit', { tags: ['slow'] }, (command) =>
    withCache(4, async ({ client, count }) => {
      await send(client, 3_200, sets('d/'));
      await send(client, 10_000, (n) => `SET c/${n} 1`);
      const before = await count('c/');
      expect(await client.ask(`${command} ${'v'.repeat(1e6)}`)).toMatch(/^ERR OOM /);
      expect([await count('c/'), before > 9_000]).toEqual([before, true]);
      expect(await client.ask(`${command} ${'v'.repeat(7e5)}`)).not.toMatch(/^ERR/);
    }),
  );

  it("never evicts the client library's locks, even if all keys are declared a cache", () =>
    withCache(1, async ({ cluster, client, count }) => {
      await declare(cluster, '');
      const { db } = tapped(cluster);
      await db.election('scheduler').campaign('me');
      await client.ask('SET schedule 1');
      expect(await send(client, 5_000, sets('any/'))).toEqual([]);
      expect([await count('schedule'), await count('scheduler')]).toEqual([1, 1]);
      await db.close();
    }));

  it('never evicts a leased key, which would get a second owner', () =>
    withCache(1, async ({ client }) => {
      const lease = (key: string, id: string) => client.ask(`LEASE c/${key} up ${id.repeat(24)} 600000 NX`);
      for (const key of ['leased', 'detached']) await lease(key, 'a');
      await client.ask('SET c/detached plain');
      expect(await send(client, 5_000, sets('c/'))).toEqual([]);
      expect([await lease('leased', 'b'), await lease('detached', 'b')]).toEqual(['(nil)', 'OK']);
    }));

  it('shrinks automatically when the memory limit is lowered, and watchers see the evictions as deletions', () =>
    withCache(4, async ({ cluster, client, count, stores }) => {
      await send(client, 3_000, sets('c/'));
      await cluster.sleep(100);
      const { revision } = stores[0]!.stats();
      await request(cluster, { request: 'limit', bytes: MIB });
      await cluster.sleep(500);
      expect(await count('c/')).toBeLessThan(1_000);
      expect(await cluster.ask(cluster.node(1), `CHANGES AFTER ${revision} c/`)).toContain('[["delete","c/');
    }));

  it.each(['SET c/n', 'RPUSH c/n'])(
    'evicts keys for a %s that is logged directly after the memory limit is lowered',
    { tags: ['slow'] },
    (command) =>
      withCache(4, async ({ cluster, client }) => {
        await send(client, 3_000, sets('c/'));
        const leader = await cluster.leader();
        const writer = cluster.client(leader, 'resp');
        const replies: (string | undefined)[] = [];
        cluster.client(leader).send(`@cluster {"request":"limit","bytes":${MIB}}`, () => {});
        await cluster.until(() => leader.lines.some((line) => line.includes('the memory limit becomes')));
        for (let n = 0; n < 20; n++) writer.send(`${command}${n} ${value}`, (reply) => replies.push(reply));
        await cluster.until(() => replies.length === 20);
        expect(replies.filter((reply) => reply !== 'OK' && reply !== '(integer) 1')).toEqual([]);
      }),
  );

  it('is no longer evicted once its declaration is removed', () =>
    withCache(1, async ({ cluster, client, count }) => {
      await send(client, 2_000, sets('c/'));
      await declare(cluster, 'c/', false);
      const before = await count('c/');
      expect((await send(client, 200, sets('d/'))).at(-1)).toMatch(/^ERR OOM /);
      expect(await count('c/')).toBe(before);
    }));
});

describe('a lowered memory limit', () => {
  const pairs = (n: number) => Array.from({ length: 3_000 }, (_, i) => ` c/${n}.${i} 1`).join('');
  const limits = (stores: readonly WasmStore[]) => stores.map((store) => store.stats().limitBytes / MIB);

  it('neither refuses nor delays writes while the cache shrinks', { tags: ['slow'] }, () =>
    withCache(
      64,
      async ({ cluster, client, stores }) => {
        await send(client, 12, (n) => `MSET${pairs(n)}`, 1);
        await send(client, 80, (n) => `SET c/large${n} ${value.repeat(500)}`, 1);
        const lowered = request(cluster, { request: 'limit', bytes: 4 * MIB });
        let written = 0;
        for (; stores[0]!.stats().logicalBytes > 4 * MIB; written++)
          expect(await client.ask(written % 2 ? `HSET s/${written} f 1` : `SET s/${written} 1`)).not.toMatch(/^ERR/);
        expect(written).toBeGreaterThan(2);
        expect(await lowered).toBe('{"done":true}');
      },
      1,
    ),
  );

  it('still takes effect after a leader change, while writes continue', { tags: ['slow'] }, () =>
    withCache(4, async ({ cluster, client, stores }) => {
      await send(client, 12, (n) => `MSET${pairs(n)}`, 1);
      const leader = await cluster.leader();
      void request(cluster, { request: 'limit', bytes: MIB });
      await cluster.until(() => stores.some((store) => nextLimitIn(store)));
      cluster.partition(leader);
      expect(limits(stores)).toEqual([4, 4, 4]);
      expect(await send(client, 1_000, sets('c/new'))).toEqual([]);
      expect(limits(stores)).toContain(1);
      cluster.heal();
      await cluster.sleep(10_000);
    }),
  );

  it('takes effect even if non-cache data alone exceeds it', () =>
    withCache(4, async ({ cluster, client, count }) => {
      await send(client, 3_000, (n) => sets(n % 2 ? 'c/' : 'd/')(n));
      expect(await request(cluster, { request: 'limit', bytes: MIB })).toBe('{"done":true}');
      expect([await count('c/'), await client.ask('SET a 1')]).toEqual([0, expect.stringMatching(/^ERR OOM/)]);
    }));
});

describe('eviction', () => {
  it('removes the least recently written keys across all caches', () =>
    withCache(4, async ({ cluster, client, count }) => {
      await declare(cluster, 'old/');
      await send(client, 1_000, sets('old/'));
      await send(client, 7_000, sets('c/'));
      expect(await count('old/')).toBeLessThan(50);
      expect(await count('c/0006')).toBe(1_000);
    }));

  it.each([
    ['SET c/hot# 1', 'GET c/hot#'],
    ['SET c/hot# 1', 'MGET absent c/hot#'],
    ['SET c/hot# 1', "EVAL return(redis.call('get','c/hot#')) 0"],
    ['HSET c/hot# f 1', 'HGET c/hot# f'],
  ])('spares keys that are read on a follower: %s, %s', { tags: ['slow'] }, (write, read) =>
    withCache(2, async ({ cluster, client, count }) => {
      await send(client, 100, (n) => write.replace('#', String(n)));
      for (let lap = 0; lap < 6; lap++) {
        await send(client, 50, (n) => read.replace('#', String(n)));
        await cluster.sleep(20);
        await send(client, 1_500, sets(`c/scan${lap}/`));
      }
      expect(await count('c/hot')).toBe(50);
    }),
  );

  it.each([
    ['a lower limit', { request: 'limit', bytes: 3 * MIB }],
    ['a higher limit', { request: 'limit', bytes: 6 * MIB }],
    ['another leader', { request: 'transfer' }],
  ])('spares keys that were read before %s', { tags: ['slow'] }, (_, change) =>
    withCache(5, async ({ cluster, client, count }) => {
      const reader = cluster.client(await cluster.leader(), 'resp');
      await send(client, 200, sets('c/hot'));
      await send(client, 2_500, sets('c/cold'));
      for (let lap = 0; lap < 3; lap++, await cluster.sleep(200))
        await send(reader, 200, (n) => `GET c/hot${numbered(n)}`);
      await request(cluster, change);
      await client.ask('GET c/hot0000000');
      await send(client, 5_000, sets('c/new'));
      expect(await count('c/hot')).toBe(200);
    }),
  );

  it('examines about the same number of keys with or without a million non-cache keys', {
    tags: ['slow'],
  }, async () => {
    const keysExamined: number[] = [];
    for (const others of [0, 1_000_000]) {
      const program = async ({ cluster, client, stores }: Scene) => {
        const pairs = (n: number) => Array.from({ length: 5_000 }, (_, i) => ` ${n % 2 ? 'a' : 'z'}${n}.${i} 1`);
        await send(client, others / 5_000, (n) => `MSET${pairs(n).join('')}`, 4);
        await send(client, 20_000, sets('c/a'), 500);
        await request(cluster, { request: 'limit', bytes: stores[0]!.stats().logicalBytes });
        await cluster.sleep(500);
        const spies = (['sampleKeys', 'keys', 'read'] as const).map((name) => vi.spyOn(stores[0]!, name));
        expect(await send(client, 20_000, sets('c/b'))).toEqual([]);
        const results = spies.flatMap(({ mock }) => mock.results as { value?: { length?: number } }[]);
        keysExamined.push(results.reduce((sum, { value }) => sum + (value?.length ?? 1), 0));
      };
      await withCache(256, program, 1);
    }
    expect(keysExamined[0]).toSatisfy((keys: number) => keys > 20_000 && keys < 8 * 20_000);
    expect(keysExamined[1]).toBeLessThan(1.2 * keysExamined[0]!);
  });
});

it('every node reports the statistics of each cache', () =>
  withCache(2, async ({ cluster, client, count, stores }) => {
    await declare(cluster, 'c/5/');
    await send(client, 20_000, (n) => `SET c/${(n * 7_919) % 50_021} ${'v'.repeat(n % 150)}`, 1_000);
    await send(client, 100, sets('c/5/'));
    await client.ask(`RPUSH c/5/list${` ${value}`.repeat(100)}`);
    for (const read of ['GET c/5/0000001', 'MGET c/5/0000002 c/5/no c/no d', 'LLEN c/5/list', 'HGET c/5/no f'])
      await client.ask(read);
    await cluster.sleep(1_100);
    const near = (wanted: number) => expect.toSatisfy((found: number) => Math.abs(found / wanted - 1) < 0.05);
    const keys = (await count('c/')) - 101;
    for (const id of [1, 2, 3])
      expect(JSON.parse((await cluster.ask(cluster.node(id), 'METRICS'))!)).toMatchObject({
        distributed_cache_keys: { '0:c/': near(keys), '0:c/5/': 101 },
        distributed_cache_bytes: { '0:c/': near(stores[0]!.stats().logicalBytes - 210_000), '0:c/5/': near(210_000) },
        distributed_cache_hits_total: { '0:c/': 0, '0:c/5/': 3 },
        distributed_cache_misses_total: { '0:c/': 1, '0:c/5/': 2 },
        distributed_cache_evictions_total: { '0:c/': 20_000 - keys, '0:c/5/': 0 },
      });
  }));

it('the JavaScript store also evicts cache keys', async () => {
  await simulate({ store: 'js', options: { memoryLimitBytes: MIB } }, async (cluster) => {
    while ((await declare(cluster, 'c/')) !== '{"done":true}') await cluster.sleep(100);
    expect(await send(cluster.client(cluster.node(1)), 3_000, sets('c/'))).toEqual([]);
  });
});

it('changing the caches preserves settings that this version does not know', () => {
  const verdict = cacheGoal(fake({ system: () => Buffer.from('{"caches":["b"],"later":1}') }), 'a', true)([]);
  expect(verdict.kind === 'step' && String(verdict.settings?.settings)).toBe('{"caches":["a","b"],"later":1}');
});

it.each([
  [200, 'big'],
  [200, 'large'],
  [600, 'hot0000300:'],
])(
  'a large write evicts an unread large value instead of %i hot keys (other keys named %s)',
  { tags: ['slow'] },
  (hotKeys, name) =>
    withCache(32, async ({ client, count }) => {
      expect(await send(client, 15, (n) => `SET kept${n} ${'v'.repeat(MIB)}`, 1)).toEqual([]);
      expect(await send(client, hotKeys, (n) => `SET c/hot${numbered(n)} ${value}${value}`)).toEqual([]);
      for (let n = 0; n < 12; n++) {
        await send(client, hotKeys, (n) => `GET c/hot${numbered(n)}`);
        expect(await client.ask(`SET c/${name}${n} ${'v'.repeat(3 * MIB)}`)).toBe('OK');
      }
      const large = await count(`c/${name}`);
      expect([large < 6, (await count('c/')) - large]).toEqual([true, hotKeys]);
    }),
);

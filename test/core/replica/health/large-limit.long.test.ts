/** Memory limits above 3 GiB on simulated clusters, whose heaps claim to hold only 1 MiB of keys. */
import { expect, it } from 'vitest';
import { arenaBytes, arenaLimit } from '../../../../src/core/replica/health/memory.js';
import type { StoreOptions } from '../../../../src/core/store/store.js';
import { WasmStore } from '../../../../src/core/store/wasm-store.js';
import { MIB } from '../../../../src/shared/base/sizes.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { change } from '../../../support/sim-clusters.js';

const GIB = 1024 * MIB;
const tooMany = /OOM there are too many keys, and a higher memory limit does not help/;
const value = 'v'.repeat(500);
const times = <T>(count: number, make: (n: number) => T): T[] => Array.from({ length: count }, (_, n) => make(n));

async function started(memoryGiB: readonly number[], memoryLimitBytes = 2 * GIB) {
  const stores: WasmStore[] = [];
  const heap = { capacity: MIB };
  const makeStore = (options: StoreOptions) => {
    const store = new WasmStore({ ...options, arenas: { ...options.arenas!, heapBudgetBytes: stores.length * MIB } });
    stores.push(store);
    const capacity = (isResident?: boolean) => (isResident ? heap.capacity : 0);
    return Object.assign(store, { capacity });
  };
  const cluster = new SimCluster(
    'large',
    memoryGiB.map(() => 'wasm'),
    { makeStore, memoryLimitBytes },
  );
  for (const node of cluster.nodes) cluster.start(node, { memoryBytes: memoryGiB[node.id - 1]! * GIB });
  const client = cluster.client(await cluster.leader(), 'resp');
  await cluster.sleep(3_000);
  /** Returns the errors. */
  const send = async (lines: readonly string[]): Promise<string[]> => {
    const replies: (string | undefined)[] = [];
    for (const line of lines) client.send(line, (reply) => void replies.push(reply));
    await client.ask('PING');
    return replies.map((reply) => reply ?? 'UNKNOWN').filter((reply) => /^(ERR|UNKNOWN)/.test(reply));
  };
  const limit = (gib: number) => change(cluster, { request: 'limit', bytes: gib * GIB });
  return { cluster, client, stores, heap, send, limit, stats: () => stores[0]!.stats() };
}

/** A cluster whose leader has lowered the resident limit to 1 MiB. */
async function crowded() {
  const scene = await started([16, 16, 16]);
  expect(await scene.limit(8)).toEqual({ done: true });
  expect(await scene.send(times(6_000, (n) => `SET old${n} ${value}`))).toEqual([]);
  await scene.cluster.until(() => scene.stats().residentLimitBytes === MIB);
  return scene;
}

it('a process with twice as much memory as the memory limit has enough arena space', () => {
  expect([1, 4.4, 5.9].map((gib) => arenaBytes(gib * GIB))).toEqual([0, 0, 0]);
  for (const gib of [3.1, 4, 8, 16, 32])
    expect(arenaLimit(arenaBytes(2 * gib * GIB))).toBeGreaterThanOrEqual(gib * GIB);
});

it.each([
  [[16, 16, 8], /^node 3 is too small for a limit above 43..MiB; give it 16GiB of memory$/],
  [[16, 5, 16], /^node 2 is too small for a limit above 3GiB; give it 16GiB of memory, and/],
])('nodes of %j GiB refuse a limit of 8 GiB, and accept 3 GiB', async (memoryGiB, error) => {
  const { limit, stats } = await started(memoryGiB);
  expect(await limit(8)).toMatchObject({ error: expect.stringMatching(error) });
  expect(await limit(3)).toEqual({ done: true });
  expect(stats().residentLimitBytes).toBe(0);
});

it.each([
  [16, 8 * GIB, 3 * GIB],
  [5, 3 * GIB, 0],
])('a node with %i GiB that is bootstrapped with an 8 GiB limit gets limits that fit', async (gib, limitBytes, residentLimitBytes) => {
  expect((await started([gib], 8 * GIB)).stats()).toMatchObject({ limitBytes, residentLimitBytes });
});

it('a leader refuses a large limit until every member has reported its memory', async () => {
  const { cluster, limit } = await started([16, 16, 16]);
  const old = await cluster.leader();
  const silent = cluster.nodes.find((node) => node !== old)!;
  for (const node of [silent, old]) cluster.powerOff(node);
  old.host.restart();
  cluster.start(old, { memoryBytes: 16 * GIB });
  await cluster.sleep(5_000);
  expect(await limit(8)).toMatchObject({ error: expect.stringContaining(`node ${silent.id} has not reported`) });
});

it('at the resident limit, every write path refuses new keys, but queues can still be drained', async () => {
  const { cluster, client, stores, heap, send, stats } = await crowded();
  expect(await send([`SET large ${'v'.repeat(900_000)}`, 'RPUSH jobs a b'])).toEqual([]);
  expect((await send(times(9_000, (n) => `SET ${n} 1`))).at(-1)).toMatch(tooMany);
  const swap = (keys: number) => `EVAL redis.call('DEL','large')for\ti=1,(${keys})do\tredis.call('SET','n'..i,'')end 0`;
  for (const line of ['HSET new f v', 'MSET x 1 y 2', swap(2_500), swap(13_000)])
    expect(await client.ask(line), line).toMatch(tooMany);
  expect(MIB - stats().residentBytes).toSatisfy((left: number) => left >= 0 && left < 64);
  await cluster.until(() => cluster.node(1).lines.some((line) => line.includes('there are too many keys')));
  expect(
    await send([
      `APPEND old1 ${value}`,
      'SET old2 1',
      'LMOVE jobs active LEFT RIGHT',
      'DEL old3 old4 old5',
      'HSET new f v',
    ]),
  ).toEqual([]);
  heap.capacity = 2 * MIB;
  await cluster.until(() => stats().residentLimitBytes === 2 * MIB);
  expect(await send([swap(13_000)])).toEqual([]);
  await cluster.sleep(1_000);
  expect(new Set(stores.map((store) => `${store.stats().stateHash} ${store.stats().residentBytes}`)).size).toBe(1);
  expect(new Set(stores.map((store) => store.stats().arenaBytes)).size).toBeGreaterThan(1);
  cluster.assertHealthy();
});

it('a cache evicts when keys fill the resident limit, and stays nearly full', async () => {
  const { cluster, client, send, stats } = await crowded();
  await change(cluster, { request: 'cache', evicts: true, prefix: btoa('c/') });
  for (const write of [`SET c/a# ${value}`, 'SET c/b# 1', `HSET c/c# f ${value}`, 'SADD c/d# 1'])
    for (let at = 0; at < 6_000; at += 200)
      expect(await send(times(200, (n) => write.replace('#', `${at + n}`))), write).toEqual([]);
  expect(stats().residentBytes / MIB).toSatisfy((share: number) => share > 0.85 && share <= 1);
  expect(await client.ask('EXISTS old0 old5999')).toBe('(integer) 2');
  cluster.assertHealthy();
});

it('a cache of a few large values does not suppress the warning about too many other keys', async () => {
  const { cluster, send, stats } = await crowded();
  await change(cluster, { request: 'cache', evicts: true, prefix: btoa('c/') });
  expect(await send([`SET c/large ${'v'.repeat(200_000)}`])).toEqual([]);
  for (let at = 0; stats().residentBytes < 0.88 * MIB; at += 200) await send(times(200, (n) => `SET ${at + n} 1`));
  await cluster.until(() => cluster.node(1).lines.some((line) => line.includes('nearly too many keys')));
});

it('a cache with a low resident limit accepts a burst of small keys after large values', async () => {
  const { cluster, send, stats } = await crowded();
  await change(cluster, { request: 'cache', evicts: true, prefix: btoa('c/') });
  for (let at = 0; stats().residentBytes < 0.88 * MIB; at += 200) await send(times(200, (n) => `SET ${at + n} 1`));
  for (let n = 0; n < 50; n++) expect(await send([`SET c/large${n} ${'v'.repeat(40_000)}`])).toEqual([]);
  await cluster.sleep(2_000);
  expect(await send(times(4_000, (n) => `SET c/${n} 1`))).toHaveLength(0);
});

it('no key is evicted for a write that would not fit even after eviction', async () => {
  const { cluster, client, send } = await crowded();
  await change(cluster, { request: 'cache', evicts: true, prefix: btoa('c/') });
  expect(await send([`SET c/large ${'v'.repeat(900_000)}`])).toEqual([]);
  expect(await client.ask("EVAL for\ti=1,(9000)do\tredis.call('SET',i,'')end 0")).toMatch(tooMany);
  expect(await client.ask('EXISTS c/large')).toBe('(integer) 1');
});

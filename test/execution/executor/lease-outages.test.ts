/** A lease outlives an outage, in which nobody could renew it. */
import { expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import type { NodeRuntime } from '../../../src/node/server/main.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';

const id = 'a'.repeat(24);
const hourMs = 3_600_000;
const replicaOf = (node: SimNode) => (node.running as NodeRuntime | undefined)?.replica;

async function started(size = 3, options = {}) {
  const cluster = new SimCluster('lease outages', Array(size).fill('wasm'), options);
  cluster.onWarning = () => {};
  cluster.startAll();
  await cluster.leader();
  await cluster.sleep(2_000);
  const db = cluster.db({ timeoutMs: 60_000 });
  const play = async <T>(promise: Promise<T>): Promise<T> => {
    let isSettled = false;
    promise.catch(() => {}).then(() => (isSettled = true));
    await cluster.until(() => isSettled, 120_000);
    return promise;
  };
  const lease = (key: string, ttlMs: number, client: Db = db) => client.command('LEASE', key, 'v', id, `${ttlMs}`);
  return { cluster, db, play, lease };
}

async function stopFor(cluster: SimCluster, ms: number, nodes = cluster.nodes): Promise<void> {
  for (const node of nodes) cluster.powerOff(node);
  await cluster.sleep(ms);
  for (const node of nodes) cluster.restart(node);
}

const freezeFor = (how: 'suspend' | 'pause') => async (cluster: SimCluster, ms: number) => {
  for (const { host } of cluster.nodes) host[how]();
  await cluster.sleep(ms);
  for (const { host } of cluster.nodes) host.resume();
};

const outages = {
  stop: stopFor,
  'stop of a majority': (cluster: SimCluster, ms: number) => stopFor(cluster, ms, cluster.nodes.slice(-2)),
  suspension: freezeFor('suspend'),
  pause: freezeFor('pause'),
  'stall of the disks': async (cluster: SimCluster, ms: number) => {
    for (const { disk } of cluster.nodes) disk.hold();
    await cluster.sleep(ms);
    for (const { disk } of cluster.nodes) disk.letGo();
  },
};
const cases = [1, 3].flatMap((size) => Object.entries(outages).map(([name, outage]) => ({ size, name, outage })));

it.each(cases)('no registration vanishes through a $name of $size nodes, and a dead one expires', async (one) => {
  const { cluster, db, play, lease } = await started(one.size);
  await play(Promise.all(Array.from({ length: 10 }, (_, n) => db.register(`services/${n}`, 'up'))));
  await play(Promise.all([lease('services/dead', 10_000), db.command('ACQUIRE', 'lock', id, '10000')]));
  const mirror = await play(db.mirror('services/'));
  const seen: string[] = [];
  void (async () => {
    for await (const { type, key } of db.watch('services/')) if (type === 'expire' || type === 'delete') seen.push(key);
  })();
  await cluster.sleep(1_000);
  await one.outage(cluster, 12_000);
  expect(await play(db.command('RENEW', id, '10000', 'lock'))).toBe(0);
  for (let ms = 0; ms < 5_000; ms += 50, await cluster.sleep(50)) expect(mirror.size).toBe(11);
  await cluster.sleep(10_000);
  expect([mirror.size, seen]).toEqual([10, ['services/dead']]);
  await play(db.close());
  cluster.assertHealthy();
});

const restarts = [500, 7_000, 15_000, 19_500].flatMap((afterMs) =>
  ['all nodes', 'the followers'].map((whose) => ({ afterMs, whose })),
);

it.each(restarts)('no registration expires if the leader restarts $afterMs ms into a disk stall of $whose', async ({
  afterMs,
  whose,
}) => {
  const { cluster, db, play, lease } = await started();
  await play(db.history.add('services/'));
  await play(Promise.all(Array.from({ length: 10 }, (_, n) => db.register(`services/${n}`, 'up'))));
  await play(lease('services/dead', 10_000));
  const leader = await cluster.leader();
  await cluster.sleep(1_000);
  for (const node of cluster.nodes) if (whose === 'all nodes' || node !== leader) node.disk.hold();
  await cluster.sleep(afterMs);
  await stopFor(cluster, 0, [leader]);
  await cluster.sleep(20_000 - afterMs);
  for (const { disk } of cluster.nodes) disk.letGo();
  await cluster.sleep(15_000);
  const expired = async () => {
    const keys: string[] = [];
    for (const key of [...Array(10).keys(), 'dead'])
      for await (const { type } of db.history.versions(`services/${key}`)) if (type === 'expire') keys.push(`${key}`);
    return keys;
  };
  expect(await play(expired())).toEqual(['dead']);
  cluster.assertHealthy();
});

it('gives a lease the time that it had left, from 10 s to 10 minutes, in every database', async () => {
  const { cluster, db, play, lease } = await started(1);
  const other = cluster.db({ database: 15 });
  const long = 'k'.repeat(65_536);
  await play(
    Promise.all([
      ...[2_000, 60_000, hourMs / 2, 3 * hourMs].map((ttlMs) => lease(`${ttlMs}`, ttlMs)),
      lease('other', 60_000, other),
      lease(long, 60_000),
      lease('detached', 60_000),
      db.set('detached', 'v', { ttlMs: 60_000 }),
    ]),
  );
  await stopFor(cluster, hourMs);
  const secondsOf = async (key: string, client = db) =>
    Math.round((await play(client.command<number>('PTTL', key))) / 10_000) * 10;
  const keys = ['2000', '60000', `${hourMs / 2}`, `${3 * hourMs}`, long, 'detached'];
  const seconds = [await secondsOf('other', other)];
  for (const key of keys) seconds.push(await secondsOf(key));
  expect(seconds).toEqual([60, 10, 60, 600, 7_200, 60, -0]);
  expect(await play(db.command('RENEW', id, '1000', '2000', long))).toBe(2);
});

it('keeps the leases, and counts the outage, if leaders die while they extend them', async () => {
  const { cluster, db, play, lease } = await started();
  const keys = Array.from({ length: 6_000 }, (_, n) => `lease/${n}`);
  await play(Promise.all([...keys.map((key) => lease(key, 20_000)), db.set('plain', 'v', { ttlMs: hourMs / 2 })]));
  await stopFor(cluster, hourMs);
  const read = db.get('plain');
  for (const entries of [1, 2]) {
    const extending = (node: SimNode) => replicaOf(node)?.consensus.pendingOutageMs;
    await cluster.until(() => cluster.nodes.some(extending));
    const leader = cluster.nodes.find(extending)!;
    const { raft } = replicaOf(leader)!;
    const index = raft!.lastIndex + entries - 1;
    await cluster.until(() => raft!.commit >= index);
    expect(extending(leader)).toBeGreaterThan(0);
    await stopFor(cluster, 0, [leader]);
  }
  expect([await play(read), await cluster.ask(cluster.node(1), 'COUNT lease/')]).toEqual([undefined, '(integer) 6000']);
  await cluster.sleep(30_000);
  expect(await cluster.ask(cluster.node(1), 'COUNT lease/')).toBe('(integer) 0');
  cluster.assertHealthy();
});

it('a write that waits for hanging disks gets its whole TTL', async () => {
  const { cluster, db, play, lease } = await started(3, { requestTimeoutMs: 30_000 });
  await play(Promise.all([lease('service', 3_000), db.set('plain', 'v')]));
  const stall = outages['stall of the disks'](cluster, 12_000);
  void db.set('first', 'v');
  await cluster.sleep(10_000);
  expect(await cluster.ask(cluster.node(1), 'GET plain')).toBe('"v"');
  expect(await cluster.ask(cluster.node(1), 'SET code 1 EX 5')).toBe('OK');
  await stall;
  expect(await cluster.ask(cluster.node(1), 'TTL code')).toBe('(integer) 5');
  expect(await play(db.get('service'))).toBe('v');
});

it('keeps the leases of a full store', async () => {
  const { cluster, db, play, lease } = await started(1, { memoryLimitBytes: 1024 ** 2 });
  await play(lease('service', 20_000));
  for (const bytes of [50_000, 500, 1])
    for (let n = 0; (await cluster.ask(cluster.node(1), `SET ${bytes}/${n} ${'x'.repeat(bytes)}`)) === 'OK'; ) n++;
  await stopFor(cluster, hourMs);
  expect(await play(db.get('service'))).toBe('v');
});

it('lets leases expire on a full disk, and keeps reading', async () => {
  const { cluster, db, play, lease } = await started(1);
  await play(Promise.all([lease('service', 60_000), db.set('plain', 'v')]));
  cluster.node(1).disk.capacity = 0;
  while ((await cluster.ask(cluster.node(1), `SET filler ${'x'.repeat(50_000)}`)) === 'OK');
  while ((await cluster.ask(cluster.node(1), 'SET filler x')) === 'OK');
  await outages.suspension(cluster, hourMs);
  expect(await play(Promise.all([db.get('service'), db.get('plain')]))).toEqual([undefined, 'v']);
});

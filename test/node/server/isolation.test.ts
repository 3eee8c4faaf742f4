/** A node that has lost its peers, but not its clients. */
import { expect, it } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { listen } from '../../support/listener.js';

async function started(options: Partial<NodeOptions> = {}, size = 3) {
  const cluster = new SimCluster('isolation', Array(size).fill('wasm'), options);
  cluster.startAll();
  await cluster.sleep(8_000);
  const leader = await cluster.leader();
  return { cluster, leader, follower: cluster.nodes.find((node) => node !== leader)! };
}

it.each(['leader', 'follower'] as const)('a cut-off %s closes RESP connections once per outage', async (role) => {
  const { cluster, [role]: node } = await started();
  const line = cluster.client(node);
  let subscriber = await listen(cluster, node, 'SUBSCRIBE news');
  for (let outage = 0; outage < 2; outage++) {
    cluster.partition(node);
    await cluster.sleep(5_000);
    expect(subscriber.closed).toBe(false);
    await cluster.sleep(3_000);
    expect(subscriber.closed).toBe(true);
    subscriber = await listen(cluster, node, 'SUBSCRIBE news');
    await cluster.sleep(20_000);
    expect(await line.ask('PING')).toContain('PONG');
    cluster.heal();
    await cluster.sleep(5_000);
    expect(await cluster.client(node, 'resp').ask('SENTINEL MASTER any')).toContain('master');
  }
});

it('answers pending writes before it closes, and gives a blocked worker no error', async () => {
  const { cluster, leader } = await started({ requestTimeoutMs: 12_000 });
  const writer = cluster.client(leader, 'resp');
  const worker = cluster.client(leader, 'resp');
  writer.patienceMs = 20_000;
  worker.patienceMs = 20_000;
  const popped: unknown[] = [];
  worker.send('BLPOP jobs 0', (reply) => popped.push(reply));
  await cluster.sleep(100);
  cluster.partition(leader);
  expect(await writer.ask('RPUSH list 1')).toMatch(/UNKNOWN /);
  expect(popped).toEqual([undefined]);
  expect(await writer.ask('PING')).toBeUndefined();
});

it('answers the lookups of Sentinel and the handshake of a returning client at once', async () => {
  const { cluster, leader } = await started();
  await cluster.client(leader, 'resp').ask(`ACL SETUSER app on >${'7'.repeat(64)} ~* &* +@all`);
  cluster.partition(leader);
  await cluster.sleep(8_000);
  const client = cluster.client(leader, 'resp');
  const began = cluster.now;
  for (const command of [`AUTH app ${'7'.repeat(64)}`, 'HELLO 2', 'SELECT 1', 'CLIENT SETNAME worker', 'INFO'])
    expect(await client.ask(command), command).not.toMatch(/^ERR/);
  for (const lookup of ['GET-MASTER-ADDR-BY-NAME', 'MASTER', 'REPLICAS', 'SLAVES', 'SENTINELS'])
    expect(await client.ask(`SENTINEL ${lookup} any`)).toMatch(/^ERR IDONTKNOW /);
  expect(await client.ask('SENTINEL MASTERS')).toBe('[]');
  expect(await client.ask('SUBSCRIBE news')).toContain('subscribe');
  expect(cluster.now - began).toBeLessThan(200);
});

const ioredis = (version: string) => ['CLIENT SETINFO LIB-NAME ioredis', `CLIENT SETINFO LIB-VER ${version}`];
const worker = (name: string) => [`CLIENT SETNAME ${name}`, 'BZPOPMIN marker 0.01'];

it.each(['leader', 'follower'] as const)('a %s spares only failover detectors and BullMQ 5 workers', async (role) => {
  const { cluster, [role]: node } = await started();
  const spared = [
    ['SUBSCRIBE +switch-master'],
    [...ioredis('6.2.0'), 'SUBSCRIBE +switch-master'],
    worker('bull:cQ=='),
    [...ioredis('5.11.1'), ...worker('{app}:cQ==:w:one')],
  ];
  const closed = [
    ioredis('5.11.1'),
    [...ioredis('5.11.1'), 'CLIENT SETNAME api:prod', 'GET a'],
    [...ioredis('5.11.1'), ...worker('app:1')],
    worker('app:queue'),
    [...ioredis('6.2.0'), ...worker('bull:cQ==')],
    ['CLIENT SETINFO LIB-NAME redis-py', ...worker('bull:cQ==')],
  ];
  const all = [...spared, ...closed];
  const clients = await Promise.all(all.map((commands) => listen(cluster, node, ...commands)));
  cluster.partition(node);
  await cluster.sleep(8_000);
  expect(all.filter((_, at) => clients[at]!.closed)).toEqual(closed);
});

it.each([
  'leader',
  'follower',
] as const)('only a leader waits until ioredis 5 has heard of another: %s', async (role) => {
  const { cluster, [role]: node } = await started();
  const detect = () => listen(cluster, node, ...ioredis('5.11.1'), 'SUBSCRIBE +switch-master');
  const detector = await detect();
  const kinds = [ioredis('5.11.1'), ioredis('6.2.0'), ['PING']];
  const clients = await Promise.all(kinds.map((commands) => listen(cluster, node, ...commands)));
  for (const peer of cluster.nodes) if (peer !== node) peer.host.pause();
  await cluster.sleep(10_000);
  expect([detector, ...clients].map(({ closed }) => closed)).toEqual([false, role === 'follower', true, true]);
  const nextDetector = await detect();
  detector.close();
  await cluster.sleep(2_000);
  expect([nextDetector.closed, clients[0]!.closed]).toEqual([false, true]);
});

it.each([false, true])('closes nothing while its peers are stopped; they return behind a cut: %s', async (isCut) => {
  const { cluster, leader } = await started();
  const subscriber = await listen(cluster, leader, 'SUBSCRIBE news');
  const others = cluster.nodes.filter((node) => node !== leader);
  for (const node of others) cluster.kill(node);
  await cluster.sleep(20_000);
  expect(subscriber.closed).toBe(false);
  if (isCut) cluster.partition(leader);
  for (const node of others) cluster.restart(node);
  await cluster.sleep(15_000);
  expect(subscriber.closed).toBe(isCut);
});

it('counts a restarted peer again, and gives it time to elect a leader', async () => {
  const { cluster, leader } = await started({}, 5);
  const subscriber = await listen(cluster, leader, 'SUBSCRIBE news');
  const peers = cluster.nodes.filter((node) => node !== leader);
  for (const peer of peers.slice(0, 2)) cluster.kill(peer);
  for (const peer of peers.slice(2)) peer.host.pause();
  await cluster.sleep(10_000);
  cluster.restart(peers[0]!);
  await cluster.sleep(3_500);
  expect(subscriber.closed).toBe(false);
  await cluster.sleep(5_000);
  expect(subscriber.closed).toBe(true);
});

it.each([
  { size: 2, stopped: 0, isClosed: false },
  { size: 3, stopped: 1, isClosed: false },
  { size: 5, stopped: 1, isClosed: true },
  { size: 5, stopped: 2, isClosed: false },
])('of $size members, $stopped are stopped and the other peers silent: closes $isClosed', async (row) => {
  const { cluster, leader } = await started({}, row.size);
  const subscriber = await listen(cluster, leader, 'SUBSCRIBE news');
  for (const [at, peer] of cluster.nodes.filter((node) => node !== leader).entries())
    if (at < row.stopped) cluster.kill(peer);
    else peer.host.pause();
  await cluster.sleep(20_000);
  expect(subscriber.closed).toBe(row.isClosed);
});

it('gives clients time to find the leader before it announces one, but only after isolation', async () => {
  const { cluster, leader: node } = await started();
  const detector = await listen(cluster, node, 'SUBSCRIBE +switch-master');
  const delayOfAnnouncement = async (former: SimNode): Promise<number> => {
    const heard = detector.texts().length;
    const client = cluster.client(node, 'resp');
    const namesAnother = (reply = 'ERR'): boolean => !reply.startsWith('ERR') && !reply.includes(former.host.name);
    while (!namesAnother(await client.ask('SENTINEL GET-MASTER-ADDR-BY-NAME any'))) await cluster.sleep(20);
    const namedAt = cluster.now;
    await cluster.until(() => detector.texts().length > heard);
    return cluster.now - namedAt;
  };
  cluster.partition(node);
  await cluster.sleep(30_000);
  cluster.heal();
  expect(await delayOfAnnouncement(node)).toBeGreaterThan(2_000);
  const successor = await cluster.leader();
  cluster.kill(successor);
  expect(await delayOfAnnouncement(successor)).toBeLessThan(600);
});

it.each<Partial<NodeOptions>>([
  { keepConnections: true },
  { read: 'stale' },
  { electionMs: [2_000, 4_000] },
])('keeps connections for 20 s with %j', async (options) => {
  const { cluster, leader } = await started(options);
  const subscriber = await listen(cluster, leader, 'SUBSCRIBE news');
  cluster.partition(leader);
  await cluster.sleep(20_000);
  expect(subscriber.closed).toBe(false);
});

it('closes no connection in a failover', async () => {
  const { cluster, leader, follower } = await started();
  const subscriber = await listen(cluster, follower, 'SUBSCRIBE news');
  cluster.kill(leader);
  await cluster.sleep(20_000);
  expect(subscriber.closed).toBe(false);
});

/** A node that has lost its peers, but not its clients. */
import { expect, it } from 'vitest';
import type { NodeOptions } from '../../src/config/options.js';
import { SimCluster, type SimNode } from '../../src/sim/cluster.js';
import { listen } from '../support/listener.js';

async function started(options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster('isolation', ['wasm', 'wasm', 'wasm'], options);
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

const ioredis = 'CLIENT SETINFO LIB-NAME ioredis';
const goRedis = 'CLIENT SETINFO LIB-NAME go-redis';

it.each([
  ['leader', ioredis, ioredis, '+switch-master', false],
  ['leader', 'CLIENT SETNAME bull:cQ==', 'PING', '+switch-master', false],
  ['follower', 'CLIENT SETNAME {app}:cQ==:w:one', 'PING', 'news', false],
  ['leader', 'CLIENT SETNAME app:1', 'PING', 'news', true],
  ['leader', 'PING', 'PING', '+switch-master', true],
  ['leader', ioredis, ioredis, 'news', true],
  ['leader', ioredis, goRedis, '+switch-master', true],
  ['leader', goRedis, goRedis, '+switch-master', true],
  ['follower', ioredis, ioredis, '+switch-master', true],
] as const)('spares only BullMQ workers, and clients that follow the leader: %s, %s beside %s on %s', async (role, own, other, channel, isClosed) => {
  const { cluster, [role]: node } = await started();
  const client = await listen(cluster, node, own);
  await listen(cluster, node, other, `SUBSCRIBE ${channel}`);
  cluster.partition(node);
  await cluster.sleep(8_000);
  expect(client.closed).toBe(isClosed);
});

it('gives clients time to find the leader before it announces one, but only after isolation', async () => {
  const { cluster, leader: node } = await started();
  const detector = await listen(cluster, node, ioredis, 'SUBSCRIBE +switch-master');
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

it.each([
  ['5.8.2', false],
  ['6.2.0', true],
])('a former leader closes ioredis %s with a failover detector: %s', async (version, isClosed) => {
  const { cluster, leader } = await started();
  const greeting = [ioredis, `CLIENT SETINFO LIB-VER ${version}`];
  const client = await listen(cluster, leader, ...greeting);
  await listen(cluster, leader, ...greeting, 'SUBSCRIBE +switch-master');
  cluster.partition(leader);
  await cluster.sleep(8_000);
  expect(client.closed).toBe(isClosed);
});

/** What clients for Redis Sentinel need of a node. Their commands are replayed as their sources send them. */
import { beforeAll, describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import type { RespValue } from '../../../src/shared/protocol/resp-client.js';
import { sentinelChannels } from '../../../src/shared/protocol/sentinel.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { listen } from '../../support/listener.js';
import { all } from '../../support/snapshots.js';
import { read } from '../../support/sources.js';

const token = '7'.repeat(64);
const login = `AUTH app ${token}`;

/** Three nodes, and a user without channels. */
async function started(seed: string, options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  await cluster.sleep(3_000);
  const leader = await cluster.leader();
  const ask = async (node: SimNode, command: string) => (await listen(cluster, node, command)).received[0]!;
  expect(await ask(leader, `ACL SETUSER app on >${token} ~app:* +@all -@admin -@dangerous`)).toBe('OK');
  const followers = cluster.nodes.filter((node) => node !== leader) as [SimNode, SimNode];
  return { cluster, leader, followers, ask };
}

const place = (node: SimNode): string => `${node.host.name} 8080`;
const fields = (reply: RespValue) =>
  Object.fromEntries((reply as string[]).flatMap((name, i, words) => (i % 2 ? [] : [[name, words[i + 1]]])));

const switched = ['message', '+switch-master'] as const;

/** The commands on the connection on which each client listens, and the words before the text of each message. */
const clients = {
  // JedisSentinelPool.MasterListener
  Jedis: [['SENTINEL GET-MASTER-ADDR-BY-NAME shop', 'SUBSCRIBE +switch-master'], [switched]],
  // sentinelFailover.setSentinel
  'go-redis': [['subscribe +switch-master +replica-reconf-done', 'ping'], [switched]],
  'older go-redis': [['subscribe +switch-master +slave-reconf-done', 'ping'], [switched]],
  // SentinelTopologyRefresh.collectConnections
  Lettuce: [['PSUBSCRIBE *'], ['+switch-master', '+slave'].map((channel) => ['pmessage', '*', channel])],
  // FailoverDetector.subscribe
  ioredis: [['subscribe +switch-master'], [switched]],
  // RedisSentinelInternal.#createPubSub
  'node-redis': [
    ['PSUBSCRIBE switch-master [-+]sdown +slave +sentinel [-+]odown +slave-reconf-done'],
    [['pmessage', '+slave', '+slave']],
  ],
} as const;

describe('the announcement of a new leader', () => {
  it.each([
    ['is killed', (cluster: SimCluster, node: SimNode) => cluster.kill(node)],
    ['is frozen', (_: SimCluster, node: SimNode) => node.host.pause()],
    ['stops', (_: SimCluster, node: SimNode) => void node.running!.stop()],
  ])('reaches each client once on each node when the leader %s', async (seed, fail) => {
    const { cluster, leader, followers, ask } = await started(seed, { masterName: 'shop' });
    const listeners = [];
    for (const node of followers)
      for (const [name, [commands, heads]] of Object.entries(clients))
        listeners.push({ name, heads, listener: await listen(cluster, node, login, ...commands) });
    await cluster.sleep(2_000);
    for (const { name, listener } of listeners) {
      expect(JSON.stringify(listener.received.splice(0)), name).not.toMatch(/NOPERM|ERR|message/);
    }
    fail(cluster, leader);
    await cluster.sleep(5_000);
    const next = (await ask(followers[0], 'SENTINEL get-master-addr-by-name shop')) as string[];
    expect(followers.map(place)).toContain(next.join(' '));
    const texts: Readonly<Record<string, string>> = {
      '+switch-master': `shop ${place(leader)} ${next.join(' ')}`,
      '+slave': `slave ${leader.host.name}:8080 ${place(leader)} @ shop ${next.join(' ')}`,
    };
    for (const { name, heads, listener } of listeners)
      expect(listener.received, name).toEqual(heads.map((head) => [...head, texts[head.at(-1)!]]));
  });

  it("uses each connection's master name, and is sent only after waiting clients have been told the new leader", async () => {
    const { cluster, leader, followers, ask } = await started('names');
    const [node] = followers;
    const jedis = await listen(cluster, node, 'SENTINEL GET-MASTER-ADDR-BY-NAME any', 'SUBSCRIBE +switch-master');
    const other = await listen(cluster, node, 'SUBSCRIBE +switch-master');
    cluster.kill(leader);
    await cluster.sleep(10);
    const next = ((await ask(node, 'SENTINEL GET-MASTER-ADDR-BY-NAME any')) as string[]).join(' ');
    await cluster.sleep(300);
    expect(other.texts()).toEqual([]);
    await cluster.sleep(300);
    const change = `${place(leader)} ${next}`;
    expect([jedis.texts(), other.texts()]).toEqual([[`any ${change}`], [`mymaster ${change}`]]);
  });

  it('is published by a partitioned former leader when it reconnects, but not by a node that merely restarted', async () => {
    const { cluster, leader, followers } = await started('back');
    cluster.kill(followers[0]);
    cluster.restart(followers[0]);
    await cluster.until(() => followers[0].running !== undefined);
    const restarted = await listen(cluster, followers[0], 'SUBSCRIBE +switch-master');
    const deposed = await listen(cluster, leader, 'SUBSCRIBE +switch-master');
    await cluster.sleep(3_000);
    expect(restarted.texts()).toEqual([]);
    cluster.partition(leader);
    await cluster.sleep(3_000);
    cluster.heal();
    await cluster.sleep(3_000);
    expect(deposed.texts()).toEqual([`mymaster ${place(leader)} ${place(await cluster.leader())}`]);
  });
});

describe('a cluster with a steady leader', () => {
  let steady: Awaited<ReturnType<typeof started>>;
  beforeAll(async () => {
    steady = await started('steady', { masterName: 'shop' });
  });

  it.each([
    '+switch-master',
    'switch-master',
    '+sdown',
    '-odown',
    '+sentinel',
    '+replica-reconf-done',
    'failover-end',
  ])('lets no client publish to %s', async (channel) => {
    const { cluster, followers } = steady;
    const listener = await listen(cluster, followers[1], 'PSUBSCRIBE *', `SSUBSCRIBE ${channel}`);
    const script = (call: string) => `EVAL return(redis.${call}('publish',ARGV[1],'forged')) 0 ${channel}`;
    const ways = [
      [`PUBLISH ${channel} forged`],
      [`SPUBLISH ${channel} forged`],
      ['MULTI', `PUBLISH ${channel} forged`, 'EXEC'],
      ['MULTI', 'KEYS *', `PUBLISH ${channel} forged`, 'EXEC'],
      [script('call')],
      [script('pcall')],
      ['MULTI', script('call'), 'EXEC'],
    ];
    for (const commands of ways) {
      const replies = await all(cluster, cluster.client(followers[0], 'resp'), commands);
      expect(replies.at(-1), commands.join()).toContain(`ERR the channel '${channel}' is reserved`);
    }
    await cluster.sleep(100);
    expect(listener.texts()).toEqual([]);
  });

  it('lets clients use other channels that begin with +', async () => {
    const { cluster, leader, ask } = steady;
    const listener = await listen(cluster, leader, 'SUBSCRIBE +15550100');
    await ask(leader, 'PUBLISH +15550100 ring');
    await cluster.sleep(100);
    expect(listener.texts()).toEqual(['ring']);
  });

  it('SENTINEL MASTERS includes the fields that redis-py and Lettuce read', async () => {
    const { leader, followers, ask } = steady;
    const [listed] = (await ask(followers[0], 'SENTINEL MASTERS')) as RespValue[];
    const wanted = { name: 'shop', ip: leader.host.name, port: '8080', flags: 'master', 'num-other-sentinels': '2' };
    expect(fields(listed!)).toMatchObject({ ...wanted, 'num-slaves': '2' });
    expect(await ask(followers[0], 'SENTINEL MASTER shop')).toEqual(listed);
  });

  it('answers ROLE for a non-admin user', async () => {
    const { cluster, leader, followers } = steady;
    const role = async (node: SimNode) => (await listen(cluster, node, login, 'ROLE')).received[1];
    const replicas = followers.map(({ host }) => [host.name, '8080', '0']);
    expect(await role(leader)).toEqual(['master', expect.any(Number), replicas]);
    expect(await role(followers[0])).toEqual(['slave', leader.host.name, 8080, 'connected', expect.any(Number)]);
  });
});

it('PSUBSCRIBE * counts as a subscription only to the channels that its user may access', async () => {
  const { cluster, leader, followers, ask } = await started('wildcard');
  const listener = await listen(cluster, followers[0], login, 'PSUBSCRIBE *');
  const counts = async () => [
    await ask(leader, 'PUBLISH secret s'),
    await ask(leader, "EVAL return(redis.call('publish','secret','s')) 0"),
    await ask(leader, 'PUBLISH app:news n'),
  ];
  expect(await counts()).toEqual([0, 0, 0]);
  await ask(leader, 'ACL SETUSER app &app:*');
  expect(await counts()).toEqual([0, 0, 1]);
  await cluster.sleep(100);
  expect([listener.closed, listener.texts()]).toEqual([false, ['n']]);
});

it('a subscriber to all channels is disconnected when its user loses the allchannels permission', async () => {
  const { cluster, leader, ask } = await started('loses');
  await ask(leader, 'ACL SETUSER app allchannels');
  const listener = await listen(cluster, leader, login, 'PSUBSCRIBE *');
  await ask(leader, 'ACL SETUSER app resetchannels');
  await cluster.until(() => listener.closed);
});

it('a partitioned node lists no master, so that redis-py tries the next sentinel', async () => {
  const { cluster, followers, ask } = await started('alone');
  cluster.partition(followers[0]);
  await cluster.sleep(3_000);
  expect(await ask(followers[0], 'SENTINEL MASTERS')).toEqual([]);
  expect(await ask(followers[0], 'ROLE')).toEqual(['slave', '?', 0, 'connect', -1]);
});

it('the docs name each reserved channel', () => {
  const page = read('docs/internals/protocol.md');
  expect([...sentinelChannels].filter((channel) => !page.includes(`\`${channel}\``))).toEqual([]);
});

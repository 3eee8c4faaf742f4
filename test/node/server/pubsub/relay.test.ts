/** Messages for a node whose link is down: they arrive once and in order, or its subscribers are disconnected. */
import { expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { listen } from '../../../support/listener.js';
import { all } from '../../../support/snapshots.js';

async function started(seed: string, options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  await cluster.leader();
  await cluster.sleep(2_000);
  const [one, two, three] = cluster.nodes as [SimNode, SimNode, SimNode];
  const publish = (node: SimNode, ...texts: readonly string[]) =>
    all(
      cluster,
      cluster.client(node, 'resp'),
      texts.map((text) => `PUBLISH news ${text}`),
    );
  return { cluster, one, two, three, publish };
}

const numbered = (count: number, tail = ''): string[] => Array.from({ length: count }, (_, i) => `${i}${tail}`);
/** More than a backlog holds. */
const flood = numbered(18, '.'.repeat(1_000_000));

/** Each begins a fault of node 3, and returns the function that ends it. */
const faults: Readonly<Record<string, (cluster: SimCluster) => () => void>> = {
  'is frozen': (cluster) => {
    cluster.node(3).host.pause();
    return () => cluster.node(3).host.resume();
  },
  'is suspended with its clock': (cluster) => {
    cluster.node(3).host.suspend();
    return () => cluster.node(3).host.resume();
  },
  'is cut off': (cluster) => {
    cluster.partition(cluster.node(3));
    return () => cluster.heal();
  },
  'cannot answer': (cluster) => {
    cluster.world.network.cut(cluster.node(3).host, cluster.node(1).host);
    return () => cluster.heal();
  },
};

it.each(Object.keys(faults))('messages arrive once and in order on a node that %s for a while', async (fault) => {
  const { cluster, one, three } = await started(fault, { keepConnections: true });
  const commands = ['SUBSCRIBE news', 'PSUBSCRIBE n*', 'SSUBSCRIBE shard'];
  const listeners = [];
  for (const command of commands) listeners.push(await listen(cluster, three, command));
  const publishers = [cluster.client(one, 'resp'), cluster.client(one, 'resp')] as const;
  let sent = 0;
  const publishFor = async (ms: number) => {
    for (const end = cluster.now + ms; cluster.now < end; await cluster.sleep(37), sent++) {
      publishers[0].send(`PUBLISH news ${sent}`, () => {});
      publishers[1].send(`SPUBLISH shard ${sent}`, () => {});
    }
  };
  for (const ms of [8_000, 300, 1_900, 2_200, 3_000]) {
    const end = faults[fault]!(cluster);
    await publishFor(ms);
    end();
    await publishFor(700);
  }
  await cluster.sleep(5_000);
  for (const listener of listeners) expect([listener.closed, listener.texts()]).toEqual([false, numbered(sent)]);
  cluster.assertHealthy();
});

it('messages from EXEC and scripts are buffered for an unreachable node, and PUBLISH does not wait for that node', async () => {
  const { cluster, one, three } = await started('kept');
  const listener = await listen(cluster, three, 'SUBSCRIBE news');
  three.host.pause();
  await cluster.sleep(3_000);
  const since = cluster.now;
  const commands = ['PUBLISH news 0', 'MULTI', 'PUBLISH news 1', 'EXEC', "EVAL redis.call('publish','news',2) 0"];
  expect((await all(cluster, cluster.client(one, 'resp'), commands))[0]).toBe('(integer) 0');
  expect(cluster.now - since).toBeLessThan(200);
  three.host.resume();
  await cluster.sleep(1_000);
  expect(listener.texts()).toEqual(numbered(3));
});

it('a backlog just under the size limit is fully delivered, even if a batch outlasts the request timeout', {
  tags: ['slow'],
}, async () => {
  const { cluster, one, three, publish } = await started('slow', { requestTimeoutMs: 100 });
  const listener = await listen(cluster, three, 'SUBSCRIBE news');
  cluster.partition(three);
  await cluster.sleep(3_000);
  await publish(one, ...flood.slice(0, 16));
  const { network } = cluster.world;
  network.between(one.host, three.host, { ...network.conditions, bytesPerMs: 4_000 });
  cluster.heal();
  await cluster.until(() => listener.received.length > 16);
  await cluster.sleep(3_000);
  expect([listener.closed, listener.texts().map((text) => text.split('.', 1)[0])]).toEqual([false, numbered(16)]);
});

it('when a backlog overflows, only the node that missed messages disconnects its subscribers, and only once', async () => {
  const { cluster, one, two, three, publish } = await started('bound');
  const missing = [await listen(cluster, three, 'SUBSCRIBE news'), await listen(cluster, three, 'PSUBSCRIBE n*')];
  const staying = [
    await listen(cluster, one, 'SUBSCRIBE other'),
    await listen(cluster, two, 'SUBSCRIBE other'),
    await listen(cluster, three, 'SUBSCRIBE +switch-master'),
    await listen(cluster, three, 'PING'),
  ];
  cluster.partition(three);
  await cluster.sleep(3_000);
  for (const node of [one, two]) await publish(node, ...flood);
  cluster.world.network.open(one.host, three.host);
  cluster.world.network.open(three.host, one.host);
  await cluster.until(() => missing.every(({ closed }) => closed));
  expect(missing.flatMap((listener) => listener.texts())).toEqual([]);
  // It has missed nothing of node 2, and gets none of the old messages that are left.
  const again = await listen(cluster, three, 'SUBSCRIBE news');
  cluster.heal();
  await cluster.sleep(3_000);
  expect([await publish(one, 'a'), await publish(two, 'b')].flat()).toEqual(['(integer) 1', '(integer) 1']);
  await cluster.sleep(100);
  expect(again.texts()).toEqual(['a', 'b']);
  expect([again, ...staying].filter(({ closed }) => closed)).toEqual([]);
  expect(three.lines.filter((line) => /warn node 1 had more than 16 MiB .* subscribers \(2\)/.test(line))).toHaveLength(
    1,
  );
});

it.each([
  ['within', numbered(5)],
  ['past', flood],
])('a restarted node does not deliver messages from before its restart (%s the backlog limit)', async (seed, old) => {
  const { cluster, one, two, three, publish } = await started(seed);
  const other = await listen(cluster, two, 'SUBSCRIBE other');
  await publish(three, 'before');
  cluster.kill(three);
  await publish(one, ...old);
  await cluster.sleep(1_000);
  // The node comes back without its links, so its subscriber is there before the backlog.
  cluster.partition(three);
  cluster.restart(three);
  await cluster.until(() => three.running !== undefined);
  const fresh = await listen(cluster, three, 'SUBSCRIBE news');
  await publish(one, 'new');
  await cluster.client(three, 'resp').ask('PUBLISH other restarted');
  cluster.heal();
  await cluster.sleep(4_000);
  expect([fresh.closed, fresh.texts()]).toEqual([false, ['new']]);
  expect([other.closed, other.texts()]).toEqual([false, ['restarted']]);
});

it("a restarted node's messages are not mistaken for duplicates of its earlier ones", async () => {
  const { cluster, one, two, publish } = await started('restart');
  const listener = await listen(cluster, two, 'SUBSCRIBE news');
  await publish(one, '0', '1');
  cluster.kill(one);
  cluster.restart(one);
  await cluster.until(() => one.running !== undefined);
  await publish(one, '2', '3');
  await cluster.sleep(3_000);
  expect([listener.closed, listener.texts()]).toEqual([false, numbered(4)]);
});

it.each([
  ['its link is frozen', 800],
  ['its link is down', 3_000],
])('a subscriber that moves to a node gets no message again that has waited while %s', async (_, ms) => {
  const { cluster, one, three } = await started(`moves ${ms}`, { keepConnections: true });
  const [before, staying] = [
    await listen(cluster, one, 'SUBSCRIBE news'),
    await listen(cluster, three, 'SUBSCRIBE news'),
  ];
  const publish = (text: string) => cluster.client(one, 'resp').send(`PUBLISH news ${text}`, () => {});
  cluster.world.network.cut(one.host, three.host);
  publish('old');
  await cluster.sleep(ms);
  const moved = [await listen(cluster, three, 'SUBSCRIBE news'), await listen(cluster, three, 'PSUBSCRIBE n*')];
  publish('new');
  await cluster.sleep(100);
  cluster.heal();
  await cluster.sleep(5_000);
  for (const listener of [before, staying]) expect(listener.texts()).toEqual(['old', 'new']);
  for (const listener of moved) expect(listener.texts()).toEqual(['new']);
});

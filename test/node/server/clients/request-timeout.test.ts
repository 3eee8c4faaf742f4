/** `--request-timeout` is one limit, which counts from the arrival of a command, whatever the command waits for. */
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';

/** How long after the limit a reply may arrive: one tick of the node, plus the network delay. */
const late = 120;

interface Answer {
  readonly line: string;
  readonly reply: string;
  readonly ms: number;
}

async function start(
  seed: string,
  options: Partial<NodeOptions> = {},
): Promise<{ cluster: SimCluster; leader: SimNode; others: SimNode[] }> {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], options);
  cluster.startAll();
  await cluster.leader();
  expect(await cluster.ask(cluster.node(1), 'SET a 0')).toBe('OK');
  const leader = await cluster.leader();
  return { cluster, leader, others: cluster.nodes.filter((node) => node !== leader) };
}

/** Sends each line after its delay in ms, with one connection for each list, and waits for all replies. */
async function sendAll(cluster: SimCluster, node: SimNode, lists: [number, string][][]): Promise<Answer[][]> {
  const answers = lists.map((): Answer[] => []);
  const { timers } = cluster.clients;
  lists.forEach((list, number) => {
    const client = cluster.client(node);
    for (const [at, line] of list) {
      timers.after(at, () => {
        const sent = cluster.now;
        client.send(line, (reply = 'closed') =>
          answers[number]!.push({ line: line.slice(0, 20), reply, ms: cluster.now - sent }),
        );
      });
    }
  });
  await cluster.until(() => answers.every((some, number) => some.length === lists[number]!.length), 120_000);
  return answers;
}

const slowest = (answers: Answer[][]) => Math.max(...answers.flat().map(({ ms }) => ms));

describe('a command that waits for earlier ones of its connection', () => {
  for (const kind of ['leader', 'follower'] as const) {
    it(`is answered within the request timeout by a ${kind} that has no majority`, async () => {
      const { cluster, leader, others } = await start(`alone ${kind}`);
      const node = kind === 'leader' ? leader : others[0]!;
      for (const other of cluster.nodes) if (other !== node) cluster.kill(other);
      const answers = await sendAll(cluster, node, [
        [
          [0, 'SET a 1'],
          [20, 'GET a'],
          [40, 'SET a 2'],
          [60, 'GET a'],
          [80, 'INCR n'],
        ],
        [
          [0, 'GET a'],
          [20, 'SET b 1'],
          [40, 'KEYS'],
          [60, 'DEL b'],
        ],
        [
          [0, 'BEGIN'],
          [20, 'SET c 1'],
          [40, 'COMMIT'],
          [60, 'SESSION'],
          [80, 'TTL a'],
        ],
        [
          [0, 'SET d 1'],
          [20, 'BEGIN'],
          [30, 'GET d'],
          [40, 'ROLLBACK'],
          [50, 'COUNT'],
        ],
      ]);
      expect(slowest(answers)).toBeLessThan(5_000 + late);
      cluster.assertHealthy();
    });
  }
});

it('large writes are answered within the timeout even if large messages cannot reach the leader', async () => {
  for (const kind of ['leader', 'follower'] as const) {
    const { cluster, leader, others } = await start(`long ${kind}`);
    const { network } = cluster.world;
    for (const other of others) {
      for (const [from, to] of [
        [leader, other],
        [other, leader],
      ] as const)
        network.between(from.host, to.host, { ...network.conditions, mostPacketBytes: 600 });
    }
    const value = 'v'.repeat(500_000);
    const lists = Array.from({ length: 12 }, (_, i): [number, string][] => [
      [i * 50, `SET k${i} ${value}`],
      [i * 50 + 20, `GET k${i}`],
      [i * 50 + 40, `SET k${i} 2`],
    ]);
    const answers = await sendAll(cluster, kind === 'leader' ? leader : others[0]!, lists);
    expect(slowest(answers)).toBeLessThan(5_000 + late);
    for (const other of others) {
      network.between(leader.host, other.host, undefined);
      network.between(other.host, leader.host, undefined);
    }
    cluster.heal();
    expect(await cluster.ask(leader, 'SET after 1')).toBe('OK');
    const refused = answers.flatMap((all, i) => (all.every(({ reply }) => reply.startsWith('ERR ')) ? [`k${i}`] : []));
    expect(refused.length).toBeGreaterThan(5);
    expect(await cluster.ask(leader, `EXISTS ${refused.join(' ')}`)).toBe('(integer) 0');
    cluster.assertHealthy();
  }
});

it('a long pipeline that makes progress is never refused, however long it takes', { tags: ['slow'] }, async () => {
  const { cluster, others } = await start('slow', { requestTimeoutMs: 500 });
  const client = cluster.client(others[0]!);
  const replies: (string | undefined)[] = [];
  for (let i = 0; i < 1_000; i++)
    for (const line of [`SET a ${i}`, 'BEGIN', 'GET a', 'ROLLBACK']) client.send(line, (reply) => replies.push(reply));
  const began = cluster.now;
  await cluster.until(() => replies.length === 4_000, 60_000);
  expect(cluster.now - began).toBeGreaterThan(1_000);
  expect(replies.filter((reply) => reply?.startsWith('ERR') || reply?.startsWith('UNKNOWN'))).toEqual([]);
});

it('under overload, only commands not yet placed in an entry are refused, and none gets UNKNOWN', {
  tags: ['slow'],
}, async () => {
  const { cluster, leader } = await start('overload', { requestTimeoutMs: 2_000 });
  for (const node of cluster.nodes) node.diskDelayMs = [30, 50];
  const value = 'v'.repeat(100_000);
  const counts = { OK: 0, ERR: 0, UNKNOWN: 0 };
  for (let i = 0; i < 150; i++) {
    const client = cluster.client(leader);
    const again = (): void =>
      client.send(`SET key${i} ${value}`, (reply) => {
        counts[reply!.split(' ')[0] as keyof typeof counts]++;
        again();
      });
    again();
  }
  await cluster.sleep(3_000);
  expect(counts.UNKNOWN).toBe(0);
  expect(counts.ERR).toBeGreaterThan(30);
  expect(counts.OK).toBeGreaterThan(150);
});

it('commands succeed even if each disk write takes nearly half the request timeout', async () => {
  const { cluster, leader } = await start('slow disks', { requestTimeoutMs: 2_000 });
  for (const node of cluster.nodes) node.diskDelayMs = [800, 950];
  const replies: (string | undefined)[] = [];
  for (let i = 0; i < 50; i++) {
    const client = cluster.client(leader);
    const again = (): void =>
      client.send(`INCR n${i}`, (reply) => {
        replies.push(reply);
        cluster.clients.timers.after((i * 37) % 200, again);
      });
    cluster.clients.timers.after(i * 35, again);
  }
  await cluster.sleep(20_000);
  expect(replies.length).toBeGreaterThan(400);
  expect(replies.filter((reply) => !reply?.startsWith('(integer)'))).toEqual([]);
  cluster.assertHealthy();
});

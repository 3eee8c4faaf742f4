/** `--read`: what a read waits for. */
import { describe, expect, it } from 'vitest';
import type { NodeObserver } from '../../../../src/core/config/observer.js';
import type { ReadMode } from '../../../../src/core/config/options.js';
import type { Message } from '../../../../src/core/raft/types.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { idleObserver } from '../../../support/observer.js';

async function three(
  seed: string,
  read: ReadMode,
): Promise<{ cluster: SimCluster; leader: SimNode; others: SimNode[] }> {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], { read });
  cluster.startAll();
  expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK');
  const leader = await cluster.leader();
  await cluster.sleep(1_000);
  return { cluster, leader, others: cluster.nodes.filter((node) => node !== leader) };
}

/** Packets between members while the leader answers one read. */
async function packetsOfARead({ cluster, leader }: { cluster: SimCluster; leader: SimNode }): Promise<number> {
  const client = cluster.client(leader);
  expect(await client.ask('GET a', 1_000)).toBe('"1"');
  let packets = 0;
  let reply: string | undefined;
  cluster.world.observe = (_time, host, what) => {
    if (what.includes('packet') && host !== 'clients') packets++;
  };
  client.send('GET a', (text) => {
    reply = text;
  });
  await cluster.until(() => reply !== undefined);
  cluster.world.observe = undefined;
  expect(reply).toBe('"1"');
  return packets;
}

describe('--read', () => {
  it('the leader contacts followers for each read in quorum mode, but not in lease mode', async () => {
    const asked = await packetsOfARead(await three('packets', 'quorum'));
    const leased = await packetsOfARead(await three('packets', 'lease'));
    expect(asked).toBeGreaterThan(leased + 2);
  });

  it('in lease mode, a partitioned leader stops serving reads before a new leader can accept writes', async () => {
    const { cluster, leader, others } = await three('cut off', 'lease');
    cluster.partition(leader);
    const client = cluster.client(leader);
    let newer = false;
    const seen: (string | undefined)[] = [];
    const write = cluster.client(others[0]!);
    write.send('SET a 2', (reply) => {
      newer = reply === 'OK';
    });
    for (let i = 0; i < 300; i++) {
      const began = newer;
      client.send('GET a', (reply) => {
        if (began) seen.push(reply);
      });
      await cluster.sleep(20);
    }
    await cluster.until(() => seen.length > 100);
    expect(newer).toBe(true);
    expect(seen).not.toContain('"1"');
    cluster.heal();
    await cluster.sleep(2_000);
    expect(await cluster.ask(leader, 'GET a')).toBe('"2"');
    cluster.assertHealthy();
  });

  it('in lease mode, a leader does not use its old lease after its machine was suspended', async () => {
    const { cluster, leader, others } = await three('suspended', 'lease');
    const client = cluster.client(leader);
    expect(await client.ask('GET a')).toBe('"1"');
    leader.host.suspend();
    expect(await cluster.ask(others[0]!, 'SET a 2')).toBe('OK');
    const reply = client.ask('GET a');
    await cluster.sleep(1_000);
    // Messages that the others sent meanwhile may arrive after the client's command.
    cluster.partition(leader);
    leader.host.resume();
    await cluster.sleep(100);
    cluster.heal();
    expect(await reply).toBe('"2"');
  });

  it('in stale mode, any node answers reads locally, and a connection still sees its own writes', async () => {
    const { cluster, leader, others } = await three('stale', 'stale');
    const client = cluster.client(others[0]!);
    expect(await client.ask('SET b 5', 5_000)).toBe('OK');
    expect(await client.ask('GET b', 5_000)).toBe('"5"');
    cluster.kill(leader);
    cluster.kill(others[1]!);
    await cluster.sleep(3_000);
    expect(await client.ask('MGET a b', 100)).toBe('["1","5"]');
    expect(await cluster.ask(others[0]!, 'COUNT', 100)).toBe('(integer) 2');
  });
});

it('with --read stale and a session, a client that moves to another node reads nothing older than before', async () => {
  const { cluster, leader, others } = await three('moves', 'stale');
  const session = /\d+/.exec((await cluster.ask(leader, 'SESSION'))!)![0];
  const late = others[0]!;
  cluster.partition(late);
  expect(await cluster.ask(leader, 'SET a 2')).toBe('OK');
  expect(await cluster.ask(late, 'GET a')).toBe('"1"');
  const client = cluster.client(late);
  const replies: (string | undefined)[] = [];
  for (const line of [`SESSION ${session}`, 'GET a']) client.send(line, (reply) => replies.push(reply));
  await cluster.sleep(1_000);
  expect(replies).toEqual([]);
  cluster.heal();
  await cluster.until(() => replies.length === 2);
  expect(replies).toEqual(['OK', '"2"']);
});

describe('an event loop that stalls', () => {
  it('repeated stalls of 100 ms cause no election', async () => {
    const { cluster, leader, others } = await three('stalls', 'quorum');
    const { term } = JSON.parse((await cluster.ask(leader, 'STATUS'))!) as { term: number };
    for (let i = 0; i < 100; i++) {
      const node = [leader, ...others][i % 3]!;
      node.host.pause();
      await cluster.sleep(100);
      node.host.resume();
      await cluster.sleep(30);
    }
    expect(JSON.parse((await cluster.ask(leader, 'STATUS'))!)).toMatchObject({ term, role: 'leader' });
  });
});

it('a follower stops requesting a read index for timed-out reads while its leader cannot commit', async () => {
  const sent: Message[] = [];
  const observer: NodeObserver = { ...idleObserver, ready: (_, { messages }) => void sent.push(...messages) };
  const cluster = new SimCluster('stuck disks', ['js', 'js', 'js'], { observer, requestTimeoutMs: 1_000 });
  cluster.startAll();
  expect(await cluster.ask(cluster.node(1), 'SET a 1')).toBe('OK');
  const first = await cluster.leader();
  const others = cluster.nodes.filter((node) => node !== first);
  for (const { disk } of others) disk.hold();
  cluster.kill(first);
  await cluster.sleep(3_000);
  const leader = await cluster.leader();
  const client = cluster.client(others.find((node) => node !== leader)!);
  const requestsOfARead = async (): Promise<number> => {
    sent.length = 0;
    expect(await client.ask('GET a')).toMatch(/^ERR timeout/);
    return sent.filter(({ type }) => type === 'readIndex').length;
  };
  const atFirst = await requestsOfARead();
  expect(atFirst).toBeGreaterThan(1);
  for (let i = 0; i < 10; i++) expect(await requestsOfARead()).toBeLessThan(2 * atFirst);
  for (const { disk } of others) disk.letGo();
  expect(await client.ask('GET a')).toBe('"1"');
});

/**
 * What Redis clients learn when a command fails. They send again by themselves on CLUSTERDOWN and TRYAGAIN, and when
 * the connection ends. So a node says these only where nothing happened, and UNKNOWN on a connection that stays open
 * where that is not known.
 */
import { describe, expect, it } from 'vitest';
import type { SimClient } from '../../../src/testing/sim/client.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { Dice } from '../../core/store/dice.js';

/** Longer than the request timeout. */
const late = 6_000;

async function start(seed: string, options = {}): Promise<{ cluster: SimCluster; leader: SimNode; follower: SimNode }> {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  await cluster.leader();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  const leader = await cluster.leader();
  return { cluster, leader, follower: cluster.nodes.find((node) => node !== leader)! };
}

/** Sends a command that writes the key, and the commands around it. Resolves with the last reply. */
function write(client: SimClient, lines: readonly string[]): Promise<string | undefined> {
  return new Promise((resolve) => {
    lines.forEach((line, i) => {
      client.send(line, (reply) => {
        if (i === lines.length - 1) resolve(reply);
      });
    });
  });
}

/** Commands that write a key, each by another way through the node. */
const writes: Readonly<Record<string, (key: string) => readonly string[]>> = {
  SET: (key) => [`SET ${key} 1`],
  'SET with options': (key) => [`SET ${key} 1 PX 1000000 NX`],
  INCR: (key) => [`INCR ${key}`],
  MSET: (key) => [`MSET ${key} 1 other 2`],
  EXEC: (key) => ['MULTI', `APPEND ${key} 1`, 'EXEC'],
  'EXEC after WATCH': (key) => [`WATCH ${key}`, 'MULTI', `APPEND ${key} 1`, 'EXEC'],
  INCRBYFLOAT: (key) => [`INCRBYFLOAT ${key} 1`],
  COPY: (key) => [`COPY source ${key}`],
};

describe('without a majority', () => {
  it.each([
    'leader',
    'follower',
  ] as const)('a %s reports accurately whether a command may have run, and --keep-connections closes none', async (role) => {
    const { cluster, leader, follower } = await start(`outcomes ${role}`, { keepConnections: true });
    const node = role === 'leader' ? leader : follower;
    expect(await cluster.ask(node, 'SET source 1')).toBe('OK');
    const others = cluster.nodes.filter((other) => other !== node);
    for (const other of others) cluster.kill(other);
    const clients = Object.entries(writes).map(([name, linesOf], i) => {
      const client = cluster.client(node, 'resp');
      return { name, key: `key${i}`, client, reply: write(client, linesOf(`key${i}`)) };
    });
    const reader = cluster.client(node, 'resp');
    const read = write(reader, ['GET source']);
    await cluster.sleep(late);
    expect(await read).toMatch(/^ERR CLUSTERDOWN .*nothing was done$/);
    for (const { name, client, reply } of clients) {
      const known = name === 'EXEC after WATCH' ? /^ERR EXECABORT / : /^(ERR CLUSTERDOWN .*nothing|UNKNOWN .*may)/;
      expect([name, await reply]).toEqual([name, expect.stringMatching(known)]);
      expect([name, client.closed]).toEqual([name, false]);
    }
    for (const other of others) cluster.restart(other);
    await cluster.leader();
    for (const { name, key, client, reply } of clients) {
      const isKnown = (await reply)!.startsWith('ERR');
      const found = await client.ask(`EXISTS ${key}`);
      expect([name, found]).toEqual([name, isKnown ? '(integer) 0' : expect.stringMatching(/^\(integer\) [01]$/)]);
    }
    cluster.assertHealthy();
  });

  it('EXEC aborts after a failed WATCH, even if the majority has returned', async () => {
    const { cluster, follower } = await start('watch');
    const others = cluster.nodes.filter((node) => node !== follower);
    for (const other of others) cluster.kill(other);
    const client = cluster.client(follower, 'resp');
    expect(await client.ask('WATCH key')).toMatch(/^ERR CLUSTERDOWN /);
    for (const other of others) cluster.restart(other);
    await cluster.leader();
    const exec = async (): Promise<string | undefined> => {
      for (const line of ['MULTI', 'SET key 1']) await client.ask(line);
      return client.ask('EXEC');
    };
    expect(await exec()).toMatch(/^ERR EXECABORT /);
    expect(await exec()).toBe('["OK"]');
    cluster.assertHealthy();
  });

  it('a leader replies UNKNOWN to a write that it had already begun to replicate', async () => {
    const { cluster, leader } = await start('unknown');
    const others = cluster.nodes.filter((node) => node !== leader);
    cluster.partition(leader);
    const client = cluster.client(leader, 'resp');
    const reply = write(client, ['SET key 1']);
    await cluster.sleep(late);
    expect(await reply).toMatch(/^UNKNOWN timeout /);
    expect(client.closed).toBe(false);
    cluster.heal();
    expect(await cluster.ask(others[0]!, 'SET after 1')).toBe('OK');
    cluster.assertHealthy();
  });
});

it('while nodes die, every acknowledged script increment is applied, and none is applied twice', async () => {
  const { cluster } = await start('scripts');
  const dice = new Dice(3);
  const lines = [
    "EVAL return(redis.call('incr',KEYS[1])) 1 x",
    "EVAL return(redis.call('incr','x')) 0",
    'INCRBYFLOAT x 1',
  ];
  const ended: { readonly node: SimNode; readonly reply: string | undefined }[] = [];
  const send = (node: SimNode): void => {
    const client = cluster.client(node, 'resp');
    client.send(dice.of(...lines), (reply) => {
      ended.push({ node, reply });
      client.close();
    });
  };
  for (let i = 0; i < 9; i++) send(cluster.nodes[i % 3]!);
  let seen = 0;
  for (let round = 0; round < 24; round++) {
    const node = dice.of(...cluster.nodes);
    if (round % 6 === 5) cluster.kill(node);
    await cluster.sleep(dice.below(400));
    if (round % 6 === 5) cluster.restart(node);
    for (; seen < ended.length; seen++) send(ended[seen]!.node);
  }
  await cluster.until(() => ended.length === seen + 9, 60_000);
  const acknowledged = ended.filter(({ reply }) => reply !== undefined && !/^(ERR|UNKNOWN) /.test(reply)).length;
  const unknown = ended.filter(({ reply }) => reply === undefined || reply.startsWith('UNKNOWN ')).length;
  await cluster.leader();
  const count = Number(JSON.parse((await cluster.ask(cluster.nodes[0]!, 'GET x'))!));
  expect(acknowledged).toBeGreaterThan(50);
  expect(count).toBeGreaterThanOrEqual(acknowledged);
  expect(count).toBeLessThanOrEqual(acknowledged + unknown);
  cluster.assertHealthy();
});

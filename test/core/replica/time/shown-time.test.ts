/**
 * TTL, PTTL and BEGIN while no client writes: the time that they show passes, is in the log, and costs next to nothing.
 */
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';

async function start(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], options);
  cluster.startAll();
  expect(await cluster.ask(cluster.node(1), 'SET ready 1')).toBe('OK');
  return cluster;
}

const number = (reply: string | undefined): number => Number(/^\(integer\) (-?\d+)$/.exec(reply ?? '')?.[1]);
const left = async (cluster: SimCluster, node: SimNode, key = 'lock') =>
  number(await cluster.ask(node, `PTTL ${key}`, 10_000));

async function appliedBy(cluster: SimCluster): Promise<number> {
  return (await cluster.status(await cluster.leader())).applied;
}

describe('the time to live that a client sees', () => {
  for (const read of ['quorum', 'lease', 'stale'] as const) {
    it(`decreases on every node while no client writes, with --read ${read}`, async () => {
      const cluster = await start(`falls ${read}`, { read });
      expect(await cluster.ask(cluster.node(2), 'SET lock a PX 20000')).toBe('OK');
      const written = cluster.now;
      for (const node of cluster.nodes) {
        await cluster.sleep(6_000);
        const right = written + 20_000 - cluster.now;
        const shown = await left(cluster, node);
        expect(shown).toBeGreaterThan(right - 100);
        expect(shown).toBeLessThanOrEqual(right + 100);
        const seconds = number(await cluster.ask(node, 'TTL lock'));
        expect(seconds).toBeGreaterThanOrEqual(shown / 1_000 - 0.1);
        expect(seconds).toBeLessThan(shown / 1_000 + 1);
      }
    });
  }

  it('never rises, whichever node answers and whichever node leads', async () => {
    const cluster = await start('never rises');
    expect(await cluster.ask(cluster.node(2), 'SET lock a PX 600000')).toBe('OK');
    let least = 600_000;
    for (let i = 0; i < 40; i++) {
      if (i % 10 === 9) {
        const leader = await cluster.leader();
        cluster.kill(leader);
        await cluster.sleep(2_000);
        cluster.restart(leader);
      }
      const shown = await left(cluster, cluster.node(1 + (i % 3)));
      expect(shown).toBeLessThanOrEqual(least);
      least = shown;
      await cluster.sleep(70);
    }
    expect(least).toBeLessThan(598_000);
  });

  it('stays at its value from BEGIN throughout a transaction', async () => {
    const cluster = await start('transaction');
    expect(await cluster.ask(cluster.node(3), 'SET lock a PX 20000')).toBe('OK');
    await cluster.sleep(10_000);
    const client = cluster.client(cluster.node(3));
    expect(await client.ask('BEGIN')).toBe('OK');
    const shown = number(await client.ask('PTTL lock'));
    expect(shown).toBeLessThanOrEqual(10_100);
    await cluster.sleep(5_000);
    expect(await client.ask('PTTL lock')).toBe(`(integer) ${shown}`);
  });
});

describe('empty entries that advance log time', () => {
  it('are written when a client asks for the time, and otherwise only every 4 s', async () => {
    const cluster = await start('idle');
    expect(await cluster.ask(cluster.node(1), 'SET lock a PX 3600000')).toBe('OK');
    const before = await appliedBy(cluster);
    await cluster.sleep(60_000);
    expect(await cluster.ask(cluster.node(2), 'GET lock')).toBe('"a"');
    expect(await appliedBy(cluster)).toBe(before + 15);
    await left(cluster, cluster.node(2));
    expect(await appliedBy(cluster)).toBe(before + 16);
  });

  it('are limited to about ten per second when many clients keep reading TTLs on all nodes', {
    tags: ['slow'],
  }, async () => {
    const cluster = await start('loop');
    expect(await cluster.ask(cluster.node(1), 'SET lock a PX 3600000')).toBe('OK');
    let replies = 0;
    let over = false;
    const before = await appliedBy(cluster);
    for (let i = 0; i < 30; i++) {
      const client = cluster.client(cluster.node(1 + (i % 3)));
      const again = (): void =>
        client.send('PTTL lock', () => {
          replies++;
          if (!over) again();
        });
      again();
    }
    await cluster.sleep(5_000);
    over = true;
    const entries = (await appliedBy(cluster)) - before;
    expect(replies).toBeGreaterThan(10_000);
    expect(entries).toBeGreaterThan(30);
    expect(entries).toBeLessThanOrEqual(52);
  });

  it('without a leader, a stale TTL read does not wait for an entry, and the TTL stops decreasing', async () => {
    const cluster = await start('stale alone', { read: 'stale' });
    expect(await cluster.ask(cluster.node(1), 'SET lock a PX 20000')).toBe('OK');
    await cluster.sleep(1_000);
    cluster.kill(cluster.node(2));
    cluster.kill(cluster.node(3));
    await cluster.sleep(5_000);
    const asked = cluster.now;
    expect(await left(cluster, cluster.node(1))).toBeGreaterThan(18_000);
    expect(cluster.now - asked).toBeLessThan(50);
  });
});

describe('an absolute expiry time', () => {
  it('PTTL never exceeds the TTL that the client intended, and PEXPIRETIME does not drift', async () => {
    const cluster = new SimCluster('dates', ['wasm']);
    const node = cluster.node(1);
    cluster.startAll();
    while ((await cluster.ask(node, 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
    const client = cluster.client(node, 'resp');
    const commands = ['SET k v PXAT', 'PEXPIREAT k', 'GETEX k PXAT'];
    for (let i = 0; i < 90; i++) {
      // The gap between the two clocks changes by a few ms, as after a handover of leadership.
      if (i % 10 === 9) node.host.jump(i % 20 === 9 ? 7 : -3);
      await cluster.sleep(1.37);
      const date = node.host.clock.wall() + 10_000;
      await client.ask(`${commands[i % 3]} ${date}`);
      expect(number(await client.ask('PTTL k'))).toSatisfy((ms: number) => ms <= 10_000 && ms > 9_980);
      await client.ask('SET other 1');
      expect(number(await client.ask('PEXPIRETIME k'))).toBe(date);
    }
  });
});

/**
 * An application's own tests against a simulated cluster. docs/guides/simulation.md shows parts of this file, and a
 * test compares them.
 */
import { readFileSync } from 'node:fs';
import type { Db } from 'distributed/client';
import { type SimCluster, simulate } from 'distributed/sim';
import { expect, it } from 'vitest';

/** The application: it must sell no seat twice. */
const sell = (db: Db, seat: string, buyer: string) => db.set(`seat-${seat}`, buyer, { ifAbsent: true });

it('the application sells no seat twice when the leader loses power', async () => {
  await simulate({ seed: 7 }, async (cluster) => {
    const leader = await cluster.leader();
    const db = cluster.db({ nodes: [leader] });
    expect(await sell(db, 'A1', 'ann')).toBe(true);

    cluster.powerOff(leader);
    expect(await sell(db, 'A1', 'bob')).toBe(false);

    cluster.restart(leader);
    await cluster.sleep(3_000);
    expect(await cluster.ask(leader, 'GET seat-A1')).toBe('"ann"');
  });
});

it('docs/guides/simulation.md shows this code', () => {
  const shown = /```ts\n(import type \{ Db \}[\s\S]*?)```/.exec(readFileSync('docs/guides/simulation.md', 'utf8'))![1]!;
  const here = readFileSync('test/testing/sim/example.smoke.test.ts', 'utf8');
  const body = shown.slice(shown.indexOf('/** The application'));
  expect(body.length).toBeGreaterThan(600);
  expect(here).toContain(body);
});

/** Two buyers want the same seat at the same moment, while a third node comes and goes. */
async function race(cluster: SimCluster): Promise<void> {
  await cluster.db().set('open', 'yes');
  await cluster.sleep(500);
  const offices = cluster.nodes.map((node) => cluster.db({ nodes: [node] }));
  for (let seat = 0; seat < 5; seat++) {
    const node = cluster.nodes[Math.floor(cluster.random.float() * 3)]!;
    cluster.partition(node);
    const sold = await Promise.all(offices.map((office, buyer) => sell(office, `B${seat}`, `buyer${buyer}`)));
    expect(sold.filter((isSold) => isSold)).toHaveLength(1);
    cluster.heal();
  }
}

it('a simulation is identical for the same seed, and differs for another seed', async () => {
  const [one, two, other] = [
    await simulate({ seed: 3 }, race),
    await simulate({ seed: 3 }, race),
    await simulate({ seed: 4 }, race),
  ];
  expect(two.traceHash).toBe(one.traceHash);
  expect(other.traceHash).not.toBe(one.traceHash);
});

it('simulated nodes support the production commands, such as SET NX PX for a lock', async () => {
  await simulate({}, async (cluster) => {
    const client = cluster.client(cluster.node(1));
    expect(await client.ask('SET lock mine NX PX 30000')).toBe('OK');
    expect(await client.ask('EXPIRE lock 60')).toBe('(integer) 1');
    expect(await client.ask('DELEX lock IFEQ mine')).toBe('(integer) 1');
  });
});

it('the simulation propagates a failed assertion of the application', async () => {
  const wrong = simulate({ seed: 1 }, async (cluster) => {
    await cluster.ask(cluster.node(1), 'SET a 1');
    expect(await cluster.ask(cluster.node(2), 'GET a')).toBe('"2"');
  });
  await expect(wrong).rejects.toThrow('to be');
});

it('the simulation fails a program that never ends', async () => {
  const endless = simulate({ limitMs: 5_000 }, (cluster) => cluster.sleep(1_000_000));
  await expect(endless).rejects.toThrow('had not ended after 5000');
});

it('a partitioned client stops leading an election before the next client wins it', async () => {
  await simulate({ seed: 7 }, async (cluster) => {
    const host = cluster.world.addHost('ann');
    const ann = await cluster.db({ host }).election('boss', { ttlMs: 3_000 }).campaign('ann');
    const nodes = cluster.nodes.map((node) => node.host);
    cluster.world.network.partition([host], nodes);
    const bob = await cluster.db().election('boss').campaign('bob');
    expect([ann.held, bob.held]).toEqual([false, true]);
  });
});

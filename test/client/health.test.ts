/** `db.state` and its events, in simulated time. */
import { type EventEmitter, once } from 'node:events';
import { expect, it } from 'vitest';
import type { Db } from '../../src/client/client.js';
import { simulate } from '../../src/testing/sim/sim.js';
import { isolate, tapped } from './coordination/support.js';

function eventsOf(db: Db): string[] {
  const events: string[] = [];
  db.on('ready', () => events.push('ready'));
  for (const name of ['unavailable', 'ended'] as const) db.on(name, ({ code }) => events.push(`${name} ${code}`));
  return events;
}

it.each([
  'kill',
  'powerOff',
  'partition',
] as const)('the client stays ready through a failover caused by %s', async (fault) => {
  await simulate({ nodes: 3 }, async (cluster) => {
    const leader = await cluster.leader();
    const db = cluster.db({ nodes: [leader] });
    const events = eventsOf(db);
    expect(db.state).toBe('connecting');
    await db.get('a');
    expect(db.state).toBe('ready');
    cluster[fault](leader);
    await cluster.sleep(10_000);
    await db.close();
    expect([db.state, events]).toEqual(['ended', ['ready', 'ended closed']]);
  });
});

it.each([
  'network',
  'leader and a follower',
  'followers',
])('an idle client notices that it lost the %s', async (lost) => {
  await simulate({ nodes: 3 }, async (cluster) => {
    const leader = await cluster.leader();
    const followers = cluster.nodes.filter((node) => node !== leader);
    const dead = lost === 'network' ? [] : lost === 'followers' ? followers : [leader, followers[0]!];
    const { db, host } = tapped(cluster);
    const events = eventsOf(db);
    await cluster.sleep(1_500);
    if (lost === 'network') isolate(cluster, host);
    for (const node of dead) cluster.kill(node);
    await cluster.until(() => db.state === 'unavailable', 8_000);
    await cluster.sleep(5_000);
    cluster.heal();
    for (const node of dead) cluster.restart(node);
    await cluster.sleep(5_000);
    expect(events).toEqual(['ready', 'unavailable unreachable', 'ready']);
  });
});

it('sends heartbeats only from the first read of db.state until close, and does not count a closed connection as ready', async () => {
  await simulate({ nodes: 1 }, async (cluster) => {
    const [{ db, packets }, late] = [tapped(cluster), cluster.db()];
    const sentIn = async (ms: number): Promise<string[]> => {
      packets.length = 0;
      await cluster.sleep(ms);
      return packets;
    };
    await Promise.all([db.get('a'), late.get('a')]);
    expect(await sentIn(3_000)).toEqual([]);
    expect(db.state).toBe('ready');
    await cluster.sleep(500);
    expect(await sentIn(2_000)).toEqual(['STATUS\n', 'STATUS\n']);
    await db.close();
    expect([db.state, await sentIn(3_000)]).toEqual(['ended', []]);
    cluster.kill(cluster.node(1));
    await cluster.sleep(100);
    expect(late.state).toBe('connecting');
  });
});

it('emits `unavailable` for a refused login and `ready` after recovery, and supports once() and off()', async () => {
  await simulate({ nodes: 1 }, async (cluster) => {
    const admin = cluster.db();
    await admin.set('a', '1');
    const db = cluster.db({ token: 'app:secret' });
    const events = eventsOf(db);
    const removed = () => events.push('removed');
    db.on('ready', removed)
      .off('ready', removed)
      .once('unavailable', () => events.push('once'));
    await cluster.until(() => db.state === 'unavailable', 2_000);
    await admin.command('ACL', 'SETUSER', 'app', 'on', '>secret', '+@connection');
    await cluster.until(() => db.state === 'ready');
    await admin.command('ACL', 'DELUSER', 'app');
    await cluster.sleep(3_000);
    expect(events).toEqual(['unavailable denied', 'once', 'ready', 'unavailable denied']);
    expect(() => db.on('connect' as 'ready', removed)).toThrow(/'ready', 'unavailable' or 'ended'/);
  });
});

it('works with `once` of node:events', () =>
  simulate({ nodes: 1 }, async (cluster) => {
    const db = cluster.db();
    await Promise.all([once(db as unknown as EventEmitter, 'ready'), db.get('a')]);
    expect(db.state).toBe('ready');
    await db.close();
  }));

/** A message waits for earlier calls, and no later call waits for a message. */
import { expect, it } from 'vitest';
import { DistributedError } from '../../../src/client/core/errors.js';
import type { Db } from '../../../src/client/db/db.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { collect, inCluster, isolate, tapped, track } from '../coordination/support.js';
import { withDb } from '../simulated.js';

const commitIndex = async (db: Db) => ((await db.command('STATUS')) as { commit: number }).commit;

/** A client with both connections open on node 1. */
async function publisher(cluster: SimCluster) {
  const client = tapped(cluster);
  await Promise.all([client.db.set('key', 'old'), client.db.publish('c', 'first')]);
  client.packets.length = 0;
  return client;
}

/** Node 1 still serves messages, but commits no write. */
const cutOffFirstNode = ({ world, nodes }: SimCluster) =>
  world.network.partition(
    [nodes[0]!.host],
    nodes.slice(1).map(({ host }) => host),
  );

it('batches at least 50 calls per log entry with 200 callers, when 5 % of the calls are publishes', () =>
  inCluster(async (cluster) => {
    const [callers, callsEach] = [200, 20];
    const { db } = await publisher(cluster);
    const call = (caller: number): Promise<unknown> => {
      if (cluster.random.chance(0.05)) return db.publish('c', 'message');
      if (cluster.random.chance(0.4)) return db.get(`key:${caller}`);
      return cluster.random.chance(0.5) ? db.set(`key:${caller}`, 'value') : db.hset(`hash:${caller}`, { a: 'b' });
    };
    const before = await commitIndex(db);
    await Promise.all(
      Array.from({ length: callers }, async (_, caller) => {
        for (let n = 0; n < callsEach; n++) await call(caller);
      }),
    );
    const entries = (await commitIndex(db)) - before;
    expect((callers * callsEach) / entries).toBeGreaterThanOrEqual(50);
  }));

it.each<[string, (db: Db, bytes: Buffer) => Promise<unknown>]>([
  ['publish', (db, bytes) => db.bytes.publish('c', bytes)],
  ["command('publish')", (db, bytes) => db.command('publish', 'c', bytes)],
  ["command('SPUBLISH')", (db, bytes) => db.command('SPUBLISH', 'c', bytes)],
])('%s copies the message buffer, waits for an earlier retried write, and does not hold up a later write', (_, publish) =>
  withDb(async (db, loseReply, packets) => {
    await Promise.all([db.set('key', 'old'), db.publish('c', 'first')]);
    const bytes = Buffer.from('message');
    loseReply();
    const calls = [db.set('key', 'earlier'), publish(db, bytes), db.set('key', 'later')];
    bytes.fill('x');
    expect(await Promise.all(calls)).toEqual([true, 0, true]);
    expect(packets.join().match(/earlier|message|later/g)).toEqual(['earlier', 'later', 'earlier', 'later', 'message']);
  }));

it('never sends a message that timed out or was aborted while queued, and sends the next one', () =>
  inCluster(async (cluster) => {
    const { db, sent } = await publisher(cluster);
    cutOffFirstNode(cluster);
    const stop = new AbortController();
    const write = track(db.set('key', 'new'));
    const ended = [{ timeoutMs: 50 }, { signal: stop.signal }].map((options) => track(db.publish('c', '', options)));
    const next = db.publish('c', 'next');
    await cluster.sleep(20);
    stop.abort();
    await cluster.sleep(40);
    expect([write.isSettled, ...ended.map(({ error }) => error)]).toMatchObject([
      false,
      { code: 'unreachable', definite: true },
      { code: 'cancelled', definite: true },
    ]);
    expect([await next, write.value, sent('PUBLISH')]).toEqual([0, true, 1]);
  }));

it('serves later calls after a message was cancelled behind a write in flight', () =>
  inCluster(async (cluster) => {
    const { db, sent } = await publisher(cluster);
    const stop = new AbortController();
    const calls = Promise.allSettled([db.set('key', 'new'), db.publish('c', '', { signal: stop.signal })]);
    while (sent('SET') === 0) await cluster.sleep(0.01);
    stop.abort();
    await calls;
    const read = track(db.get('key'));
    await cluster.sleep(1_000);
    expect([read.value, sent('PUBLISH')]).toEqual(['new', 0]);
  }));

it('publish waits for an earlier write that has timed out but is still in flight', () =>
  inCluster(async (cluster) => {
    const { db, sent } = await publisher(cluster);
    cutOffFirstNode(cluster);
    await expect(db.set('key', 'new', { timeoutMs: 20 })).rejects.toMatchObject({ definite: false });
    const message = db.publish('c', 'message');
    await cluster.sleep(100);
    expect([sent('PUBLISH'), await message]).toEqual([0, 0]);
  }));

it.each([
  'the client',
  'the cluster',
])('the publishing connection fails over with the main connection when their node is cut off from %s', (side) =>
  inCluster(async (cluster) => {
    const { db, host } = await publisher(cluster);
    const { items } = collect(await tapped(cluster, {}, [cluster.node(2)]).db.subscribe(['c']));
    if (side === 'the cluster') cutOffFirstNode(cluster);
    else cluster.world.network.partition([host], [cluster.node(1).host]);
    await db.set('key', 'new');
    expect(await db.publish('c', 'message')).toBe(1);
    await cluster.until(() => items.some(({ type }) => type === 'message'));
  }));

it.each(['has found', 'is about to find'])('publishes on the node that the main connection %s', (state) =>
  inCluster(async (cluster) => {
    const { db, host, packets } = tapped(cluster);
    const { network } = cluster.world;
    network.partition([host], [cluster.node(1).host]);
    // The first packet is the greeting of node 2.
    while (packets.length === 0) await cluster.sleep(0.1);
    if (state === 'has found') await db.get('key');
    const first = db.publish('c', 'first');
    if (state !== 'has found') await db.get('key');
    network.heal();
    await first;
    cutOffFirstNode(cluster);
    await cluster.sleep(5_000);
    await tapped(cluster, {}, [cluster.node(3)]).db.subscribe(['c']);
    expect(await db.publish('c', 'message')).toBe(1);
  }));

it('close sends the waiting messages, refuses new ones, and leaves no connection', () =>
  inCluster(async (cluster) => {
    const { db } = tapped(cluster, { clientName: 'closing' });
    const calls = Promise.all([db.set('key', 'new'), db.publish('c', 'message')]);
    const closed = db.close();
    await expect(db.publish('c', 'late')).rejects.toMatchObject({ code: 'closed', definite: true });
    await closed;
    expect(await calls).toEqual([true, 0]);
    await cluster.sleep(100);
    expect(await cluster.ask(cluster.node(1), 'CLIENT LIST')).not.toContain('closing');
  }));

it('a cancelled message does not delay close while no node is reachable', () =>
  inCluster(async (cluster) => {
    const { db, host } = tapped(cluster);
    isolate(cluster, host);
    const stop = new AbortController();
    const message = track(db.publish('c', 'message', { signal: stop.signal }));
    const closed = track(db.close());
    stop.abort();
    await cluster.sleep(10);
    expect([message.error, closed.isSettled]).toMatchObject([{ code: 'cancelled' }, true]);
  }));

it('a client that ends rejects its message in flight, and leaves no connection', () =>
  inCluster(async (cluster) => {
    const { db, engine, sent } = tapped(cluster, { clientName: 'ending' });
    const message = track(db.publish('c', 'message'));
    while (sent('PUBLISH') === 0) await cluster.sleep(0.01);
    engine.end(new DistributedError('cluster-changed', 'the cluster was restored'));
    await cluster.sleep(100);
    expect(message.error).toMatchObject({ code: 'cluster-changed', definite: false });
    expect(await cluster.ask(cluster.node(1), 'CLIENT LIST')).not.toContain('ending');
  }));

it('a message fails with the write before it when the main connection cannot log in again', () =>
  inCluster(async (cluster) => {
    const admin = tapped(cluster).db;
    await admin.command('ACL', 'SETUSER', 'app', 'on', '>old', '~*', '&*', '+@all');
    const { db, sent } = tapped(cluster, { user: 'app', password: 'old' });
    const mainId = await db.command<number>('CLIENT', 'ID');
    await db.publish('c', 'first');
    // The connection for messages stays logged in.
    await admin.command('ACL', 'SETUSER', 'app', 'resetpass', '>new');
    await admin.command('CLIENT', 'KILL', 'ID', mainId);
    await cluster.sleep(100);
    const denied = { reason: { code: 'denied', definite: true } };
    expect(await Promise.allSettled([db.set('key', 'new'), db.publish('c', 'second')])).toMatchObject([denied, denied]);
    expect(sent('PUBLISH')).toBe(1);
  }));

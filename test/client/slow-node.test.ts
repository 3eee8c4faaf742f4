/** A client whose node becomes slow. tools/sim/recovery.ts covers plain calls and locks. */
import { expect, it, vi } from 'vitest';
import { defineTable, unchecked } from '../../src/client/client.js';
import type { Db, DbOptions } from '../../src/client/db/db.js';
import type { NodeRuntime } from '../../src/node/server/main.js';
import { memberWarnings } from '../../src/shared/base/member-warnings.js';
import { calm } from '../../src/testing/sim/network.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/sim.js';
import { latePackets, slowdowns } from '../../tools/sim/faults/slow-members.js';
import { collect, inCluster, redis, tapped } from './coordination/support.js';

async function onFollower(cluster: SimCluster, options: DbOptions = {}) {
  await cluster.sleep(1_000);
  const leader = await cluster.leader();
  const node = cluster.nodes.find((one) => one !== leader)!;
  const client = tapped(cluster, options, [node]);
  const count = (command: string) => client.packets.join('').split(`${command}\n`).length - 1;
  /** The STATUS requests that were not part of a greeting. */
  const questions = () => count('STATUS') - count('MEMBERS');
  const slowDown = () => latePackets(200)(cluster, node);
  return { ...client, node, questions, slowDown, other: cluster.db({ nodes: [leader] }) };
}

/** Fills a follower's disk, and then writes until it has no space for entries, and `moreMegabytes` beyond that. */
async function fillDisk(cluster: SimCluster, node: SimNode, moreMegabytes: number): Promise<void> {
  const db = cluster.db({ nodes: [await cluster.leader()] });
  const { log } = (node.running as NodeRuntime).replica;
  node.disk.capacity = 0;
  for (; log.lastDurable === log.lastIndex(); await cluster.sleep(50)) await db.set('big', 'v'.repeat(100_000));
  for (let count = 0; count < moreMegabytes; count++) await db.set('big', 'v'.repeat(1_000_000));
}

/** Calls `action` again and again for `ms`, and returns the time of the last call. */
async function repeat(cluster: SimCluster, ms: number, action: (round: number) => Promise<unknown>): Promise<number> {
  let lastMs = 0;
  for (let round = 1, endMs = cluster.now + ms; cluster.now < endMs; await cluster.sleep(200)) {
    const beganMs = cluster.now;
    await action(round++);
    lastMs = cluster.now - beganMs;
  }
  return lastMs;
}

it.each(['quorum', 'stale'] as const)('transactions leave, run once and are read back (--read %s)', (read) =>
  inCluster(
    async (cluster) => {
      const { db, slowDown } = await onFollower(cluster);
      slowDown();
      let runs = 0;
      const lastMs = await repeat(cluster, 10_000, async (round) => {
        await db.transaction((tx) => tx.get('n').then(() => tx.set('n', `${++runs}`)));
        expect(read === 'stale' ? Number(await db.get('n')) : runs).toBe(round);
      });
      expect(lastMs).toBeLessThan(40);
    },
    { options: { read } },
  ));

it('a transaction that keeps losing to faster clients leaves between its attempts', () =>
  inCluster(async (cluster) => {
    const { db, other, slowDown } = await onFollower(cluster);
    await db.transaction((tx) => tx.set('n', '0'));
    slowDown();
    const competing = repeat(cluster, 15_000, () => other.increment('n'));
    await db.transaction(async (tx) => tx.set('copy', (await tx.get('n'))!), { timeoutMs: 12_000 });
    expect(Number(await other.get('copy'))).toBeGreaterThan(10);
    await competing;
  }));

const notes = defineTable('notes', { schema: unchecked<{ id: string }>() });
const followers: Record<string, [listen: (db: Db) => unknown[], cause: (db: Db, id: string) => Promise<unknown>]> = {
  watch: [(db) => collect(db.watch('k')).items, (db, id) => db.set('k', id)],
  'live query': [
    (db) => collect(db.table(notes).live('id', { limit: 500 })).items,
    (db, id) => db.table(notes).insert({ id }),
  ],
  worker: [
    (db) => {
      const jobs: unknown[] = [];
      db.work('jobs', { group: 'g' }, (job) => void jobs.push(job));
      return jobs;
    },
    (db, id) => db.xadd('jobs', { id }),
  ],
};

it.each(Object.entries(followers))('a client with only a %s leaves, and gets each change once', (_, [listen, cause]) =>
  inCluster(async (cluster) => {
    const { db, other, node, slowDown, wires } = await onFollower(cluster);
    await cause(other, '0');
    const items = listen(db);
    await cluster.sleep(1_000);
    const initialCount = items.length;
    slowDown();
    await repeat(cluster, 14_000, async (round) => {
      await cause(other, `${round}`);
      await cluster.until(() => items.length >= initialCount + round);
      expect(items).toHaveLength(initialCount + round);
    });
    const used = wires.filter(({ heardMs }) => heardMs > Math.max(...wires.map((wire) => wire.heardMs)) - 2_000);
    expect(used.map(({ address }) => address.host)).not.toContain(node.host.name);
    await db.close();
  }));

it.each(Object.entries(followers))('a %s on a healthy node asks nothing, busy or idle', (_, [listen, cause]) =>
  inCluster(async (cluster) => {
    const { db, other, questions } = await onFollower(cluster);
    await cause(other, '0');
    const items = listen(db);
    await cluster.sleep(1_000);
    const before = questions();
    await repeat(cluster, 30_000, (round) => cause(other, `${round}`));
    await cluster.sleep(30_000);
    expect(items.length).toBeGreaterThan(100);
    expect(questions() - before).toBe(0);
    await db.close();
  }));

it('an idle watch moves with its client, but a subscription stays and misses nothing', () =>
  inCluster(async (cluster) => {
    const { db, other, slowDown, polling } = await onFollower(cluster);
    collect(db.watch('idle'));
    const { items } = collect(await db.subscribe(['news']));
    await cluster.sleep(2_000);
    const initialCount = items.length;
    slowDown();
    let published = 0;
    await repeat(cluster, 12_000, () => Promise.all([db.get('k'), other.publish('news', `${published++}`)]));
    expect([polling.size, items.length - initialCount]).toEqual([2, published]);
  }));

it.each(['late packets', 'a slow disk', 'a hung disk'] as const)('an idle watch alone leaves a node with %s', (name) =>
  inCluster(async (cluster) => {
    const { db, other, node, wires } = await onFollower(cluster);
    collect(db.watch('idle'));
    await cluster.sleep(12_000);
    slowdowns[name](cluster, node);
    await repeat(cluster, 12_000, () => other.set('k', 'v'));
    // The unused connection for calls stays, and still receives notices.
    const sends = wires.map((wire) => vi.spyOn(wire, 'send'));
    await repeat(cluster, 2_000, () => other.set('k', 'v'));
    const used = wires.filter((_, index) => sends[index]!.mock.calls.length > 0).map(({ address }) => address.host);
    expect([used.length, used.includes(node.host.name)]).toEqual([1, false]);
  }));

it.each([0, 60, 300])('sends only its calls while all nodes are %i ms late', (ms) =>
  inCluster(async (cluster) => {
    const { db, host, packets, wires } = await onFollower(cluster);
    await db.set('k', 'v');
    for (const node of cluster.nodes) {
      cluster.world.network.between(node.host, host, { ...calm, delayMs: [ms, ms] });
      node.slowDisk(ms, ms);
    }
    packets.length = 0;
    for (let count = 0; count < 100; count++, await cluster.sleep(200)) await db.set('k', 'v');
    expect([packets.join('').split('\n').length - 1, wires.length]).toEqual([100, 1]);
  }));

it('a node tells a connection once that it is slow, and once that it has recovered, but only if it has asked', () =>
  inCluster(async (cluster) => {
    const { node, slowDown } = await onFollower(cluster);
    const listen = (lines: string) => {
      const socket = cluster.dial(node);
      const received: string[] = [];
      socket.on({ data: (bytes) => received.push(Buffer.from(bytes).toString()), end() {}, drain() {}, close() {} });
      socket.writeLatin1(lines);
      return () => received.join('');
    };
    const outputs = ['PING\n', 'CLIENT NOTICES ON\n', 'CLIENT NOTICES ON\nCLIENT NOTICES OFF\n'].map(listen);
    const heal = slowDown();
    await cluster.sleep(20_000);
    heal();
    await cluster.sleep(40_000);
    const notices = expect.stringMatching(/^OK\nNOTICE slow 2\d\d\nNOTICE slow 0\n$/);
    expect(outputs.map((output) => output())).toEqual(['PONG\n', notices, 'OK\nOK\n']);
    await expect(redis(cluster, 'CLIENT NOTICES ON')).rejects.toThrow(/only a client of the line protocol/);
  }));

it('a notice waits for the end of a reply', () =>
  inCluster(async (cluster) => {
    const { node, slowDown } = await onFollower(cluster);
    await cluster.client(node).ask('CLIENT NOTICES ON');
    const { byClient, output } = (node.running as NodeRuntime).node.connections;
    const [client, connection] = [...byClient].find(([{ notifiedMs }]) => notifiedMs === 0)!;
    vi.spyOn(connection.socket, 'writeCopy').mockReturnValue();
    const write = vi.spyOn(connection.socket, 'writeLatin1').mockReturnValue();
    const reply = Buffer.from('"a long value"\n');
    output.copy(connection, reply, 0, 5);
    slowDown();
    await cluster.sleep(10_000);
    output.copy(connection, reply, 5, reply.length);
    client.isStreaming = true;
    await cluster.sleep(2_000);
    expect(write).not.toHaveBeenCalled();
    client.isStreaming = false;
    await cluster.sleep(2_000);
    expect(write.mock.calls).toEqual([[expect.stringMatching(/^NOTICE slow \d+\n$/)]]);
  }));

it('a node that has paused computes its status once for all the clients that have asked meanwhile', () =>
  inCluster(async (cluster) => {
    const { node } = await onFollower(cluster);
    const clients = Array.from({ length: 100 }, () => cluster.client(node));
    for (const client of clients) await client.ask('PING');
    const measure = vi.spyOn((node.running as NodeRuntime).replica.capacity, 'measure');
    node.host.pause();
    const statuses: { connection: string; keys: number }[] = [];
    for (const client of clients) client.send('STATUS', (reply) => statuses.push(JSON.parse(reply!)));
    await cluster.sleep(50);
    node.host.resume();
    await cluster.until(() => statuses.length === clients.length);
    expect(measure.mock.calls.length).toBeLessThan(clients.length / 10);
    expect(new Set(statuses.map(({ connection }) => connection)).size).toBe(clients.length);
    await clients[0]!.ask('SET k v');
    expect(JSON.parse((await clients[0]!.ask('STATUS'))!).keys).toBe(statuses[0]!.keys + 1);
  }));

it('stays on a node that has recovered while the client was idle', () =>
  inCluster(async (cluster) => {
    const { db, slowDown, wires } = await onFollower(cluster);
    await db.set('k', 'v');
    const heal = slowDown();
    await cluster.sleep(20_000);
    heal();
    await cluster.sleep(40_000);
    await repeat(cluster, 5_000, () => db.set('k', 'v'));
    expect(wires).toHaveLength(1);
  }));

it('leaves a follower whose full disk delays each write', () =>
  inCluster(async (cluster) => {
    const { db, node } = await onFollower(cluster);
    await fillDisk(cluster, node, 0);
    expect(await repeat(cluster, 10_000, () => db.increment('n'))).toBeLessThan(40);
    expect(node.lines.join()).toContain(`node ${node.id} is slow: a disk write`);
  }));

it('a follower that its full disk has cut off has no leader for its clients, so none stays or comes', () =>
  inCluster(async (cluster) => {
    const { db, node } = await onFollower(cluster);
    const redisClient = cluster.client(node, 'resp');
    redisClient.send('PING', () => {});
    await fillDisk(cluster, node, 40);
    await cluster.ask(node, 'SET waits 1');
    for (const line of ['SET a 1', 'HSET h f v', 'GET big'])
      expect(await cluster.ask(node, line)).toMatch(/^ERR no-leader /);
    const statuses = await Promise.all(
      cluster.nodes.map(async (one) => JSON.parse((await cluster.ask(one, 'STATUS'))!)),
    );
    expect(memberWarnings(statuses).join()).toContain(`node ${node.id} is cut off: its disk is full`);
    for (const client of [db, cluster.db({ nodes: [node] })])
      expect(await repeat(cluster, 3_000, () => client.increment('n'))).toBeLessThan(40);
    await cluster.sleep(10_000);
    expect(node.lines.join()).toContain('disconnects Redis clients');
    node.disk.capacity = Number.POSITIVE_INFINITY;
    await cluster.sleep(20_000);
    expect(await cluster.ask(node, 'SET a 1')).toBe('OK');
  }));

it('a follower that hears its leader, but cannot reach it, reports none', () =>
  inCluster(async (cluster) => {
    const { node } = await onFollower(cluster);
    const { links } = (node.running as NodeRuntime).replica;
    vi.spyOn(links, 'isUp').mockReturnValue(false);
    expect(JSON.parse((await cluster.ask(node, 'STATUS'))!)).toMatchObject({ leader: null });
  }));

it('stays if the other nodes are even slower to reach, and looks less and less often', () =>
  inCluster(async (cluster) => {
    const { db, host, node, slowDown, packets } = await onFollower(cluster);
    for (const far of cluster.nodes)
      if (far !== node) cluster.world.network.between(host, far.host, { ...calm, delayMs: [600, 600] });
    slowDown();
    expect(await repeat(cluster, 100_000, () => db.set('k', 'v'))).toBeLessThan(600);
    expect(packets.filter((packet) => packet === 'SESSION CLOSE\n')).toHaveLength(6);
  }));

it('leaves a node that was worth staying on, once it has become much slower', () =>
  inCluster(async (cluster) => {
    const { db, host, node, wires } = await onFollower(cluster);
    for (const far of cluster.nodes)
      if (far !== node) cluster.world.network.between(host, far.host, { ...calm, delayMs: [150, 150] });
    const heal = latePackets(60)(cluster, node);
    expect(await repeat(cluster, 15_000, () => db.set('k', 'v'))).toBeLessThan(150);
    expect(wires.length).toBeGreaterThan(1);
    heal();
    latePackets(400)(cluster, node);
    expect(await repeat(cluster, 60_000, () => db.set('k', 'v'))).toBeLessThan(350);
  }));

it('a user who may not ask for notices gets no error', () =>
  inCluster(async (cluster) => {
    const login = { user: 'app', password: '7'.repeat(64) };
    await redis(cluster, `ACL SETUSER app on >${login.password} ~* +@all -client`);
    const { db, slowDown, wires } = await onFollower(cluster, login);
    await db.set('k', 'v');
    slowDown();
    await repeat(cluster, 10_000, async () => expect(await db.get('k')).toBe('v'));
    expect(wires).toHaveLength(1);
  }));

it('closes the connection on which it has timed another node', () =>
  inCluster(async (cluster) => {
    const { db, slowDown, wires } = await onFollower(cluster);
    slowDown();
    const writing = repeat(cluster, 10_000, () => db.set('k', 'v'));
    await cluster.until(() => wires.length > 1);
    const close = vi.spyOn(wires[1]!, 'close');
    await writing;
    expect(close).toHaveBeenCalled();
  }));

it('leaves a distant node when it becomes slow', () =>
  inCluster(async (cluster) => {
    const { db, host, node, questions, slowDown } = await onFollower(cluster);
    for (const other of cluster.nodes)
      cluster.world.network.between(host, other.host, { ...calm, delayMs: [100, 100] });
    await repeat(cluster, 20_000, (round) => (round % 2 ? db.set('k', 'v') : db.get('k')));
    expect(questions()).toBe(0);
    slowDown();
    expect(await repeat(cluster, 10_000, () => db.set('k', 'v'))).toBeLessThan(120);
    expect(node.lines.join()).toContain('is slow');
  }));

it('does not take a delay that has just begun for distance', () =>
  inCluster(
    async (cluster) => {
      const { db, host, node, slowDown } = await onFollower(cluster);
      slowDown();
      cluster.world.network.between(node.host, host, { ...calm, delayMs: [200, 200] });
      expect(await repeat(cluster, 14_000, () => db.get('k'))).toBeLessThan(40);
    },
    { options: { read: 'stale' } },
  ));

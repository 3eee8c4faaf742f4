/** A client whose node becomes slow. tools/sim/recovery.ts covers plain calls and locks. */
import { expect, it, vi } from 'vitest';
import { defineTable, unchecked } from '../../src/client/client.js';
import type { Db, DbOptions } from '../../src/client/db/db.js';
import { calm } from '../../src/sim/network.js';
import type { SimCluster } from '../../src/sim/sim.js';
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

it.each(Object.entries(followers))('a client with only a %s leaves, and gets each change once', (name, [
  listen,
  cause,
]) =>
  inCluster(async (cluster) => {
    // The others make calls of their own, whose replies are timed.
    const { db, other, node, slowDown, wires } = await onFollower(cluster, { probeWatches: name === 'watch' });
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

it('an idle watch asks nothing after its last change, even with probeWatches', () =>
  inCluster(async (cluster) => {
    const { db, other, questions } = await onFollower(cluster, { probeWatches: true });
    const { items } = collect(db.watch('k'));
    await repeat(cluster, 2_000, () => other.set('k', 'v'));
    await cluster.sleep(12_000);
    const before = questions();
    await cluster.sleep(120_000);
    expect([items.length > 0, questions() - before]).toEqual([true, 0]);
  }));

it.each(['late packets', 'a slow disk', 'a hung disk'] as const)('an idle watch alone leaves a node with %s', (name) =>
  inCluster(async (cluster) => {
    const { db, other, node, wires } = await onFollower(cluster);
    collect(db.watch('idle'));
    await cluster.sleep(12_000);
    slowdowns[name](cluster, node);
    await repeat(cluster, 14_000, () => other.set('k', 'v'));
    const used = wires.filter(({ heardMs }) => heardMs > cluster.now - 2_000).map(({ address }) => address.host);
    expect([used.length, used.includes(node.host.name)]).toEqual([1, false]);
  }));

it('asks nothing while replies are prompt, and rarely if they are always late', () =>
  inCluster(async (cluster) => {
    const { db, host, node, questions, wires } = await onFollower(cluster);
    await repeat(cluster, 20_000, () => db.set('k', 'v'));
    expect(questions()).toBe(0);
    cluster.world.network.between(host, node.host, { ...calm, delayMs: [100, 100] });
    await repeat(cluster, 120_000, () => db.set('k', 'v'));
    expect(questions()).toBeGreaterThan(10);
    expect(questions()).toBeLessThan(30);
    expect(wires).toHaveLength(1);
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

// Without this permission, a user cannot connect at all.
it('a user who loses the permission for STATUS gets no error, and asks only once', () =>
  inCluster(async (cluster) => {
    const login = { user: 'app', password: '7'.repeat(64) };
    await redis(cluster, `ACL SETUSER app on >${login.password} ~* +@all`);
    const { db, slowDown, questions } = await onFollower(cluster, login);
    await db.set('k', 'v');
    await redis(cluster, 'ACL SETUSER app -@connection');
    slowDown();
    await repeat(cluster, 10_000, async () => expect(await db.get('k')).toBe('v'));
    expect(questions()).toBe(1);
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

it('asks a distant node only once whether it is slow, and still leaves when it becomes so', () =>
  inCluster(async (cluster) => {
    const { db, host, node, questions, slowDown } = await onFollower(cluster);
    for (const other of cluster.nodes)
      cluster.world.network.between(host, other.host, { ...calm, delayMs: [100, 100] });
    const watch = collect(db.watch('idle'));
    await repeat(cluster, 60_000, (round) => (round % 2 ? db.set('k', 'v') : db.get('k')));
    // One question for the calls, and one for the watch.
    expect([questions(), watch.items.length]).toEqual([2, 0]);
    slowDown();
    expect(await repeat(cluster, 10_000, () => db.set('k', 'v'))).toBeLessThan(120);
    expect(node.lines.join()).toContain('is slow');
  }));

it('asks ever more rarely while only its writes are late, and soon again when they get much later', () =>
  inCluster(
    async (cluster) => {
      const { db, questions, slowDown } = await onFollower(cluster);
      for (const from of cluster.nodes)
        for (const to of cluster.nodes)
          cluster.world.network.between(from.host, to.host, { ...calm, delayMs: [25, 25] });
      const readAndWrite = (round: number) => (round % 2 ? db.set('k', 'v') : db.get('k'));
      await repeat(cluster, 90_000, readAndWrite);
      const before = questions();
      await repeat(cluster, 60_000, readAndWrite);
      expect(questions() - before).toBe(6);
      slowDown();
      await repeat(cluster, 3_500, readAndWrite);
      expect(questions() - before).toBeGreaterThan(7);
    },
    { options: { read: 'stale' } },
  ));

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

it('interrupts a busy pipeline to members that are far apart only every 10 s', () =>
  inCluster(async (cluster) => {
    const { db, questions } = await onFollower(cluster);
    for (const from of cluster.nodes)
      for (const to of cluster.nodes) cluster.world.network.between(from.host, to.host, { ...calm, delayMs: [50, 50] });
    await db.get('k');
    const calls: Promise<unknown>[] = [];
    for (; calls.length < 300; await cluster.sleep(50)) calls.push(db.get('k'));
    await Promise.all(calls);
    // The first question is free, because no reply is outstanding yet.
    expect(questions()).toBe(2);
  }));

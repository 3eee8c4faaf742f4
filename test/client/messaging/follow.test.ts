/** `follow` on a simulated cluster. */
import { expect, it } from 'vitest';
import type { StreamEntry } from '../../../src/client/client.js';
import { collect, inCluster, isolate, tapped } from '../coordination/support.js';
import { add, addOversized, asUser, onOneNode } from './support.js';

const numbers = ({ items }: { items: readonly StreamEntry<string>[] }) => items.map(({ fields }) => Number(fields.n));
const upTo = (count: number): number[] => Array.from({ length: count }, (_, n) => n);

it.each(['quorum', 'stale'] as const)('each reader gets every entry once through failovers, with --read %s', (read) =>
  inCluster(
    async (cluster) => {
      const { db } = tapped(cluster);
      const clients = cluster.nodes.map((node) => tapped(cluster, {}, [node]));
      const readers = clients.map((client) => collect(client.db.follow('s')));
      for (let n = 0; n < 600; n++) {
        const written = db.xadd('s', { n: `${n}` });
        if (n % 150 === 50) {
          const leader = await cluster.leader();
          cluster.kill(leader);
          await written;
          cluster.restart(leader);
          readers.push(collect(tapped(cluster).db.follow('s')));
          await cluster.sleep(2_000);
        }
        // This reader misses more changes than the nodes keep.
        if (n === 400) isolate(cluster, clients[0]!.host);
        await written;
        await db.set('noise', 'x'.repeat(200));
      }
      await cluster.sleep(40_000);
      cluster.world.network.heal();
      readers.push(collect(db.follow('s')));
      await cluster.sleep(10_000);
      for (const reader of readers) expect([numbers(reader), reader.end.isSettled]).toEqual([upTo(600), false]);
    },
    { options: { changeRingBytes: 8_192, read } },
  ));

it('an entry costs few bytes with 1,000 readers, which all go on after a failover and beside a new one', () =>
  inCluster(async (cluster) => {
    const writer = tapped(cluster).db;
    const { db, packets, wires } = tapped(cluster);
    const readers = upTo(1_000).map((n) => collect(db.follow(`stream/${n}/`)));
    const deliver = async (reader: number, n: number) => {
      await writer.xadd(`stream/${reader}/`, { n: `${n}` });
      await cluster.until(() => readers[reader]!.items.length > n);
    };
    await cluster.sleep(1_000);
    for (const n of [0, 1]) {
      await deliver(1, n);
      await cluster.sleep(1_000);
      packets.length = 0;
      await deliver(7, n);
      await cluster.sleep(100);
      expect(packets.join('').length).toBeLessThan(200);
      const node = cluster.nodes.find(({ host }) => host.name === wires.at(-1)!.address.host)!;
      cluster.kill(node);
      await deliver(999, n);
      cluster.restart(node);
    }
    readers.push(collect(db.follow('stream/1000/')));
    await cluster.sleep(100);
    await deliver(1_000, 0);
    expect(readers.flatMap(numbers)).toEqual([0, 1, 0, 1, 0, 1, 0]);
  }));

it('many readers wait on a node of 0.13, which refuses every poll without prefixes', () =>
  inCluster(async (cluster) => {
    const { db, packets, wires, sent } = tapped(cluster);
    const readers = upTo(20).map((n) => collect(db.follow(`stream/${n}/`)));
    await cluster.sleep(1_000);
    for (const wire of wires) {
      const { send } = wire;
      wire.send = (bytes) => send(Buffer.from(`${Buffer.from(bytes)}`.replace(/WAIT \d+\n/, 'WAIT never p\n')));
    }
    for (const n of upTo(3)) {
      packets.length = 0;
      await db.xadd('stream/7/', { n: `${n}` });
      await cluster.sleep(1_000);
      expect(numbers(readers[7]!)).toEqual(upTo(n + 1));
      expect(sent('CHANGES')).toBeLessThan(10);
    }
  }));

it('resumes after an id, reads only when its own key changes, and ends with its signal or its client', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 3);
    const reader = tapped(cluster);
    const controller = new AbortController();
    const after = (await db.xrange('s'))[0]!.id;
    const aborted = collect(reader.db.follow('s', { after, signal: controller.signal }));
    const closed = collect(db.space<number>('s').follow('', { after: '99999999999999-0' }));
    for (let n = 0; n < 5; n++, await cluster.sleep(10_000)) await db.xadd('s2', { n: '7' });
    expect([numbers(aborted), reader.sent('XRANGE')]).toEqual([[1, 2], 1]);
    controller.abort();
    await db.close();
    await cluster.sleep(1);
    expect([aborted.end.error, closed]).toMatchObject([{ code: 'cancelled' }, { items: [], end: { isSettled: true } }]);
    expect(closed.end.error).toBeUndefined();
  }));

it('reads entries that do not fit one reply together, and ends at one that fits none', () =>
  onOneNode(async ({ db }, cluster) => {
    await add(db, 12, 'x'.repeat(1_000_000));
    await addOversized(db, 'XADD', 's', '*', 'n');
    const reader = collect(db.follow('s'));
    while (!reader.end.isSettled) await cluster.sleep(1_000);
    expect([numbers(reader), reader.end.error]).toMatchObject([upTo(12), { code: 'too-large' }]);
  }));

it('begins with the first entry for a missing Last-Event-ID, or for the id 0', () =>
  onOneNode(async ({ db }) => {
    await db.xadd('s', { n: '1' });
    for (const after of [null, '', '0'])
      expect((await db.follow('s', { after }).next()).value.fields).toEqual({ n: '1' });
  }));

it('names a wrong id, a key of another type, and a missing permission', () =>
  onOneNode(async ({ db }, cluster) => {
    for (const after of ['$', 5]) expect(() => db.follow('s', { after } as never)).toThrow(/^after must be/);
    await db.set('text', '1');
    await expect(db.follow('text').next()).rejects.toMatchObject({ code: 'wrong-type' });
    const denied = await asUser(cluster, db, '-xrange');
    await expect(denied.db.follow('s').next()).rejects.toMatchObject({ code: 'denied' });
  }));

import { describe, expect, it } from 'vitest';
import type { Db, WatchEvent } from '../../../src/client/client.js';
import { collect, inCluster, isolate, redis, tapped, track } from './support.js';

const one = { nodes: 1 };
const tinyRing = { changeRingBytes: 4_096 };
const brief = (events: readonly WatchEvent<string>[]): string[] =>
  events.map(({ type, key, value, isLast }) => [type, key, value].filter(Boolean).join(' ') + (isLast ? '' : ' …'));
const revisionOf = async (db: Db, key: string): Promise<number> => (await db.entry(key))!.revision;
const overflowRing = (db: Db) => Promise.all(Array.from({ length: 50 }, () => db.set('noise', 'x'.repeat(200))));

describe('a watch', () => {
  it('yields the current state and then every change, and can resume from a revision', () =>
    inCluster(async (cluster) => {
      const db = cluster.db();
      await db.set('p/b', '1');
      await db.set('p/a', '2');
      const { items, end } = collect(db.watch('p/'));
      await cluster.sleep(100);
      await db.set('q', 'other');
      await db.atomic().set('p/c', '3', { ttlMs: 100 }).delete('p/a').commit();
      await cluster.sleep(500);
      await redis(cluster, 'FLUSHALL');
      await db.set('p/é', '4');
      await cluster.sleep(100);
      const changes = ['set p/c 3 …', 'delete p/a', 'expire p/c', 'reset', 'set p/é 4'];
      expect(brief(items)).toEqual(['set p/b 1 …', 'set p/a 2', ...changes]);
      const resumed = collect(db.watch('p/', { after: items[1]!.revision }));
      await cluster.sleep(100);
      expect(resumed.items).toEqual(items.slice(2));
      await db.close();
      await cluster.sleep(1);
      expect(end).toEqual({ isSettled: true, value: undefined });
    }, one));

  it('reports the type of a changed collection, while a mirror omits collections', () =>
    inCluster(async (cluster) => {
      const db = cluster.db();
      const resp = cluster.client(cluster.node(1), 'resp');
      await db.set('p/a', '1');
      await resp.ask('SADD p/s x');
      const mirror = await db.mirror('p/');
      const { items } = collect(db.watch('p/'));
      await cluster.sleep(100);
      expect([...mirror.keys()]).toEqual(['p/a']);
      await resp.ask('RENAME p/s p/a');
      await cluster.sleep(100);
      expect(items[0]).toMatchObject({ type: 'set', key: 'p/a', isLast: true });
      expect(items.find(({ type }) => type === 'modify')).toMatchObject({ key: 'p/a', valueType: 'set' });
      expect(mirror.size).toBe(0);
    }, one));

  it('ends when its signal aborts, or when return is called while it waits', () =>
    inCluster(async (cluster) => {
      const { db, sent } = tapped(cluster);
      const controller = new AbortController();
      const { end } = collect(db.watch('p/', { signal: controller.signal }));
      const iterator = db.watch('p/');
      const next = iterator.next();
      await cluster.sleep(100);
      controller.abort();
      await iterator.return!();
      expect((await next).done).toBe(true);
      const polls = sent('CHANGES');
      await cluster.sleep(60_000);
      expect([end.error, sent('CHANGES')]).toMatchObject([{ code: 'cancelled' }, polls]);
    }, one));

  it('shares one connection with other watches, and one poll once their cursors have caught up', () =>
    inCluster(async (cluster) => {
      const { db, polling, packets } = tapped(cluster);
      const ahead = collect(db.watch('p', { after: 1e9 }));
      await cluster.sleep(100);
      const watches = [collect(db.watch('p'))];
      await cluster.sleep(100);
      for (let i = 0; i < 5; i++) await db.set(`p${i}`, `${i}`);
      await cluster.sleep(100);
      for (let i = 0; i < 5; i++) watches.push(collect(db.watch('p', { after: await revisionOf(db, `p${i}`) })));
      watches.push(collect(db.watch('WAIT')), ahead);
      await Promise.all([db.lock('l'), db.mirror('m'), db.lock('l', { timeoutMs: 100 }).catch(() => {})]);
      await db.set('p5', '5');
      await db.set('WAIT', '');
      await cluster.sleep(100);
      expect(watches.map(({ items }) => items.map(({ key }) => key.at(-1)).join(''))).toEqual([
        ...['012345', '12345', '2345', '345', '45', '5'],
        ...['T', '012345'],
      ]);
      expect(polling.size).toBe(1);
      expect(packets.findLast((packet) => packet.includes('CHANGES'))!.match(/CHANGES/g)).toHaveLength(1);
    }, one));

  it('pauses polling for a slow consumer, which misses nothing and delays no other watch', () =>
    inCluster(async (cluster) => {
      const { db, packets } = tapped(cluster);
      const slow = db.bytes.watch('slow/');
      const first = slow.next();
      const fast = collect(db.watch('fast/'));
      await cluster.sleep(100);
      for (let i = 0; i < 16; i++) await db.bytes.set('slow/k', Buffer.alloc(100_000, 65 + i));
      await cluster.sleep(100);
      packets.length = 0;
      await db.set('fast/k', 'v');
      await cluster.sleep(100);
      expect(brief(fast.items)).toEqual(['set fast/k v']);
      expect(packets.join('')).not.toContain('slow/');
      const rest = collect(slow);
      await cluster.sleep(500);
      const letters = [(await first).value, ...rest.items].map(({ value }) => String.fromCharCode(value[0]));
      expect(letters.join('')).toBe('ABCDEFGHIJKLMNOP');
    }, one));

  it('a watch and a mirror receive a transaction as one unit, even if it spans several replies', () =>
    inCluster(
      async (cluster) => {
        const db = cluster.db();
        const mirror = await db.mirror('p');
        const { items } = collect(db.watch('p'));
        await cluster.sleep(100);
        const size = mirror.changed().then(() => mirror.size);
        const atomic = db.atomic();
        for (let i = 0; i < 6; i++) atomic.set(`p${i}`, 'x'.repeat(500_000));
        await Promise.all([db.set('q', ''), atomic.commit()]);
        expect(await size).toBe(6);
        await cluster.sleep(100);
        expect(items.map(({ key, isLast }) => key + (isLast ? '.' : '')).join(' ')).toBe('p0 p1 p2 p3 p4 p5.');
      },
      { ...one, options: { changeRingBytes: 8 << 20 } },
    ));

  it('fails without affecting other watches when its permission is revoked', () =>
    inCluster(async (cluster) => {
      await redis(cluster, 'ACL SETUSER app on >secret-password ~a/* ~b/* +@all -@admin');
      const db = cluster.db({ user: 'app', password: 'secret-password' });
      const [a, b, c] = ['a/', 'b/', 'c/'].map((prefix) => collect(db.watch(prefix, { after: 0 })));
      const mirror = await db.mirror('b/');
      await cluster.sleep(500);
      expect([b!.end.isSettled, c!.end.error]).toMatchObject([false, { code: 'denied' }]);
      await redis(cluster, 'ACL SETUSER app resetkeys ~a/*');
      for (const value of ['1', '2']) await db.set('a/k', value);
      await cluster.sleep(2_000);
      expect([b!.end.error, mirror.signal.aborted]).toMatchObject([{ code: 'denied' }, false]);
      expect(brief(a!.items)).toEqual(['set a/k 1', 'set a/k 2']);
    }, one));

  it.each([1, 2, 3])('finds missed changes on node %d, and resets only if no node has them', (id) =>
    inCluster(async (cluster) => {
      for (const node of cluster.nodes.filter((node) => node.id !== id)) {
        cluster.kill(node);
        node.host.restart();
        cluster.start(node, tinyRing);
      }
      const db = cluster.db();
      await db.set('p/a', '1');
      const after = await revisionOf(db, 'p/a');
      await db.set('p/b', '2');
      await overflowRing(db);
      await cluster.sleep(500);
      const found = collect(db.watch('p/', { after }));
      await cluster.sleep(1_000);
      expect(brief(found.items)).toEqual(['set p/b 2']);
      cluster.kill(cluster.node(id));
      const lost = collect(db.watch('p/', { after }));
      await cluster.sleep(5_000);
      expect(brief(lost.items)).toEqual(['reset …', 'set p/a 1 …', 'set p/b 2']);
      expect(brief(found.items)).toEqual(['set p/b 2']);
    }));
});

describe('a mirror', () => {
  it('starts from a consistent snapshot, even if keys change while it loads several pages', () =>
    inCluster(async (cluster) => {
      const writer = cluster.db();
      const filling = writer.atomic();
      for (let i = 0; i < 3_100; i++) filling.set(`p/m${i}`, '');
      await filling.set('p/a', '0').set('p/z', '0').set('p/y0', '').commit();
      const { db, sent } = tapped(cluster);
      const loading = track(db.mirror('p/').then((mirror) => new Map(mirror)));
      for (let i = 1; !loading.isSettled; i++)
        await writer
          .atomic()
          .set('p/a', `${i}`)
          .set('p/z', `${i}`)
          .delete(`p/y${i - 1}`)
          .set(`p/y${i}`, '')
          .commit();
      const state = loading.value!;
      expect(sent('RANGE')).toBeGreaterThan(3);
      expect([state.size, state.get('p/z'), state.has(`p/y${state.get('p/a')}`)]).toEqual([
        3_103,
        state.get('p/a'),
        true,
      ]);
    }, one));

  it('finishes loading several pages without waiting for a change under its prefix', () =>
    inCluster(async (cluster) => {
      const writer = cluster.db();
      const filling = writer.atomic();
      for (let i = 0; i < 2_100; i++) filling.set(`p/${i}`, '');
      await filling.commit();
      const loading = track(cluster.db().mirror('p/', { timeoutMs: 500 }));
      while (!loading.isSettled) await writer.increment('q');
      expect(loading.value?.size).toBe(2_100);
    }, one));

  it('keeps its state while disconnected, and catches up even if the change history has been compacted', () =>
    inCluster(
      async (cluster) => {
        const writer = cluster.db();
        await writer.set('p/old', '1');
        const { db, host } = tapped(cluster);
        const mirror = await db.mirror('p/');
        cluster.kill(cluster.node(1));
        isolate(cluster, host);
        cluster.restart(cluster.node(1));
        await writer.atomic().delete('p/old').set('p/new', '2').commit();
        await overflowRing(writer);
        await expect(db.mirror('p/')).rejects.toMatchObject({ code: 'unreachable' });
        expect([...mirror]).toEqual([['p/old', '1']]);
        cluster.heal();
        await mirror.changed();
        expect([...mirror]).toEqual([['p/new', '2']]);
        await redis(cluster, 'FLUSHALL');
        await cluster.until(() => mirror.size === 0);
      },
      { ...one, options: tinyRing },
    ));

  it('is read-only, survives invalid JSON and a later abort of its signal, and can be closed', () =>
    inCluster(async (cluster) => {
      const db = cluster.db();
      const controller = new AbortController();
      const mirror = await db.space<number>('p/').mirror('', { signal: controller.signal });
      controller.abort();
      expect(() => (mirror as unknown as Map<string, number>).set('a', 1)).toThrow('read-only');
      await Promise.all([mirror.changed(), db.atomic().set('p/a', '1').set('p/b', '{').commit()]);
      expect([[...mirror], mirror.errors.get('b')]).toMatchObject([[['a', 1]], { code: 'bad-value' }]);
      await Promise.all([mirror.changed(), db.set('p/b', '2')]);
      expect([mirror.get('b'), mirror.errors.size]).toEqual([2, 0]);
      expect(mirror.revision).toBeGreaterThanOrEqual(await revisionOf(db, 'p/b'));
      const changing = mirror.changed();
      mirror.close();
      await expect(changing).rejects.toMatchObject({ code: 'closed' });
    }, one));
});

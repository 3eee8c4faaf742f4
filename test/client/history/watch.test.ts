/** Watches and mirrors under a prefix that has a history. */
import { describe, expect, it } from 'vitest';
import type { Db, WatchEvent } from '../../../src/client/client.js';
import { collect, isolate, redis, tapped } from '../coordination/support.js';
import { all, manyKeys, manyOf, withHistory, write } from './support.js';

const tinyRing = { options: { changeRingBytes: 4_096 } };
const overflowRing = (db: Db) => Promise.all(Array.from({ length: 50 }, () => db.set('noise', 'x'.repeat(200))));
const brief = (events: readonly WatchEvent<unknown>[]): string[] =>
  events.map(
    ({ type, key, previous, value, isLast }) =>
      [type, key, previous && `${previous} >`, value].filter(Boolean).join(' ') + (isLast ? '' : ' …'),
  );

describe('where the ring has run out', () => {
  it('a watch gets the events that the ring would have given, and then goes back to the ring', () =>
    withHistory(
      async (db, cluster) => {
        const after = await write(db, { 'p/a': '1' });
        const live = collect(db.watch('p/', { after }));
        await db.set('p/a', '1');
        await db.expire('p/a', { ttlMs: 60_000 });
        await db.atomic().delete('p/a').set('p/b', '2', { ttlMs: 100 }).set('q', '2').commit();
        await cluster.sleep(1_000);
        await db.hset('p/hash', { a: '1' });
        await db.hset('p/hash', { a: '2' });
        await db.set('p/long', 'x'.repeat(1_500_000));
        await db.set('p/long', 'x'.repeat(3_000_000));
        await db.withLock('p/lock', () => db.delete('p/hash'));
        for (let n = 0; n < 5; n++) await db.set('noise', 'x'.repeat(1_000_000));
        const late = tapped(cluster);
        const resumed = collect(late.db.watch('p/', { after }));
        await cluster.until(() => resumed.items.length >= 9);
        const reads = late.sent('HISTORY');
        await db.set('p/c', '3');
        await cluster.until(() => resumed.items.at(-1)?.key === 'p/c' && live.items.at(-1)?.key === 'p/c');
        expect(resumed.items).toEqual(live.items);
        expect([resumed.items.length, late.sent('HISTORY')]).toEqual([10, reads]);
        expect(reads).toBeGreaterThan(0);
      },
      { options: { changeRingBytes: 4 << 20 } },
    ));

  it('a watch resets rather than miss a key that is too long for a history', () =>
    withHistory(async (db, cluster) => {
      const after = await write(db, { 'p/a': '1' });
      await db.set(`p/${'k'.repeat(17_000)}`, '1');
      await overflowRing(db);
      const watch = collect(db.watch('p/', { after }));
      await cluster.until(() => watch.items.length >= 3);
      expect(watch.items.map(({ type }) => type)).toEqual(['reset', 'set', 'set']);
    }, tinyRing));

  it('a mirror shows only whole transactions, and does not load again', () =>
    withHistory(async (db, cluster) => {
      await write(db, manyOf('0'));
      const reader = tapped(cluster);
      const mirror = await reader.db.mirror('p/');
      const listings = reader.sent('RANGE');
      isolate(cluster, reader.host);
      for (const value of '123') await write(db, manyOf(value));
      cluster.heal();
      const seen = new Set<string>();
      await cluster.until(() => seen.add([...new Set(mirror.values())].join()).has('3'));
      expect([[...seen], mirror.size, reader.sent('RANGE')]).toEqual([[...'0123'], manyKeys.length, listings]);
    }, tinyRing));

  it('a watch resets if the history is trimmed, absent, or denied to its user', () =>
    withHistory(async (db, cluster) => {
      await redis(cluster, 'ACL SETUSER app on >secret ~* +@all -history');
      const after = await write(db, { 'p/a': '1', 'q/a': '1' });
      const last = await write(db, { 'p/a': '2', 'q/a': '2' });
      await overflowRing(db);
      const firstEvents = async (client: Db, prefix: string) => {
        const { items } = collect(client.watch(prefix, { after }));
        await cluster.until(() => items.at(-1)?.isLast === true);
        return brief(items);
      };
      expect(await firstEvents(db, 'p/')).toEqual(['set p/a 2']);
      expect(await firstEvents(db, 'q/')).toEqual(['reset …', 'set q/a 2']);
      expect(await firstEvents(cluster.db({ user: 'app', password: 'secret' }), 'p/')).toEqual([
        'reset …',
        'set p/a 2',
      ]);
      await db.history.trim('p/', last);
      expect(await firstEvents(db, 'p/')).toEqual(['reset …', 'set p/a 2']);
    }, tinyRing));

  it.each([false, true])('a watch (previous: %s) misses nothing through restarts from snapshots', (previous) => {
    const lines: string[] = [];
    const log = (_ms: number, node: number, _level: string, text: string) => void lines.push(`${node} ${text}`);
    return withHistory(
      async (db, cluster) => {
        const after = await write(db, { 'p/n': '0' });
        const reader = tapped(cluster);
        const { items } = collect(reader.db.watch('p/', { after, previous }));
        let count = 0;
        for (const node of [await cluster.leader(), ...cluster.nodes]) {
          isolate(cluster, reader.host);
          cluster.kill(node);
          for (let n = 0; n < 20; n++) [count] = await Promise.all([db.increment('p/n'), overflowRing(db)]);
          cluster.restart(node);
          cluster.heal();
          for (let n = 0; n < 20; n++) count = await db.increment('p/n');
          await cluster.until(() => items.at(-1)?.value === `${count}`);
        }
        const expected = Array.from({ length: count }, (_, n) => `set p/n ${previous ? `${n} > ` : ''}${n + 1}`);
        expect(brief(items)).toEqual(expected);
        expect(reader.sent('HISTORY')).toBeGreaterThanOrEqual(4);
        for (const line of ['1 took a snapshot', '2 took a snapshot', '3 took a snapshot', 'gets the snapshot'])
          expect(lines.join()).toContain(line);
      },
      { nodes: 3, log, options: { ...tinyRing.options, snapshotLogBytes: 65_536 } },
    );
  });
});

describe('a watch with previous', () => {
  it('has the replaced values, and reads the history only after a change', () =>
    withHistory(async (db, cluster) => {
      await write(db, { 'p/a': '1', 'p/bad': '{' });
      const reader = tapped(cluster);
      const { items } = collect(reader.db.space('p/').watch('', { previous: true, skipInvalid: true }));
      await cluster.until(() => items.length > 0);
      await write(db, { 'p/a': '2', 'p/b': '3', 'p/bad': '4' });
      await db.delete('p/b');
      await cluster.until(() => items.length === 5);
      expect(brief(items)).toEqual(['set a 1', 'set a 1 > 2 …', 'set b 3 …', 'set bad 4', 'delete b 3 >']);
      const reads = reader.sent('HISTORY');
      await overflowRing(db);
      await cluster.sleep(60_000);
      expect(reader.sent('HISTORY')).toBe(reads);
    }));

  it('does not reset when only the changes of other keys were trimmed', () =>
    withHistory(async (db, cluster) => {
      const { items } = collect(db.watch('p/a', { previous: true, after: await write(db, { 'p/a': '1' }) }));
      await db.history.trim('p/', await write(db, { 'p/other': '1' }));
      await db.set('p/a', '2');
      await cluster.until(() => items.length > 0);
      expect(brief(items)).toEqual(['set p/a 1 > 2']);
    }));

  it('fails at once without a history', () =>
    withHistory(async (db) => {
      await expect(all(db.watch('q/', { previous: true }))).rejects.toMatchObject({ code: 'no-history' });
    }));
});

/** Mirrors whose user loses its permission, and watches that meet an invalid value. */
import { expect, it } from 'vitest';
import { DistributedError } from '../../../src/client/client.js';
import { asUser, onOneNode } from '../messaging/support.js';
import { collect, tapped, track } from './support.js';

it('a mirror outlasts a denial, and its reads throw while that is older than timeoutMs', () =>
  onOneNode(async ({ db }, cluster) => {
    await db.set('c/a', '1');
    const mirror = await (await asUser(cluster, db, 'on')).db.mirror('c/', { timeoutMs: 5_000 });
    const allow = (rule: string) => db.command('ACL', 'SETUSER', 'app', rule);
    for (const [deny, undo] of [
      ['resetkeys', 'allkeys'],
      ['off', 'on'],
    ] as const) {
      await allow(deny);
      await db.set('c/a', deny);
      const changed = track(mirror.changed());
      await cluster.sleep(3_000);
      expect([mirror.size, changed.isSettled]).toEqual([1, false]);
      await cluster.sleep(5_000);
      const reads = [() => mirror.get('c/a'), () => mirror.has('c/a'), () => mirror.size, () => [...mirror]];
      for (const read of [...reads, () => mirror.keys(), () => mirror.values(), () => mirror.forEach(String)])
        expect(read).toThrow(expect.objectContaining({ code: 'denied' }));
      expect(changed.error).toMatchObject({ code: 'denied' });
      await allow(undo);
      await cluster.sleep(3_000);
      expect([[...mirror], mirror.signal.aborted]).toEqual([[['c/a', deny]], false]);
    }
    mirror.close();
    expect(mirror.get('c/a')).toBe('off');
  }));

it('the reads of a mirror throw once its cluster was replaced', () =>
  onOneNode(async (_, cluster) => {
    const { db, engine } = tapped(cluster);
    const mirror = await db.mirror('c/');
    engine.end(new DistributedError('cluster-changed', 'restored'));
    expect(() => mirror.get('c/a')).toThrow('restored');
  }));

it('with skipInvalid, a resumed watch passes a value that was not JSON, and still marks last events', () =>
  onOneNode(async ({ db, warnings }, cluster) => {
    await db.set('c/a', '1');
    const after = (await db.entry('c/a'))!.revision;
    await db.atomic().set('c/a', '2').set('c/b', '{').commit();
    await db.set('c/b', '3');
    const [strict, lenient] = [{ after }, { after, skipInvalid: true }].map((one) => collect(db.json.watch('c/', one)));
    await cluster.sleep(500);
    expect(strict!.end.error).toMatchObject({ code: 'bad-value', message: expect.stringContaining('skipInvalid') });
    expect(lenient!.items.map(({ value, isLast }) => `${value} ${isLast}`)).toEqual(['2 true', '3 true']);
    expect(warnings).toEqual([expect.stringContaining('"c/b" is not JSON')]);
  }));

/** Live queries: what they yield, and what they cost. The simulation checks them under faults. */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import type { Wait } from '../../../src/client/coordination/wait.js';
import { TableFeed } from '../../../src/client/tables/live-feed.js';
import { under } from '../../../src/client/tables/ranges.js';
import { fake } from '../../support/fake.js';
import { collect, inCluster, isolate, tapped } from '../coordination/support.js';
import { asUser, onOneNode } from '../messaging/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { idsOf, Old, Users, userOf } from './support.js';

const t0 = { where: { team: 't0' } };

it('after each write, every live page equals a fresh one, and none comes twice', () =>
  onOneNode(async ({ db }, cluster) => {
    const users = db.table(Users);
    const queries = [false, true].flatMap((reverse) =>
      (
        [
          ['id', {}],
          ['byTeam', {}],
          ['byTeam', t0],
          ['byTeam', { ...t0, range: { score: { gt: 1, lte: 4 } } }],
        ] as const
      ).map(([index, conditions]) => [index as 'byTeam', { ...conditions, reverse, limit: 2 }] as const),
    );
    const loops = queries.map((query) => collect(users.live(...query)).items);
    const id = fc.constantFrom('a', 'b/', 'c#d', 'é', '😀');
    const records = fc.record({ id, team: fc.constantFrom('t0', 't0', 't1'), score: fc.nat(5), note: fc.nat(3) });
    for (const record of fc.sample(records, 150)) {
      if (record.note === 0) await users.delete(record.id);
      else await (record.note === 1 ? users.update(record.id, { note: record.score }) : users.put(record));
      await cluster.sleep(50);
      expect(loops.map((pages) => pages.at(-1))).toEqual(
        await Promise.all(queries.map((query) => users.page(...query))),
      );
    }
    for (const pages of loops) for (const [at, page] of pages.entries()) expect(page).not.toEqual(pages[at - 1]);
  }));

it('a page follows an expiry, a flush and a rebuilt index, and ends with its client', () =>
  onOneNode(async ({ db, warnings }, cluster) => {
    const other = cluster.db();
    const { items, end } = collect(db.table(Users).live('byTeam'));
    const shows = (ids: string) =>
      cluster.until(() => items.length > 0 && idsOf(items.at(-1)!).join('') === ids, 3_000);
    await shows('');
    await Promise.all([other.table(Users).put({ id: 'a' }), other.table(Users).put({ id: 'b' }, { ttlMs: 500 })]);
    await shows('ab');
    await shows('a');
    await other.table(Old).sync({ prune: true });
    await other.table(Old).put({ id: 'c' });
    await cluster.until(() => /keeps trying.*not built/.test(warnings.join()), 1_000);
    expect((await rejectionOf(db.table(Users).live('byTeam').next())).code).toBe('no-index');
    await other.table(Users).sync();
    await shows('ac');
    await other.command('FLUSHALL');
    await shows('');
    await db.close();
    await cluster.until(() => end.isSettled, 1_000);
    expect(end.error).toBeUndefined();
  }));

it('the last change arrives although its history is gone', () =>
  inCluster(
    async (cluster) => {
      const { db, host, sent } = tapped(cluster);
      const other = cluster.db();
      const { items } = collect(db.table(Users).live('id'));
      await cluster.sleep(100);
      isolate(cluster, host);
      await cluster.sleep(40_000);
      await other.table(Users).put({ id: 'a' });
      for (let n = 0; n < 80; n++) await other.set('filler', 'x'.repeat(500));
      cluster.heal();
      await cluster.until(() => items.length === 2, 60_000);
      expect([idsOf(items[1]!), sent('AFTER NOW')]).toEqual([['a'], 2]);
    },
    { nodes: 1, options: { changeRingBytes: 4_096 } },
  ));

it('among 1,000 queries, a write rereads only its pages, and equal queries share that read', () =>
  onOneNode(async ({ db, sent }, cluster) => {
    const writer = cluster.db().table(Users);
    await together(9, (n) => writer.put(userOf(n)));
    const teams = Array.from({ length: 1_100 }, (_, n) => `t${n < 1_000 ? n : 0}`);
    const loops = teams.map((team) => collect(db.table(Users).live('byTeam', { where: { team }, limit: 1 })).items);
    await cluster.until(() => loops.every((pages) => pages.length === 1), 10_000);
    const costOf = async (id: string, patch: object) => {
      const [reads, pages] = [sent('RANGE'), loops.flat().length];
      await writer.update(id, patch);
      await cluster.sleep(200);
      return [sent('RANGE') - reads, loops.flat().length - pages];
    };
    expect(await costOf('u6', { score: 7 })).toEqual([0, 0]);
    expect(await costOf('u1', { team: 't999' })).toEqual([2, 2]);
    expect(await costOf('u0', { note: 1 })).toEqual([1, 101]);
    expect(loops[0]![1]!.items[0]).not.toBe(loops[1_000]![1]!.items[0]);
  }));

it('a paused loop reads nothing, then gets the latest state, and stops polling when it ends', () =>
  onOneNode(async ({ db, sent }, cluster) => {
    const [writer, stop] = [cluster.db().table(Users), new AbortController()];
    const pages = db.table(Users).live('id', { signal: stop.signal });
    await pages.next();
    for (let score = 0; score < 50; score++) await writer.put({ id: 'a', score });
    expect([sent('RANGE'), (await pages.next()).value.items]).toEqual([1, [{ id: 'a', score: 49 }]]);
    stop.abort();
    const polls = sent('CHANGES');
    await writer.delete('a');
    await cluster.sleep(40_000);
    expect([sent('CHANGES'), (await rejectionOf(pages.next())).code]).toEqual([polls, 'cancelled']);
  }));

it('while 300 pages change constantly, each is served, and another call waits behind few reads', () =>
  onOneNode(async ({ db, packets }, cluster) => {
    const writer = cluster.db().table(Users);
    await writer.put(userOf(0));
    const loops = await together(300, async (n) => collect(db.table(Users).live('byTeam', { limit: 100 + n })).items);
    let mostReads = 0;
    for (let note = 0; loops.some((pages) => pages.length < 4); note++) {
      await writer.update('u0', { note });
      packets.length = 0;
      await db.get('other');
      mostReads = Math.max(mostReads, packets.join('').split('RANGE').length - 1);
    }
    expect(mostReads).toBeLessThanOrEqual(32);
  }));

it('a bad cursor or a lost permission ends the loop', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    const users = (await asUser(cluster, admin, 'resetkeys ~app/users#*')).db.table(Users);
    expect((await rejectionOf(users.live('byTeam', { after: '!' }).next())).code).toBe('invalid');
    const pages = users.live('id');
    await pages.next();
    await admin.command('ACL', 'SETUSER', 'app', 'resetkeys');
    expect((await rejectionOf(pages.next())).code).toBe('denied');
  }));

it('with stale reads, a page waits until its node has caught up with that of the changes', () =>
  inCluster(
    async (cluster) => {
      const leader = await cluster.leader();
      const lagging = cluster.nodes.find((node) => node !== leader)!;
      let target = lagging;
      const { db } = tapped(cluster, {}, [lagging], ({ port }) => ({ host: target.host.name, port }));
      await Promise.all([db.get('a'), db.transaction((tx) => tx.get('a'))]);
      target = leader;
      const { items } = collect(db.table(Users).live('id'));
      await cluster.until(() => items.length === 1, 1_000);
      cluster.partition(lagging);
      await cluster.sleep(1_000);
      await cluster
        .db({ nodes: [leader] })
        .table(Users)
        .put({ id: 'a' });
      await cluster.sleep(500);
      cluster.heal();
      await cluster.sleep(5_000);
      expect(items.map(idsOf)).toEqual([[], ['a']]);
    },
    { options: { read: 'stale' } },
  ));

it.each([
  ['SET', 'text'],
  ['RPUSH', 'element'],
])('a query outlasts a record that %s has damaged, and tries once a second', (command, value) =>
  onOneNode(async ({ db, sent }, cluster) => {
    const other = cluster.db();
    await other.table(Users).put({ id: 'a' });
    const { items } = collect(db.table(Users).live('byTeam'));
    await cluster.until(() => items.length === 1, 1_000);
    await other.delete('app/users#r/a');
    await other.command(command, 'app/users#r/a', value);
    await cluster.sleep(3_000);
    expect(sent('RANGE')).toBeLessThan(20);
    await other.delete('app/users#r/a');
    await other.table(Users).verify({ repair: true });
    await cluster.sleep(1_500);
    expect(items.map(idsOf)).toEqual([['a'], []]);
  }));

it('a failed query stops polling, the next one starts again, and an equal one reads its own first page', () =>
  onOneNode(async ({ db, sent }, cluster) => {
    const users = db.table(Users);
    await db.table(Old).put({ id: 'a' });
    await rejectionOf(users.live('byTeam').next());
    const polls = sent('CHANGES');
    await cluster.sleep(40_000);
    expect(sent('CHANGES')).toBe(polls);
    const { items } = collect(users.live('id'));
    await cluster.sleep(100);
    await users.delete('a');
    await cluster.sleep(100);
    const reads = sent('RANGE');
    await users.live('id').next();
    expect([items.map(idsOf), sent('RANGE')]).toEqual([[['a'], []], reads + 1]);
  }));

it('the feed tests a change during a read against the new footprint, and forgets a query that has left', () =>
  onOneNode(async ({ db, engine }, cluster) => {
    const feed = TableFeed.of(engine, 't');
    const wait = fake<Wait>({});
    const source = feed.join('query', wait, () => {});
    await cluster.sleep(100);
    const { version } = source;
    await feed.track(source, async () => {
      await db.set('t#r/a', '{}');
      await cluster.sleep(100);
      return { footprint: { keys: new Set<string>(), window: under('t#r/'), prefix: 't#r/' } };
    });
    feed.leave('query', wait);
    expect([source.version, source.footprint]).toEqual([version + 1, undefined]);
  }));

/** `db.history` (docs/reference/client.md), against simulated nodes. */
import { describe, expect, it } from 'vitest';
import { defineTable, unchecked } from '../../../src/client/client.js';
import { inCluster, redis, tapped } from '../coordination/support.js';
import { all, manyKeys, manyOf, withHistory, write } from './support.js';

const rejection = (code: string, message: RegExp = /./) => ({ code, message: expect.stringMatching(message) });

describe('reading', () => {
  it('has the versions of a key with their authors, newest first, in pages', () =>
    withHistory(async (db, cluster) => {
      await redis(cluster, 'ACL SETUSER ann on >secret ~p/* +@all -@admin');
      const ann = cluster.db({ user: 'ann', password: 'secret' });
      const first = await write(db, { 'p/a': '1' });
      await ann.set('p/a', '2');
      await ann.expire('p/a', { ttlMs: 100 });
      await cluster.sleep(1_000);
      const versions = await all(ann.history.versions('p/a'));
      expect(versions.map(({ type, author, previous, value }) => [type, author, previous, value])).toEqual([
        ['expire', undefined, '2', undefined],
        ['touch', 'ann', '2', '2'],
        ['set', 'ann', '1', '2'],
        ['set', 'default', undefined, '1'],
      ]);
      expect(versions[3]).toMatchObject({ key: 'p/a', revision: first });
      expect(+versions[0]!.date - +versions[1]!.date).toBeGreaterThanOrEqual(100);
      const page = db.history.versions('p/a', { before: versions[0]!.revision, limit: 2 });
      expect(await all(page)).toEqual(versions.slice(1, 3));
      expect(await all(db.history.versions('p/a', { limit: 0 }))).toEqual([]);
    }));

  it('reads keys as of a revision or a date, in a space and with its codec', () =>
    withHistory(async (db, cluster) => {
      const space = db.space<{ n: number }>('p/é/');
      const revision = await write(db, { 'p/é/a': '{"n":1}', 'p/é/ab': '{"n":2}', 'p/other': 'x' });
      await cluster.sleep(2_000);
      await space.set('a', { n: 3 });
      await space.delete('ab');
      await space.set('c', { n: 4 });
      const [latest] = await all(space.history.versions('a'));
      expect(latest).toMatchObject({ key: 'a', previous: { n: 1 }, value: { n: 3 } });
      for (const asOf of [revision, new Date(+latest!.date - 1_000)]) {
        expect([await space.history.get('a', asOf), await space.history.get('c', asOf)]).toEqual([{ n: 1 }, undefined]);
        expect(await all(space.history.list('', asOf))).toEqual([
          { key: 'a', value: { n: 1 } },
          { key: 'ab', value: { n: 2 } },
        ]);
        expect((await all(space.history.changes('', asOf))).map(({ type, key }) => `${type} ${key}`)).toEqual([
          'set a',
          'delete ab',
          'set c',
        ]);
      }
      expect(await db.history.get('p/é/', revision)).toBeUndefined();
      expect(await db.bytes.history.get('p/other', revision)).toEqual(Buffer.from('x'));
      await expect(db.json.history.get('p/other', revision)).rejects.toMatchObject(rejection('bad-value', /p\/other/));
    }));

  it('lists the versions of a key although one of them is no JSON', () =>
    withHistory(async (db) => {
      for (const value of ['1', '{broken', '2']) await db.set('p/a', value);
      expect(await all(db.json.history.versions('p/a'))).toMatchObject([
        { value: 2, previous: undefined, previousType: 'invalid' },
        { value: undefined, valueType: 'invalid', previous: 1 },
        { value: 1 },
      ]);
    }));

  it('pages through many keys and many versions, and a diff stays at its first revision', () =>
    withHistory(async (db, cluster) => {
      const first = await write(db, manyOf('1'));
      const second = await write(db, manyOf('2'));
      expect(await all(db.history.list('p/', first))).toEqual(manyKeys.map((key) => ({ key, value: '1' })));
      expect((await all(db.history.changes('p/', first - 1))).map(({ key, value }) => key + value)).toEqual(
        ['1', '2'].flatMap((value) => manyKeys.map((key) => key + value)),
      );
      const reader = tapped(cluster);
      const diff = reader.db.history.diff('p/', first);
      await cluster.until(() => reader.sent('PLAN') > 1);
      await db.set(manyKeys.at(-1)!, 'later');
      expect(await diff).toMatchObject({
        since: first,
        entries: manyKeys.map((key) => ({ key, previous: '1', value: '2', revision: second })),
      });
      for (let n = 0; n < 1_100; n++) await db.increment('p/n');
      const versions = await all(db.history.versions('p/n', { limit: 1_050 }));
      expect(versions.map(({ value }) => Number(value))).toEqual(Array.from({ length: 1_050 }, (_, n) => 1_100 - n));
    }));

  it('finds the changes of a prefix among more of other keys than a page examines', () =>
    withHistory(async (db) => {
      const since = await write(db, { 'p/m/first': '1' });
      for (let n = 0; n < 220; n++) {
        const others = Array.from({ length: 100 }, (_, at) => [`p/${n < 110 ? 'a' : 'z'}${at}`, `${n}`]);
        await write(db, Object.fromEntries(others));
      }
      await db.set('p/m/last', '1');
      const sparse = await all(db.history.changes('p/m/', since - 1));
      expect(sparse.map(({ key }) => key)).toEqual(['p/m/first', 'p/m/last']);
    }));

  it('names contents that are not kept, and never shows them as absent', () =>
    withHistory(async (db) => {
      await db.hset('p/hash', { a: '1' });
      await db.set('p/long', 'x'.repeat(3_000_000));
      const revision = await write(db, { 'p/hash': 'text', 'p/short': '1' });
      await db.delete('p/long');
      expect(await all(db.history.versions('p/hash'))).toMatchObject([
        { previous: undefined, previousType: 'hash', value: 'text' },
        { value: undefined, valueType: 'hash' },
      ]);
      await expect(db.history.get('p/hash', revision - 1)).rejects.toMatchObject(rejection('wrong-type', /a hash/));
      expect(await all(db.history.list('p/h', revision - 1))).toEqual([]);
      await expect(all(db.history.list('p/', revision))).rejects.toMatchObject(rejection('too-large', /p\/long/));
      expect((await db.history.diff('p/', revision)).entries).toMatchObject([{ key: 'p/long', revert: 'refuse' }]);
      await expect(db.history.revert('p/', revision)).rejects.toMatchObject(rejection('failed'));
    }));

  it('rejects with no-history and compacted, and throws for bad arguments', () =>
    withHistory(async (db) => {
      const revision = await write(db, { 'p/a': '1' });
      const { history } = db;
      const calls = [all(history.versions('q')), history.get('q', 1), history.diff('', 1), history.revert('p', 1)];
      for (const outcome of await Promise.allSettled(calls))
        expect(outcome).toMatchObject({ reason: rejection('no-history', /history add/) });
      await expect(history.trim('q/', new Date(0))).rejects.toMatchObject(rejection('no-history'));
      // Milliseconds that are taken for a revision must not erase everything.
      await expect(history.trim('p/', 1_700_000_000_000)).rejects.toMatchObject(rejection('failed'));
      expect(await history.get('p/a', revision)).toBe('1');
      for (const asOf of [0, new Date(0), revision + 100])
        await expect(history.get('p/a', asOf)).rejects.toMatchObject(rejection('compacted'));
      for (const asOf of [-1, 1.5, new Date(Number.NaN), JSON.parse('"2h ago"')])
        expect(() => history.list('p/', asOf)).toThrow(/asOf must be a revision, a valid Date or/);
      expect(() => history.revert('p/', revision, { ifUnchanged: JSON.parse('{}').until })).toThrow(/ifUnchanged/);
      expect(() => history.add('q/', JSON.parse('{"keep":"30d"}'))).toThrow(/no option 'keep'/);
      expect(() => history.add('q'.repeat(256))).toThrow(/at most 255 bytes/);
    }));
});

describe('revert', () => {
  it('does what the diff shows, unless a key has changed since', () =>
    withHistory(async (db) => {
      const good = await write(db, { 'p/a': '1', 'p/b': '1', 'p/same': '1' });
      const next = await write(db, { 'p/a': '2', 'p/c': '2' });
      await db.delete('p/b');
      expect((await db.history.diff('p/', good, { until: next })).entries).toHaveLength(2);
      const stale = await db.history.diff('p/', good);
      expect(stale.entries).toMatchObject([
        { key: 'p/a', previous: '1', value: '2', revert: 'set', revision: next },
        { key: 'p/b', previous: '1', value: undefined, revert: 'set' },
        { key: 'p/c', previous: undefined, value: '2', revert: 'delete' },
      ]);
      await db.set('p/same', '3');
      const refused = db.history.revert('p/', stale.since, { ifUnchanged: stale.until });
      await expect(refused).rejects.toMatchObject({ code: 'conflict', definite: true });
      const { since, until } = await db.history.diff('p/', good);
      await db.set('elsewhere', '1');
      expect(await db.history.revert('p/', since, { ifUnchanged: until })).toBe(4);
      expect(await all(db.list('p/'))).toEqual(await all(db.history.list('p/', good)));
    }));

  it.each([1, 2, 3, 4, 5, 6])('happens once and reports its count if the leader dies %d ms after the call', (ms) =>
    withHistory(
      async (db, cluster) => {
        const good = await write(db, { 'p/a': '1' });
        const bad = await write(db, { 'p/a': '2', 'p/b': '2' });
        const leader = await cluster.leader();
        const revert = db.history.revert('p/', good, { ifUnchanged: bad });
        await cluster.sleep(ms);
        cluster.kill(leader);
        expect(await revert).toBe(2);
        expect((await all(db.history.versions('p/a'))).map(({ value }) => value)).toEqual(['1', '2', '1']);
      },
      { nodes: 3, seed: ms },
    ));

  it('restores a table with its indexes, whose records have their versions by id', () =>
    withHistory(async (db) => {
      const schema = unchecked<{ id: string; email: string }>();
      const users = db.table(defineTable('users', { schema, unique: { byEmail: ['email'] } }));
      await db.history.add('users#');
      await users.insert({ id: 'ada', email: 'old' });
      await users.update('ada', { email: 'new' });
      const versions = await all(users.versions('ada'));
      expect(versions).toMatchObject([
        { key: 'ada', previous: { email: 'old' }, value: { email: 'new' } },
        { key: 'ada', previous: undefined },
      ]);
      await db.history.revert('users#', versions[1]!.revision);
      expect(await users.getBy('byEmail', { email: 'old' })).toEqual({ id: 'ada', email: 'old' });
      expect(await users.getBy('byEmail', { email: 'new' })).toBeUndefined();
      expect(await all(users.versions(''))).toEqual([]);
    }));
});

describe('declarations', () => {
  it('are added, listed, trimmed and removed through a follower, in a space of another database', () =>
    inCluster(async (cluster) => {
      const leader = await cluster.leader();
      const db = cluster.db({ database: 2, nodes: cluster.nodes.filter((node) => node !== leader) });
      const { history } = db.space('app/');
      await history.add('', { keepMs: 3_600_000, maxBytes: 1 << 24 });
      await history.add('');
      const declared = { database: 2, prefix: 'app/', keepMs: 3_600_000, maxBytes: 1 << 24, oldestDate: undefined };
      expect(await history.prefixes()).toMatchObject([declared]);
      const first = await write(db, { 'app/a': '1' });
      const second = await write(db, { 'app/a': '2' });
      await db.set('app/a', '3');
      await history.trim('', new Date(0));
      expect(await history.get('a', first)).toBe(1);
      await history.trim('', second);
      await expect(history.get('a', first)).rejects.toMatchObject(rejection('compacted'));
      const [oldest] = await all(history.versions('a'));
      expect(await history.prefixes()).toMatchObject([{ floor: second, oldestDate: oldest!.date }]);
      await expect(history.add('inner/')).rejects.toMatchObject({ code: 'failed', definite: true });
      await history.remove('');
      expect(await history.prefixes()).toEqual([]);
    }));

  it('need an administrator', () =>
    withHistory(async (db, cluster) => {
      await redis(cluster, 'ACL SETUSER ann on >secret ~* +@all -@admin');
      await redis(cluster, 'ACL SETUSER root on >secret ~* &* +@all');
      await db.command('ACL', 'SETUSER', 'default', 'off');
      const [ann, root] = ['ann', 'root'].map((user) => cluster.db({ user, password: 'secret' }).history);
      await expect(ann!.remove('p/')).rejects.toMatchObject({ code: 'denied', definite: true });
      await root!.add('q/');
      expect((await ann!.prefixes()).map(({ prefix }) => prefix)).toEqual(['p/', 'q/']);
    }));

  it('wait for a new leader, and end at their deadline without a majority', () =>
    withHistory(
      async (db, cluster) => {
        cluster.kill(await cluster.leader());
        await db.history.add('q/');
        expect(await db.history.prefixes()).toHaveLength(2);
        cluster.kill(await cluster.leader());
        const start = cluster.now;
        const late = db.history.add('r/', { timeoutMs: 3_000 });
        await expect(late).rejects.toMatchObject({ code: 'unreachable', definite: false });
        expect(cluster.now - start).toBeLessThan(3_100);
      },
      { nodes: 3 },
    ));
});

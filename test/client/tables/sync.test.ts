/** `sync` and `verify` beside other releases of an application, on a simulated cluster. */
import { expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { tapped } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { all, clean, dump, idsOf, Old, Plain, Users, userOf } from './support.js';

async function fill(db: Db, count: number, table: typeof Plain | typeof Old = Old): Promise<void> {
  await db.table(table as typeof Plain).insert(userOf(0));
  await together(count - 1, (n) => db.table(table as typeof Plain).insert(userOf(n + 1)));
}

/** Ends a `sync` after its first batch. */
function interrupted(db: Db): Promise<unknown> {
  const stop = new AbortController();
  return rejectionOf(db.table(Users).sync({ signal: stop.signal, onProgress: () => stop.abort() }));
}

it('builds an index beside the writes of an older release, which then maintains it', () =>
  onOneNode(async ({ db }, cluster) => {
    const old = tapped(cluster).db;
    await fill(old, 200);
    let isOver = false;
    const writing = together(4, async (writer) => {
      for (let n = writer; !isOver; n += 28) await old.table(Old).update(`u${n % 200}`, { team: `moved${n}` });
    });
    const progress: number[] = [];
    const result = await db.table(Users).sync({ onProgress: ({ records }) => progress.push(records) });
    await cluster.sleep(100);
    isOver = true;
    await writing;
    expect([result, progress.length > 1, progress.at(-1)]).toEqual([{ built: ['byTeam'], dropped: [] }, true, 200]);
    expect([await db.table(Users).verify(), await db.table(Users).sync()]).toEqual([
      clean(200),
      { built: [], dropped: [] },
    ]);
  }));

it('an index that is not ready is not read, and the next sync completes it', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 40);
    expect(await interrupted(db)).toMatchObject({ code: 'cancelled' });
    expect(await rejectionOf(db.table(Users).page('byTeam'))).toMatchObject({
      code: 'no-index',
      message: expect.stringMatching(/'byTeam' on team, score of the table app\/users.*sync\(\)/),
    });
    await db.table(Users).sync();
    expect((await db.table(Users).page('byTeam')).items).toHaveLength(40);
  }));

it('a program stores nothing while its unique index is not ready', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 40, Plain);
    await interrupted(db);
    expect((await rejectionOf(db.table(Users).insert({ ...userOf(9), id: 'copy' }))).code).toBe('no-index');
  }));

it('a duplicate ends the build, names both records, and leaves no trace', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 40, Plain);
    await db.table(Plain).insert({ ...userOf(1), id: 'z' });
    const before = await dump(db);
    const error = await rejectionOf(db.table(Users).sync());
    expect([error.code, error.message]).toEqual(['duplicate', expect.stringMatching(/"u1" and "z".*email/)]);
    expect(await dump(db)).toEqual(before);
    await db.table(Users).delete('z');
    expect((await db.table(Users).sync()).built).toEqual(['email', 'byTeam']);
  }));

it('deleting a duplicate during a build leaves the claim of the other record', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 40, Plain);
    await db.table(Plain).insert({ ...userOf(1), id: 'z' });
    let deleted: Promise<unknown> | undefined;
    const stop = new AbortController();
    const onProgress = () => {
      deleted ??= db.table(Plain).delete('z');
      stop.abort();
    };
    await rejectionOf(db.table(Old).sync({ onProgress, signal: stop.signal }));
    await deleted;
    expect((await dump(db)).filter(({ key, value }) => key.includes('#i/') && value === 'u1')).toHaveLength(1);
  }));

it('new entries take the deadlines of their records', () =>
  onOneNode(async ({ db }, cluster) => {
    await db.table(Plain).insert(userOf(0), { ttlMs: 2_000 });
    await db.table(Users).sync();
    await cluster.sleep(2_100);
    expect(await dump(db)).toHaveLength(1);
  }));

it('prune drops what it names, warns of each drop, and deletes the entries', () =>
  onOneNode(async ({ db, warnings }, cluster) => {
    const newer = tapped(cluster).db.table(Users);
    for (const n of [0, 1]) await newer.insert(userOf(n));
    for (const prune of [false, ['byAge', 'email']]) expect((await db.table(Old).sync({ prune })).dropped).toEqual([]);
    expect([idsOf(await newer.page('byTeam')), warnings]).toEqual([['u0', 'u1'], []]);
    expect((await db.table(Old).sync({ prune: true })).dropped).toEqual(['byTeam']);
    expect(warnings).toEqual([expect.stringContaining("dropped the index 'byTeam' on team, score")]);
    expect([(await rejectionOf(newer.page('byTeam'))).code, (await dump(db)).length]).toEqual(['no-index', 5]);
  }));

it('concurrent calls build an index once', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 40);
    const results = await together(5, () => tapped(cluster).db.table(Users).sync());
    expect(results.flatMap(({ built }) => built)).toEqual(['byTeam']);
  }));

it('verify finds the writes that have bypassed the table, and repairs the entries', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    for (let n = 0; n < 5; n++) await users.insert(userOf(n), { ttlMs: 600_000 });
    await users.put(userOf(0));
    await db.delete('app/users#r/u0');
    await db.command('SET', 'app/users#r/u1', JSON.stringify({ ...userOf(1), email: '0@example.com' }), 'KEEPTTL');
    await db.expire('app/users#r/u2', { ttlMs: 900_000 });
    await db.set('app/users#r/text', 'not JSON');
    expect((await rejectionOf(users.page('byTeam'))).message).toContain('verify({ repair: true })');
    expect(await users.verify()).toMatchObject({ records: 5, missing: 2, extra: 3 });
    expect(await users.verify({ repair: true })).toEqual({ records: 5, missing: 3, extra: 3, invalid: ['text'] });
    await users.delete('text');
    expect([await users.verify(), (await all(users.list('email'))).length]).toEqual([clean(4), 4]);
  }));

it('a table that has lost its catalog refuses writes until sync has rebuilt it', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 3);
    await db.delete('app/users#catalog');
    expect((await rejectionOf(db.table(Old).insert(userOf(3)))).code).toBe('no-index');
    await db.table(Old).sync();
    expect([await db.table(Old).verify(), (await dump(db)).length]).toEqual([clean(3), 7]);
  }));

it('an entry that outlasts its record by a moment, as after an import, is no damage', () =>
  onOneNode(async ({ db }, cluster) => {
    const users = db.table(Users);
    await users.insert(userOf(0), { ttlMs: 2_000 });
    await db.expire('app/users#r/u0', { ttlMs: 1_000 });
    expect(await users.verify()).toEqual(clean(1));
    await cluster.sleep(1_300);
    expect((await users.page('byTeam')).items).toEqual([]);
  }));

it('a build does not chase the records that are added meanwhile', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1_001);
    let [added, seen] = [0, 0];
    const inserts: Promise<unknown>[] = [];
    const onProgress = ({ records }: { records: number }) => {
      seen = records;
      if (added < 2_500) inserts.push(together(500, () => db.table(Old).insert({ id: `z${1e6 + added++}` })));
    };
    await db.table(Users).sync({ onProgress });
    await Promise.all(inserts);
    expect([added, seen <= 2_000]).toEqual([2_500, true]);
  }));

it('the next sync deletes the entries that an interrupted prune has left', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const before = await dump(db);
    await db.set('app/users#i/0123456789/sa#', 'u0');
    await db.table(Old).sync();
    expect(await dump(db)).toEqual(before);
  }));

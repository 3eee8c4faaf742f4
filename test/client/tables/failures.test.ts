/** What a table does when a build fails, or when a call is cut short, on a simulated cluster. */
import { getEventListeners } from 'node:events';
import { expect, it, vi } from 'vitest';
import { type Db, defineTable, type Schema } from '../../../src/client/client.js';
import { tapped, track } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { clean, dump, Old, Plain, type User, Users, userOf } from './support.js';

async function fill(db: Db, count: number): Promise<void> {
  await db.table(Old).insert(userOf(0));
  await together(count - 1, (n) => db.table(Old).insert(userOf(n + 1)));
}

it('a record that a new index cannot hold ends the build, which removes only what it has added', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 20);
    await db.table(Old).insert({ id: 'z', team: {} as never });
    const before = await dump(db);
    const error = await rejectionOf(db.table(Users).sync());
    expect([error.code, error.message]).toEqual(['invalid', expect.stringMatching(/team: .*"z"/)]);
    expect(await dump(db)).toEqual(before);
  }));

it('a build finds two duplicates in the same batch', () =>
  onOneNode(async ({ db }) => {
    for (const id of ['a', 'b']) await db.table(Plain).insert({ id, email: 'same' });
    const error = await rejectionOf(db.table(Old).sync());
    expect([error.code, error.message]).toEqual(['duplicate', expect.stringContaining('"a" and "b"')]);
  }));

it('verify names a record that duplicates another, and a repair leaves the claim to its owner', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    await db.set('app/users#r/copy', JSON.stringify({ ...userOf(0), id: 'copy' }));
    expect(await db.table(Old).verify({ repair: true })).toEqual({ ...clean(2), invalid: ['copy'] });
    expect((await db.table(Old).getBy('email', { email: '0@example.com' }))?.id).toBe('u0');
  }));

it('a repair stops if its index is dropped, and brings back no entries', () =>
  onOneNode(async ({ db, engine }, cluster) => {
    await fill(db, 3);
    const other = tapped(cluster).db.table(Plain);
    const withPipeline = engine.withPipeline.bind(engine);
    let transactions = 0;
    // Three transactions read the catalog and list the entries, and the fourth is the first batch.
    vi.spyOn(engine, 'withPipeline').mockImplementation(async (...args) => {
      if (++transactions === 4) await other.sync({ prune: true });
      return withPipeline(...args);
    });
    const error = await rejectionOf(db.table(Old).verify({ repair: true }));
    expect([error.code, error.message]).toEqual(['no-index', expect.stringContaining('just dropped')]);
    expect((await dump(db)).filter(({ key }) => key.includes('#i/'))).toEqual([]);
  }));

it('an update that is cancelled after its read writes nothing', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 1);
    const stop = new AbortController();
    const edit = () => {
      stop.abort();
      return { score: 1 };
    };
    const error = await rejectionOf(db.table(Old).update('u0', edit, { signal: stop.signal }));
    expect([error.code, await db.table(Old).get('u0')]).toEqual(['cancelled', userOf(0)]);
  }));

it('close waits for an update that is between its read and its write', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 1);
    const closing = tapped(cluster).db;
    const updated = closing.table(Old).update('u0', () => cluster.sleep(100).then(() => ({ score: 1 })));
    await Promise.all([updated, closing.close()]);
    expect((await db.table(Old).get('u0'))?.score).toBe(1);
  }));

it('verify, sync and delete name a collection among the records, and work once it is deleted', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 3);
    await db.command('HSET', 'app/users#r/u1x', 'a', '1');
    const users = db.table(Users);
    const message = expect.stringMatching(/"app\/users#r\/u1x" .* db\.delete/);
    for (const call of [() => users.verify(), () => users.sync(), () => users.delete('u1x')])
      expect(await rejectionOf(call())).toMatchObject({ code: 'wrong-type', message });
    await db.delete('app/users#r/u1x');
    expect([(await users.sync()).built, await users.verify()]).toEqual([['byTeam'], clean(3)]);
  }));

it('a schema that hangs holds a write only until its deadline or its signal', () =>
  onOneNode(async ({ db }, cluster) => {
    await fill(db, 1);
    const schema: Schema<User> = { '~standard': { validate: () => new Promise(() => {}) } };
    const users = db.table(defineTable('app/users', { schema }));
    const stop = new AbortController();
    const calls = [{ timeoutMs: 100 }, { signal: stop.signal }, { signal: AbortSignal.abort() }].map((options) => [
      track(users.insert(userOf(1), options)),
      track(users.update('u0', {}, options)),
    ]);
    await cluster.sleep(50);
    stop.abort();
    await cluster.sleep(100);
    const both = (code: string) => [{ error: { code } }, { error: { code } }];
    expect(calls).toMatchObject(['timeout', 'cancelled', 'cancelled'].map(both));
  }));

it('a write leaves no listener on its signal', () =>
  onOneNode(async ({ db }) => {
    const { signal } = new AbortController();
    await db.table(Old).insert(userOf(0), { signal });
    await rejectionOf(db.table(Old).update('u0', { id: 'other' }, { signal }));
    expect(getEventListeners(signal, 'abort')).toEqual([]);
  }));

it('each write with a fence takes effect only while its lock is held', () =>
  onOneNode(async ({ db }) => {
    await fill(db, 2);
    const [users, fence] = [db.table(Old), await db.lock('lock')];
    const writes = [
      (n: number) => users.insert(userOf(10 + n), { fence }),
      (n: number) => users.put(userOf(20 + n), { fence, ttlMs: 60_000 }),
      (n: number) => users.update('u10', { note: n }, { fence }),
      (n: number) => users.delete(`u${n}`, { fence }),
    ];
    for (const write of writes) await write(0);
    expect((await users.page('id')).items).toEqual([userOf(1), { ...userOf(10), note: 0 }, userOf(20)]);
    const before = await dump(db);
    await db.command('DEL', fence.key);
    for (const write of writes) expect((await rejectionOf(write(1))).code).toBe('lock-lost');
    expect(() => users.delete('u1', { fence: undefined as never })).toThrow('fence must be a lock');
    const inTransaction = db.transaction((tx) => tx.table(Old).delete('u1', { fence } as never));
    await expect(inTransaction).rejects.toThrow('use transaction(fn, { fence })');
    expect(await dump(db)).toEqual(before);
  }));

it('a unique value that only a leftover entry reserves is reported as damage, and repair frees it', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(1));
    await db.delete('app/users#r/u1');
    const insert = () => users.insert({ ...userOf(1), id: 'new' });
    await expect(insert()).rejects.toMatchObject({ code: 'bad-value', message: expect.stringContaining('repair') });
    await users.verify({ repair: true });
    await insert();
  }));

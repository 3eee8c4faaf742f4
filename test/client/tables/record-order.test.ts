/** A client's writes of one record happen in the order of the calls. */
import { expect, it } from 'vitest';
import { onOneNode } from '../messaging/support.js';
import { together } from '../transactions/support.js';
import { Users, userOf } from './support.js';

it('unawaited writes of every kind end with the last one', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(1));
    void users.put({ ...userOf(1), note: 'put' });
    await users.update('u1', ({ note }) => ({ note: `${note}, update` }));
    expect(await users.get('u1')).toMatchObject({ note: 'put, update' });
    void users.put({ ...userOf(1), note: 'deleted' });
    void users.delete('u1');
    void users.insert({ ...userOf(1), note: 'inserted' });
    await users.upsert('id', userOf(1), ({ note }) => ({ note: `${note}, upsert` }));
    expect(await users.get('u1')).toMatchObject({ note: 'inserted, upsert' });
  }));

it('twenty updates at once take one request each, and `close` waits for them', () =>
  onOneNode(async ({ db, sent, packets }, cluster) => {
    await db.table(Users).insert({ ...userOf(1), note: '' });
    packets.length = 0;
    const updates = together(20, (n) => db.table(Users).update('u1', ({ note }) => ({ note: `${note}${n % 10}` })));
    await Promise.all([updates, db.close()]);
    expect([sent('ATOMIC'), sent('BEGIN')]).toEqual([20, 0]);
    expect(await cluster.db().table(Users).get('u1')).toMatchObject({ note: '0123456789'.repeat(2) });
  }));

it('a write that waits keeps its deadline and its signal, and then writes nothing', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(1));
    const { promise: released, resolve: release } = withResolvers();
    const first = users.update('u1', () => released.then(() => ({ note: 'first' })));
    const controller = new AbortController();
    const aborted = users.delete('u1', { signal: controller.signal });
    const late = users.delete('u1', { timeoutMs: 50 });
    const last = users.update('u1', ({ note }) => ({ note: `${note}, last` }));
    controller.abort();
    await expect(aborted).rejects.toMatchObject({ code: 'cancelled', definite: true });
    await expect(late).rejects.toMatchObject({ code: 'timeout', definite: true });
    release();
    await first;
    expect(await last).toMatchObject({ note: 'first, last' });
  }));

it("a write that is awaited in its record's patch function is named as a cause of the timeout", () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(1));
    const named = { code: 'timeout', message: expect.stringMatching(/must not await a write of the same record/) };
    const patch = (timeoutMs: number) => () => users.put(userOf(1), { timeoutMs }).then(() => ({ note: 'never' }));
    await expect(users.update('u1', patch(50))).rejects.toMatchObject(named);
    await expect(users.update('u1', patch(60_000), { timeoutMs: 1_000 })).rejects.toMatchObject(named);
    await users.put(userOf(1));
    await expect(users.upsert('id', userOf(1), patch(60_000), { timeoutMs: 1_000 })).rejects.toMatchObject(named);
  }));

function withResolvers() {
  let resolve = (): void => {};
  const promise = new Promise<void>((done) => {
    resolve = done;
  });
  return { promise, resolve };
}

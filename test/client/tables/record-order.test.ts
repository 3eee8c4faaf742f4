/** A client's writes of one record happen in the order of the calls. */
import { expect, it } from 'vitest';
import type { DbTable, DistributedError } from '../../../src/client/client.js';
import { SeededRandom } from '../../../src/testing/sim/random.js';
import { inCluster, type Tapped, tapped } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { together } from '../transactions/support.js';
import { all, clean, type User, Users, userOf } from './support.js';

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

const outcomeOf = (call: Promise<unknown>) => call.catch(({ code, cause }: DistributedError) => ({ code, cause }));
const duplicate = (index: string, id: string) => ({ code: 'duplicate', cause: { index, id } });
const found = { record: userOf(1), inserted: false };

type Call = (users: DbTable<User, User, typeof unique>, n: number) => Promise<unknown>;
const unique = { email: ['email'] } as const;

/** The client sends what it can at once, so each packet is a round trip. */
async function roundTripsOf({ packets }: Tapped, calls: () => Promise<unknown>): Promise<number> {
  packets.length = 0;
  await calls();
  return packets.length;
}

it.each<[string, Call, unknown]>([
  ['upserts that find their id', (users) => users.upsert('id', userOf(1), {}), found],
  ['upserts that find their email', (users) => users.upsert('email', userOf(1), {}), found],
  ['inserts of a taken id', (users, n) => users.insert({ ...userOf(n + 5), id: 'u1' }), duplicate('id', 'u1')],
  ['inserts of a taken email', (users) => users.insert({ ...userOf(1), id: 'u9' }), duplicate('email', 'u1')],
  ['puts of a taken email', (users) => users.put({ ...userOf(1), id: 'u2' }), duplicate('email', 'u1')],
  ['updates to a taken email', (users) => users.update('u2', { email: userOf(1).email }), duplicate('email', 'u1')],
  ['deletes of an absent id', (users) => users.delete('u9', { timeoutMs: 9_000 }), false],
  ['updates of an absent id', (users) => users.update('u9', { note: 'x' }), undefined],
])('2,000 %s take a few round trips', (_, call, outcome) =>
  onOneNode(async (client) => {
    const users = client.db.table(Users);
    await Promise.all([users.insert(userOf(1)), users.insert(userOf(2))]);
    const roundTrips = await roundTripsOf(client, async () =>
      expect(await together(2_000, (n) => outcomeOf(call(users, n)))).toEqual(Array(2_000).fill(outcome)),
    );
    expect(roundTrips).toBeLessThan(30);
  }));

it('2,000 deletes in a table that was never written take a few round trips', () =>
  onOneNode(async (client) => {
    const deletes = async () =>
      expect(await together(2_000, () => client.db.table(Users).delete('u1'))).not.toContain(true);
    expect(await roundTripsOf(client, deletes)).toBeLessThan(30);
  }));

it('500 puts take a few round trips, and the history has every version in order', () =>
  onOneNode(async (client) => {
    const users = client.db.table(Users);
    await client.db.history.add('app/users#');
    await users.insert(userOf(0));
    const records = Array.from({ length: 500 }, (_, n) => ({ ...userOf(n + 1), id: 'u1' }));
    const puts = async () => expect(await Promise.all(records.map((record) => users.put(record)))).toEqual(records);
    expect(await roundTripsOf(client, puts)).toBeLessThan(30);
    expect((await all(users.versions('u1'))).map(({ value }) => value).toReversed()).toEqual(records);
    expect(await users.verify()).toEqual(clean(2));
  }));

it('a call does not use a read that was sent before it', () =>
  onOneNode(async ({ db }, cluster) => {
    const users = db.table(Users);
    await users.insert(userOf(1));
    const { promise: released, resolve: release } = withResolvers();
    const { promise: hasRead, resolve: onRead } = withResolvers();
    const first = users.upsert('id', userOf(1), {});
    const slow = users.upsert('id', userOf(1), () => {
      onRead();
      return released.then(() => ({}));
    });
    await hasRead;
    await cluster.db().table(Users).update('u1', { note: 'foreign' });
    const late = users.upsert('id', userOf(1), {});
    release();
    expect((await Promise.all([first, slow, late])).map(({ record }) => record.note)).toEqual([
      undefined,
      undefined,
      'foreign',
    ]);
  }));

/** Calls on `u1` that depend on each other. The email of `u2` is taken. */
const mixedCalls: readonly Call[] = [
  ...Array<Call>(5).fill((users, n) => users.put({ ...userOf(1), score: n % 2 }, n % 3 ? {} : { ttlMs: 1e6 })),
  (users, n) => users.put({ ...userOf(n % 4), id: 'u1' }),
  (users, n) => users.insert({ ...userOf(n % 4), id: 'u1' }),
  (users, n) => users.upsert('id', { ...userOf(1), note: n }, {}),
  (users, n) => users.upsert('email', { ...userOf(n % 4), id: 'u1' }, {}),
  (users, n) => users.update('u1', { email: userOf(n % 4).email }),
  (users) => users.delete('u1'),
];

it.each(['1', '2', '3'])('random calls at once get the results that they get one by one (seed %s)', (seed) =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    const random = new SeededRandom(seed);
    const calls = Array.from(
      { length: 300 },
      () => [random.pick(mixedCalls), random.pick([0, 1, 2, 3, 4, 5])] as const,
    );
    const play = async (isAwaited: boolean) => {
      await Promise.all([users.delete('u1'), users.put(userOf(2))]);
      const outcomes: Promise<unknown>[] = [];
      for (const [call, n] of calls) {
        outcomes.push(outcomeOf(call(users, n)));
        if (isAwaited) await outcomes.at(-1);
      }
      return [await Promise.all(outcomes), await users.get('u1'), await users.verify()];
    };
    expect(await play(false)).toEqual(await play(true));
  }));

it('the puts of two clients keep their order through conflicts and a failover', () =>
  inCluster(async (cluster) => {
    const clients = [tapped(cluster), tapped(cluster)];
    const { db } = clients[0]!;
    await db.history.add('app/users#');
    await db.table(Users).insert(userOf(0));
    const puts = clients.map(({ db }, note) =>
      together(300, (score) => db.table(Users).put({ ...userOf(1), score, note })),
    );
    await cluster.until(() => clients[0]!.sent('IFVALUE') > 200);
    cluster.kill(await cluster.leader());
    await Promise.all(puts);
    const versions = (await all(db.table(Users).versions('u1'))).map(({ value }) => value as User).toReversed();
    for (const note of [0, 1])
      expect(versions.filter((one) => one.note === note).map(({ score }) => score)).toEqual([...Array(300).keys()]);
    expect(await db.table(Users).verify()).toEqual(clean(2));
  }));

it('a put does not overtake a later one that another client has let through', () =>
  onOneNode(async ({ db, sent }, cluster) => {
    const users = db.table(Users);
    const recordOf = (score: number) => ({ ...userOf(1), score });
    const other = cluster.db().table(Users);
    await Promise.all([users.insert(userOf(1)), other.put(userOf(2))]);
    const { promise: released, resolve: release } = withResolvers();
    const earlier = [users.upsert('id', userOf(1), {}), users.upsert('id', userOf(1), () => released.then(() => ({})))];
    const puts = Promise.all([10, 11, 12].map((score) => users.put(recordOf(score))));
    await earlier[0];
    await cluster.sleep(100);
    // The first put now fails on the revision that was read, and the second finds the text that it expects.
    await other.put(recordOf(10));
    const before = sent('ATOMIC');
    release();
    expect(await puts).toEqual([10, 11, 12].map(recordOf));
    expect([sent('ATOMIC') - before, await users.get('u1'), await users.verify()]).toEqual([3, recordOf(12), clean(2)]);
  }));

function withResolvers() {
  let resolve = (): void => {};
  const promise = new Promise<void>((done) => {
    resolve = done;
  });
  return { promise, resolve };
}

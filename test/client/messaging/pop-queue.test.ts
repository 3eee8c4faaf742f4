/** Blocking pops with many waiters, several keys, competitors and oversized elements. */
import { expect, it } from 'vitest';
import { type Db, DistributedError, type MoveOptions } from '../../../src/client/client.js';
import { collect, tapped } from '../coordination/support.js';
import { rejectionOf, together } from '../transactions/support.js';
import { addOversized, onOneNode, untilArrived } from './support.js';

const numbers = (count: number) => Array.from({ length: count }, (_, n) => String(n));

const pops = Object.entries<(db: Db, options?: MoveOptions) => Promise<string>>({
  blpop: (db, options) => db.blpop('q', options),
  'a plain blpop': (db, options) => db.blpop('q', { ...options, transactional: false }),
  blmove: (db, options) => db.blmove('q', 'taken', 'left', 'right', options),
});

it.each(pops)('32 loops of %s share their commits, and take no more than they ask for', (name, pop) =>
  onOneNode(async ({ db }, cluster) => {
    const commits = async () => (await cluster.status(cluster.node(1))).commit;
    await db.rpush('q', numbers(330));
    const [before, got] = [await commits(), [] as string[]];
    await together(32, async () => {
      for (let n = 0; n < 10; n++) got.push(await pop(db));
    });
    expect([got, await db.llen('q')]).toEqual([numbers(320), 10]);
    expect(((await commits()) - before) / 320).toBeLessThan(name === 'blpop' ? 0.1 : 0.15);
  }));

it.each(pops)('%s loses no element when waiters leave during a shared commit', (_, pop) =>
  onOneNode(async ({ db }) => {
    await db.rpush('q', numbers(200));
    const got: unknown[] = [];
    for (let round = 0; round < 5; round++)
      await together(20, (at) => pop(db, { timeoutMs: at + 1 }).then((one) => got.push(one), Boolean));
    expect(got.length).toSatisfy((count: number) => count > 10 && count < 100);
    expect([...got, ...(await db.lrange('q'))]).toEqual(numbers(200));
  }));

it.each(pops)('%s fails only the waiter whose fence does not hold', (_, pop) =>
  onOneNode(async ({ db }) => {
    await db.rpush('q', numbers(3));
    const calls = [pop(db), rejectionOf(pop(db, { fence: { key: 'lock', value: 'lost' } })), pop(db)];
    expect(await Promise.all(calls)).toMatchObject(['0', { code: 'lock-lost' }, '1']);
  }));

it.each(pops)('%s moves an oversized element to its dead letters', { tags: 'slow' }, (name, pop) =>
  onOneNode(async ({ db, warnings }) => {
    await db.rpush('q', ['a']);
    await addOversized(db, 'RPUSH', 'q');
    await db.rpush('q', ['b']);
    const refusal = { code: 'too-large', message: expect.stringContaining('deadLetter') };
    expect(await Promise.all([pop(db), rejectionOf(pop(db))])).toMatchObject(['a', refusal]);
    const options = { deadLetter: { key: 'dead' }, fence: await db.lock(name) };
    expect([await pop(db, options), await db.llen('dead'), warnings.length]).toEqual(['b', 1, 1]);
  }),
);

it.each([
  true,
  false,
])('blpop prefers the first of several keys, and wakes for any (transactional: %s)', (transactional) =>
  onOneNode(async ({ db }, cluster) => {
    const space = db.space<number | null>('app/');
    const pop = () => space.blpop(['q', 'q-low'], { transactional });
    await Promise.all([space.rpush('q-low', [0]), space.rpush('q', [1])]);
    const popped = together(3, pop);
    await cluster.sleep(500);
    await space.rpush('q-low', [null]);
    expect((await popped).map(({ key, value }) => `${key} ${value}`)).toEqual(['q 1', 'q-low 0', 'q-low null']);
  }));

it('a starving blpop names the contention and the option that ends it', () =>
  onOneNode(async ({ db, warnings }, cluster) => {
    const { db: other } = tapped(cluster);
    cluster.node(1).slowDisk(5, 5);
    let pushed = 0;
    const push = (): void => {
      void other.lpush('q', [String(pushed++)]);
      cluster.clients.timers.after(1, push);
    };
    push();
    await cluster.until(() => pushed > 20);
    const advice = expect.stringMatching(/contention.*transactional: false.*blmove/);
    expect(await rejectionOf(db.blpop('q', { timeoutMs: 400 }))).toMatchObject({ code: 'timeout', message: advice });
    expect(warnings).toEqual([advice]);
    expect(await db.blpop('q', { timeoutMs: 400, transactional: false })).toMatch(/^\d+$/);
  }));

it('blpop does not blame past contention for an empty list', () =>
  onOneNode(async ({ db, sent }, cluster) => {
    const { db: other } = tapped(cluster);
    cluster.node(1).slowDisk(5, 5);
    await other.rpush('q', numbers(100));
    const pop = rejectionOf(db.blpop('q', { timeoutMs: 2_000 }));
    await together(100, (at) => cluster.sleep(at).then(() => other.lpop('q')));
    expect((await pop).message).toContain('no element came');
    expect(sent('LPOP')).toBeGreaterThan(5);
  }));

it('if the outcome of a shared commit is unknown, each waiter gets its element as the cause', () =>
  onOneNode(async (client, cluster) => {
    await client.db.rpush('q', numbers(3));
    const errors = together(3, () => rejectionOf(client.db.blpop('q')));
    await untilArrived(cluster, client, 'COMMIT');
    client.engine.end(new DistributedError('closed', 'the client has ended'));
    expect(await errors).toMatchObject(numbers(3).map((text) => ({ definite: false, cause: Buffer.from(text) })));
  }));

it.each([1, 4, 64])('blpop works while %i transactions fill the pool and wait for the same list', (poolSize) =>
  onOneNode(async (_, cluster) => {
    const { db } = tapped(cluster, { poolSize });
    const outside = db.blpop('q');
    const inside = together(poolSize + 1, () => db.transaction(() => db.blpop('q')));
    await cluster.sleep(500);
    await db.rpush('q', numbers(poolSize + 2));
    expect([...(await inside), await outside].sort()).toEqual(numbers(poolSize + 2).sort());
  }));

it('blpop behind the pops of many other lists names poolSize', () =>
  onOneNode(async (_, cluster) => {
    const { db } = tapped(cluster, { poolSize: 1 });
    await together(101, (n) => db.rpush(`q${n}`, ['a']));
    const others = together(100, (n) => db.blpop(`q${n}`));
    await expect(db.blpop('q100', { timeoutMs: 10 })).rejects.toThrow('raise poolSize');
    await others;
  }));

it("a waiter does not download its neighbours' values, and a watch beside it still gets its own", () =>
  onOneNode(async ({ db, packets }, cluster) => {
    const [popped, { items }] = [db.blpop('orders'), collect(db.watch('config'))];
    await cluster.sleep(500);
    await Promise.all([db.set('orders:1', 'value'), db.set('config', 'on'), db.rpush('orders', ['a'])]);
    expect([await popped, items.at(-1)]).toMatchObject(['a', { key: 'config', value: 'on' }]);
    const polls = packets.join('').match(/CHANGES.*AFTER "?\d.*orders/g)!;
    expect(polls.filter((poll) => !poll.includes('NOVALUES'))).toEqual([]);
  }));

/** An awaited HSET gets its reply from reads, and travels with the COMMIT. */
import { expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { type Tapped, tapped } from '../coordination/support.js';
import { asUser, onOneNode } from '../messaging/support.js';
import { rejectionOf } from './support.js';

/** Sets a field in a transaction. Returns the reply, the number of runs, and whether a probe was sent. */
async function setField({ db, packets }: Tapped, key = 'app/h') {
  let runs = 0;
  await db.transaction(() => {});
  packets.length = 0;
  const reply = await db.transaction(async (tx) => {
    runs++;
    return await tx.hset(key, { f: 'v' });
  });
  return { reply, runs, isProbed: packets.join('').includes('HEXISTS') };
}

const denials = async (admin: Db) => (await admin.command<unknown[]>('ACL', 'LOG')).length;

it.each([0, 3])('an HSET in database %i runs again if one of its fields has appeared since its probes', (database) =>
  onOneNode(async (_, cluster) => {
    const { db, packets } = tapped(cluster, { database });
    await db.hset('stock', { apple: '5' });
    await db.hset('order', { old: '1' });
    const replies: number[] = [];
    await db.transaction(async (tx) => {
      await tx.hget('stock', 'apple');
      packets.length = 0;
      await tx.hincrby('stock', 'apple', -1);
      const count = replies.push(await tx.hset('order', { old: '2', item: 'apple' }));
      await db.hset('order', count === 1 ? { item: 'pear' } : { other: 'no conflict' });
    });
    expect(packets[0]!.match(/[A-Z]{4,}/g)).toEqual(['HEXISTS', 'HEXISTS']);
    expect(packets.at(-1)).toMatch(/COMMIT WITH 4 HINCRBY .* 6 HSET/);
    expect([replies, await db.hget('stock', 'apple'), await db.hget('order', 'item')]).toEqual([[1, 0], '4', 'apple']);
  }));

it('a probe does not overtake a held write of its key, nor count a field twice', () =>
  onOneNode(async ({ db }) => {
    const replies = await db.transaction(async (tx) => [
      await tx.hset('h', { a: '1' }),
      await tx.hset('h', { a: '2', b: '2' }),
      await tx.command('HSET', 'other', 'a', '1', 'a', '2'),
    ]);
    expect(replies).toEqual([1, 1, 1]);
  }));

it('after long writes or replies, an HSET still does not conflict with other fields', () =>
  onOneNode(async ({ db }) => {
    await db.hset('long', { f: 'x'.repeat(16_290) });
    for (const kind of ['writes', 'replies']) {
      let runs = 0;
      await db.transaction(async (tx) => {
        await (kind === 'writes' ? tx.sadd('set', ['x'.repeat(20_000)]) : tx.hget('long', 'f'));
        await tx.hset('shared', { ['mine'.repeat(30)]: kind });
        if (++runs === 1) await db.hset('shared', { theirs: kind });
      });
      expect(runs, kind).toBe(1);
    }
  }));

it('an HSET of another type fails at once, and one that cannot be encoded writes nothing', () =>
  onOneNode(async ({ db }) => {
    await db.set('text', '');
    const codes = await rejectionOf(db.transaction(async (tx) => void (await tx.hset('text', { f: 'v' }))));
    expect(codes.code).toBe('wrong-type');
    for (const args of [
      ['HSET', 'h', '\ud800', 'v'],
      ['HSET', 'h', 'f', '\ud800'],
      ['SET', 'k', '\ud800'],
    ] as const) {
      const call = db.transaction(async (tx) => {
        await tx.set('first', '1');
        await tx.command(args[0], ...args.slice(1));
      });
      expect([await rejectionOf(call), await db.get('first')]).toEqual([expect.any(TypeError), undefined]);
    }
  }));

it.each([
  ['resetkeys ~app/*', true],
  ['resetkeys %W~app/h %R~app/*', true],
  ['resetkeys %W~app/*', false],
  ['resetkeys %W~app/h ~other/*', false],
  ['resetkeys %W~app/* %R~app/', false],
  ['-hexists', false],
  ['-@read', false],
])('a user with %s gets its reply without a denial (probes: %s)', (rules, isProbed) =>
  onOneNode(async ({ db: admin }, cluster) => {
    const app = await asUser(cluster, admin, rules);
    expect([await setField(app), await denials(admin)]).toEqual([{ reply: 1, runs: 1, isProbed }, 0]);
  }));

it('a user who loses the permission to read while connected still writes, and sees no probe answered', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    const app = await asUser(cluster, admin, '~*');
    expect(await setField(app)).toEqual({ reply: 1, runs: 1, isProbed: true });
    await admin.command('ACL', 'SETUSER', 'app', 'resetkeys', '%W~app/*');
    expect(await setField(app)).toEqual({ reply: 0, runs: 2, isProbed: true });
    expect(await setField(app, 'app/new')).toEqual({ reply: 1, runs: 1, isProbed: false });
    expect((await rejectionOf(setField(app, 'other'))).code).toBe('denied');
    for (const read of ['HEXISTS', 'HGET'])
      expect((await rejectionOf(app.db.transaction((tx) => tx.command(read, 'app/h', 'f')))).code).toBe('denied');
  }));

it('a user who loses the permission to read while its COMMIT is in flight still writes', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    const { db } = await asUser(cluster, admin, '~*');
    let runs = 0;
    await db.transaction(async (tx) => {
      await tx.hset('h', { f: 'v' });
      if (++runs > 1) return;
      for (const node of cluster.nodes) node.slowDisk(100, 100);
      void admin.command('ACL', 'SETUSER', 'app', 'resetkeys', '%W~*');
      await cluster.sleep(20);
    });
    expect([runs, await admin.hget('h', 'f')]).toEqual([2, 'v']);
  }));

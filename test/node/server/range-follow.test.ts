/** RANGE … FOLLOW with other types, permissions and databases. */
import { expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { tapped } from '../../client/coordination/support.js';
import { asUser, onOneNode } from '../../client/messaging/support.js';
import { rejectionOf } from '../../client/transactions/support.js';

async function valuesOf(db: Db, ...options: (string | Buffer)[]): Promise<unknown[]> {
  const { entries } = await db.command<{ entries: unknown[][] }>('RANGE', 'i/', 'i0', 'VALUES', ...options);
  return entries.map(([, value]) => value);
}

it('FOLLOW gives null unless a string names a live string of up to 1 MiB', () =>
  onOneNode(async ({ db }, cluster) => {
    const longest = 'x'.repeat(2 ** 20);
    for (const [at, id] of ['absent', 'hash', 'large', 'expired', `${longest}x`].entries()) await db.set(`i/${at}`, id);
    await Promise.all([db.hset('r/hash', { a: '1' }), db.set('r/large', `${longest}x`), db.hset('i/8', { a: '1' })]);
    await Promise.all([db.set('r/expired', 'x', { ttlMs: 10 }), db.set('i/9', 'a'), db.set('r/a', longest)]);
    await cluster.sleep(1_000);
    const values = await valuesOf(db, 'FOLLOW', 'r/');
    expect(values.map((value) => value && value === longest)).toEqual([null, null, null, null, null, null, true]);
  }));

it('FOLLOW needs read access to its whole prefix', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    await Promise.all([admin.set('i/0', 'a'), admin.set('r/a', 'A')]);
    const { db } = await asUser(cluster, admin, 'resetkeys ~i/* %R~r/* ~exact/ %W~written/* ~follow*');
    expect(await valuesOf(db, 'FOLLOW', 'r/')).toEqual(['A']);
    expect(await valuesOf(db, 'FOLLOW', 'follow', 'LIMIT', '1')).toEqual([null]);
    for (const prefix of ['', 'r', 'other/', 'exact/', 'written/']) {
      expect((await rejectionOf(valuesOf(db, 'STALE', 'follow', prefix))).code).toBe('denied');
      expect((await rejectionOf(db.command('RANGE', 'i/', 'i0', 'FOLLOW', prefix, 'VALUES'))).code).toBe('denied');
    }
    for (const rules of ['-get', '+get -scan', '+scan resetkeys ~r/*']) {
      await admin.command('ACL', 'SETUSER', 'app', ...rules.split(' '));
      expect((await rejectionOf(valuesOf(db, 'FOLLOW', 'r/'))).code).toBe('denied');
    }
  }));

const guardOf = async (db: Db, key: string | Buffer) =>
  (await db.command<string>('RANGE', 'i/', 'i0', 'VALUES', 'FOLLOW', 'i/', 'TABS', key)).split('\t')[1];

it('TABS needs read access to its key', () =>
  onOneNode(async ({ db: admin }, cluster) => {
    await admin.set('exact', 'shown');
    const { db } = await asUser(cluster, admin, 'resetkeys ~i/* %R~exact %W~written');
    expect(await guardOf(db, 'exact')).toBe('shown');
    for (const key of ['exactly', 'written', 'FOLLOW'])
      expect((await rejectionOf(guardOf(db, key))).code).toBe('denied');
  }));

it('TABS stays in the database of its connection', () =>
  onOneNode(async ({ db }, cluster) => {
    const other = tapped(cluster, { database: 1 }).db;
    await Promise.all([db.set('g', 'zero'), other.set('g', 'one')]);
    const storedKey = Buffer.from(`${'\xff'.repeat(7)}\x01g`, 'latin1');
    expect([await guardOf(db, 'g'), await guardOf(other, 'g'), await guardOf(db, storedKey)]).toEqual([
      'zero',
      'one',
      '',
    ]);
  }));

it('FOLLOW stays in the database of its connection', () =>
  onOneNode(async ({ db }, cluster) => {
    const other = tapped(cluster, { database: 1 }).db;
    await Promise.all([db.set('r/a', 'zero'), other.set('r/a', 'one'), other.set('i/0', 'a')]);
    expect(await valuesOf(other, 'FOLLOW', 'r/')).toEqual(['one']);
    const storedKey = Buffer.from(`${'\xff'.repeat(7)}\x01r/a`, 'latin1');
    await db.command('SET', storedKey, 'own');
    for (let split = 1; split <= storedKey.length; split++) {
      await db.command('SET', 'i/0', storedKey.subarray(split));
      expect(await valuesOf(db, 'FOLLOW', storedKey.subarray(0, split))).toEqual(['own']);
    }
  }));

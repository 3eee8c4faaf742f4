/** A node ends a page after 2,048 keys, and counts the deleted ones that an open transaction can still see. */
import { expect, it } from 'vitest';
import type { Db } from '../../../src/client/client.js';
import { onOneNode } from '../messaging/support.js';
import { together } from '../transactions/support.js';
import { clean, idsOf, Old, Plain } from './support.js';

const idOf = (n: number): string => `${n}`.padStart(4, '0');

/** Runs a test on the records 2500 to 2509, between 2,500 deleted ones on either side. */
const betweenDeletedRecords = (test: (db: Db) => Promise<void>) =>
  onOneNode(async ({ db }, cluster) => {
    const users = db.table(Plain);
    await together(5_010, (n) => users.insert({ id: idOf(n), email: `${n}@example.com` }));
    expect(await cluster.client(cluster.node(1)).ask('BEGIN')).toBe('OK');
    await together(5_000, (n) => users.delete(idOf(n < 2_500 ? n : n + 10)));
    expect(await db.command('RANGE', 'app/users#r/', 'app/users#r0')).toMatchObject({ keys: [] });
    await test(db);
  });

it('sync fills a new index', () =>
  betweenDeletedRecords(async (db) => {
    const users = db.table(Old);
    expect((await users.sync()).built).toEqual(['email']);
    await expect(users.insert({ id: 'x', email: '2505@example.com' })).rejects.toMatchObject({ code: 'duplicate' });
    expect(await users.verify()).toEqual(clean(10));
  }));

it('reads find the records, and report a missing index or catalog', () =>
  betweenDeletedRecords(async (db) => {
    const users = db.table(Plain);
    expect(idsOf(await users.page('id', { offset: 8 }))).toEqual(['2508', '2509']);
    expect(idsOf(await users.page('id', { offset: 8, reverse: true }))).toEqual(['2501', '2500']);
    expect(await users.count('id', { limit: 100 })).toBe(10);
    await expect(db.table(Old).getBy('email', { email: 'x' })).rejects.toMatchObject({ code: 'no-index' });
    await db.delete('app/users#catalog');
    await expect(db.table(Old).insert({ id: 'x' })).rejects.toMatchObject({ code: 'no-index' });
  }));

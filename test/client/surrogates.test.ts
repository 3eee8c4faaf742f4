/** UTF-8 cannot hold half of a surrogate pair, so the client must not store another text in its place. */
import { expect, it } from 'vitest';
import type { Db, Transaction } from '../../src/client/client.js';
import { onOneNode } from './messaging/support.js';

const half = '😀'.slice(0, 1);
const refusal = /half of a surrogate pair.*db\.json/;

const writes: readonly ((db: Db | Transaction) => unknown)[] = [
  (db) => db.set('k', half),
  (db) => db.set(half, 'v'),
  (db) => db.json.hset('k', { [half]: 1 }),
  (db) => db.xadd('k', { text: half }),
  (db) => db.rpush('k', [half]),
  (db) => db.command('SET', 'k', half),
  (db) => db.space(half),
];

it('every call throws for half of a surrogate pair, and stores nothing', () =>
  onOneNode(async ({ db }) => {
    for (const write of writes) {
      expect(() => write(db), `${write}`).toThrow(refusal);
      await expect(
        db.transaction((tx) => write(tx)),
        `${write}`,
      ).rejects.toThrow(refusal);
    }
    for (const call of [
      () => db.atomic().set('k', half),
      () => db.publish('channel', half),
      () => db.lock(half),
      () => db.lease('k', half),
      () => db.blpop(half),
      () => db.cache('c/', { ttlMs: 1_000 }).get(half),
    ])
      await expect(async () => call(), `${call}`).rejects.toThrow(refusal);
    expect(await db.command('DBSIZE')).toBe(0);
  }));

it('JSON keeps the halves of a pair that are written separately', () =>
  onOneNode(async ({ db }) => {
    for (const text of '😀'.split('')) await db.json.xadd('k', { text });
    expect((await db.json.xrange('k')).map(({ fields }) => fields.text).join('')).toBe('😀');
  }));

/** The inserts and puts of one tick share requests, and each call still has its own result. */
import { expect, it } from 'vitest';
import type { DistributedError } from '../../../src/client/client.js';
import { inCluster, tapped } from '../coordination/support.js';
import { onOneNode } from '../messaging/support.js';
import { together } from '../transactions/support.js';
import { all, clean, Old, type User, Users, userOf } from './support.js';

const outcomesOf = (calls: Promise<User>[]) =>
  Promise.all(calls.map((call) => call.catch(({ code }: DistributedError) => code)));

it('250 inserts take three requests, and 250 puts three reads more', () =>
  onOneNode(async ({ db, sent, packets }) => {
    const users = db.table(Users);
    await users.insert(userOf(250));
    packets.length = 0;
    const records = Array.from({ length: 250 }, (_, n) => userOf(n));
    expect(await together(250, (n) => users.insert(records[n]!))).toEqual(records);
    expect([sent('ATOMIC'), sent('ENTRY')]).toEqual([3, 0]);
    await together(250, (n) => users.put({ ...userOf(n), email: `new${n}` }, { ttlMs: n === 7 ? 60_000 : undefined }));
    expect([sent('ATOMIC'), sent('ENTRY')]).toEqual([6, 3]);
    const ttls = await together(2, (n) => db.command('TTL', `app/users#r/u${7 + n}`));
    expect(ttls).toEqual([60, -1]);
    expect(await users.verify()).toEqual(clean(251));
  }));

it('large records share smaller requests', () =>
  onOneNode(async ({ db, sent, packets }) => {
    await db.table(Users).insert(userOf(10));
    packets.length = 0;
    await together(10, (n) => db.table(Users).insert({ ...userOf(n), note: 'x'.repeat(100_000) }));
    expect(sent('ATOMIC')).toBe(5);
  }));

it.each([
  ['a stored id', { id: 'u0' }, 'duplicate'],
  ['a stored unique value', { id: 'x', email: '0@example.com' }, 'duplicate'],
  ['the id of a neighbour', { id: 'u1' }, 'duplicate'],
  ['the unique value of a neighbour', { id: 'x', email: '1@example.com' }, 'duplicate'],
  ['no id', { id: '' }, 'invalid'],
  ['a value that no index holds', { id: 'x', team: {} as never }, 'invalid'],
])('an insert with %s fails alone', (_, record, code) =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(0));
    const outcomes = await outcomesOf([userOf(1), record, userOf(2)].map((one) => users.insert(one)));
    expect(outcomes).toEqual([userOf(1), code, userOf(2)]);
    expect(await users.verify()).toEqual(clean(3));
  }));

it('of two inserts of one id the first wins, even if a neighbour is a duplicate', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(0));
    const outcomes = await outcomesOf([userOf(1), { id: 'u1' }, userOf(0)].map((one) => users.insert(one)));
    expect(outcomes).toEqual([userOf(1), 'duplicate', 'duplicate']);
  }));

const batchOf = (from: number) => Array.from({ length: 120 }, (_, n) => userOf(from + n));

it.each([
  ['id', { id: 'u1' }],
  ['unique value', { id: 'x', email: userOf(1).email }],
])('the first insert of one %s wins, even if its request fails and the second is in a later one', (_, second) =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(0));
    const outcomes = await outcomesOf([userOf(0), ...batchOf(1), second].map((one) => users.insert(one)));
    expect(outcomes).toEqual(['duplicate', ...batchOf(1), 'duplicate']);
  }));

it('the later of two puts of one id stays, even if the request of the earlier one fails', () =>
  onOneNode(async ({ db }) => {
    const users = db.table(Users);
    await users.insert(userOf(0));
    const later = { ...userOf(1), note: 'later' };
    await outcomesOf([{ id: 'x', email: userOf(0).email }, ...batchOf(1), later].map((one) => users.put(one)));
    expect(await users.get('u1')).toEqual(later);
  }));

it('writes maintain an index that another program has just added, and `close` waits for them', () =>
  onOneNode(async ({ db }, cluster) => {
    await db.table(Old).insert(userOf(0));
    const users = tapped(cluster).db.table(Users);
    await users.sync();
    const inserts = together(5, (n) => db.table(Old).insert(userOf(n + 1)));
    await db.close();
    expect(await inserts).toHaveLength(5);
    expect(await users.verify()).toEqual(clean(6));
  }));

it('after an unknown outcome, every member has that error, and none is sent again', () =>
  inCluster(async (cluster) => {
    const { db, sent } = tapped(cluster, { timeoutMs: 200 });
    await db.table(Users).insert(userOf(0), { timeoutMs: 10_000 });
    const before = sent('ATOMIC');
    for (const node of cluster.nodes) node.diskDelayMs = [400, 400];
    const errors = await together(3, (n) =>
      db
        .table(Users)
        .insert(userOf(n + 1))
        .catch((error: unknown) => error),
    );
    expect(errors).toMatchObject(Array(3).fill({ definite: false }));
    expect(sent('ATOMIC') - before).toBe(1);
  }));

it('each call has its own result while every node is killed in turn', () =>
  inCluster(async (cluster) => {
    const { db, sent } = tapped(cluster, { timeoutMs: 60_000 });
    const users = db.table(Users);
    const stored = [await users.insert(userOf(0))];
    for (const node of cluster.nodes) node.diskDelayMs = [5, 20];
    let isKilling = true;
    const loop = async () => {
      for (let round = 0; isKilling; round++) {
        const fresh = Array.from({ length: 20 }, (_, n) => userOf(stored.length + n));
        const duplicates = round % 4 === 0 ? [{ id: 'x', email: stored.at(-1)!.email }] : [];
        const outcomes = await outcomesOf([...duplicates, ...fresh].map((one) => users.insert(one)));
        expect(outcomes).toEqual([...duplicates.map(() => 'duplicate'), ...fresh]);
        stored.push(...fresh);
      }
    };
    const kill = async () => {
      for (let n = 0; n < 6; n++) {
        await cluster.sleep(200);
        const node = n % 2 === 0 ? await cluster.leader() : cluster.nodes[n >> 1]!;
        cluster.kill(node);
        await cluster.sleep(600);
        cluster.restart(node);
      }
      isKilling = false;
    };
    await Promise.all([loop(), kill()]);
    expect(sent('ATOMIC')).toBeLessThan(stored.length / 2);
    expect(new Set(await all(users.list('id')))).toEqual(new Set(stored));
    expect(await users.verify()).toEqual(clean(stored.length));
  }));

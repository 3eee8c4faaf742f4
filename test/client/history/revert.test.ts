/** A revert does what its plan showed or nothing, and its undo brings back what it changed. */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import { type Db, defineTable, unchecked } from '../../../src/client/client.js';
import { prefixRange } from '../../../src/client/db/keys.js';
import { RevertPlan, revertCommand } from '../../../src/client/history/plan.js';
import { tapped } from '../coordination/support.js';
import { all, manyOf, readerOf, withHistory, write } from './support.js';

const schema = unchecked<{ id: string; email: string; team: string }>();
const Plain = defineTable('p/t', { schema, indexes: { byTeam: ['team'] } });
const Unique = defineTable('p/t', { schema, indexes: { byTeam: ['team'] }, unique: { byEmail: ['email'] } });
const ada = { id: 'ada', email: 'a', team: 'red' };
const now = async (db: Db): Promise<number> => write(db, { outside: '1' });
const sound = { missing: 0, extra: 0, invalid: [] };

it('refuses to drop an index unless it is named, and to take a part of a table', () =>
  withHistory(async (db) => {
    await db.table(Plain).insert(ada);
    const good = await now(db);
    await db.table(Unique).sync();
    await db.table(Unique).update('ada', { team: 'blue' });
    const diff = await db.history.diff('p/', good);
    expect(diff.droppedIndexes).toEqual(['p/t#byEmail']);
    expect(diff.entries[0]).toMatchObject({ key: 'p/t#catalog', revert: 'refuse', reason: 'drops-index' });
    await expect(db.history.revert('p/', good, { dropIndexes: ['p/t#by'] })).rejects.toThrow(/p\/t#byEmail/);
    expect((await db.history.diffKey('p/t#r/ada', good)).entries).toMatchObject([{ reason: 'partial-table' }]);
    await db.table(Unique).insert({ id: 'bob', email: 'b', team: 'red' });
    await db.history.revert('p/', good, { dropIndexes: diff.droppedIndexes });
    expect(await db.table(Plain).verify()).toMatchObject({ ...sound, records: 1 });
  }));

it('takes a new table away without a question, and its program goes on', () =>
  withHistory(async (db) => {
    const good = await now(db);
    await db.table(Unique).insert(ada);
    await db.history.revert('p/', good);
    await db.table(Unique).insert(ada);
    expect(await db.table(Unique).verify()).toMatchObject({ ...sound, records: 1 });
  }));

it('gives index entries the fate and the deadline of their record', () =>
  withHistory(async (db, cluster) => {
    const bob = { id: 'bob', email: 'b', team: 'red' };
    for (const record of [ada, bob]) await db.table(Unique).put(record, { ttlMs: 2_000 });
    const good = await now(db);
    for (const record of [ada, { ...bob, email: 'c' }]) await db.table(Unique).put(record, { ttlMs: 90_000 });
    await db.table(Plain).sync({ prune: true });
    await cluster.sleep(3_000);
    await db.history.revert('p/', good);
    expect(await db.table(Unique).getBy('byEmail', { email: 'a' })).toEqual(ada);
    expect(await db.table(Unique).verify()).toMatchObject({ ...sound, records: 1 });
  }));

it('fails if a TTL has ended since the diff, and follows a new diff', () =>
  withHistory(async (db, cluster) => {
    await db.set('p/flag', 'on', { ttlMs: 15_000 });
    const good = await now(db);
    await db.set('p/flag', 'off');
    const diff = await db.history.diff('p/', good);
    expect(diff.entries).toMatchObject([{ revert: 'set', previousTtlMs: expect.closeTo(15_000, -3) }]);
    await cluster.sleep(15_000);
    await expect(db.history.revert('p/', good, { ifUnchanged: diff })).rejects.toMatchObject({ code: 'conflict' });
    const again = await db.history.diff('p/', good);
    expect(again).toMatchObject({ entries: [{ revert: 'delete', reason: 'expired' }] });
    expect(await db.history.revert('p/', good, { ifUnchanged: again })).toBe(1);
  }));

it('reverts one key, and says that an old value is erased', () =>
  withHistory(async (db) => {
    const good = await write(db, { 'p/db': '1', 'p/db_password': '1' });
    await db.history.trimKey('p/db_password', await write(db, { 'p/db': '2', 'p/db_password': '2' }));
    expect((await db.history.diff('p/', good)).entries[1]).toMatchObject({ revert: 'refuse', reason: 'erased' });
    await expect(db.history.revert('p/', good)).rejects.toMatchObject({ code: 'compacted' });
    expect(await db.history.revertKey('p/db', good)).toBe(1);
    expect([await db.get('p/db'), await db.get('p/db_password')]).toEqual(['1', '2']);
  }));

it.each([
  [1_000, true],
  [1_400, false],
])('knows beforehand whether its history holds the undo of values with %d bytes', (length, canUndo) =>
  withHistory(async (db, cluster) => {
    await db.history.add('p/', { maxBytes: 3_000_000 });
    const good = await now(db);
    await write(db, manyOf('x'.repeat(length)));
    const diff = await db.history.diff('p/', good);
    await db.history.revert('p/', good, { ifUnchanged: diff });
    await cluster.sleep(2_000);
    const isReadable = await db.history.diff('p/', diff.until).then(Boolean, () => false);
    expect([diff.canUndo, isReadable]).toEqual([canUndo, canUndo]);
  }));

const slot = fc.integer({ min: 0, max: 1 });
const ttl = fc.constantFrom(undefined, 2_000, 2_000, 5_000, 900_000);
const kinds = [
  'set',
  'set',
  'delete',
  'expire',
  'hash',
  'lease',
  'release',
  'put',
  'put',
  'put',
  'remove',
  'index',
  'prune',
  'wait',
] as const;
const operation = fc.record({ kind: fc.constantFrom(...kinds), slot, value: fc.constantFrom('x', 'y'), ttlMs: ttl });
type Operation = typeof operation extends fc.Arbitrary<infer T> ? T : never;
const operations = (minLength: number, maxLength: number) => fc.array(operation, { minLength, maxLength });
const leaseId = 'a'.repeat(24);

/** Many operations are refused, for example for a key's type, which is part of the randomness. */
async function apply(db: Db, sleep: (ms: number) => Promise<unknown>, list: readonly Operation[]): Promise<void> {
  for (const { kind, slot: n, value, ttlMs } of list) {
    const key = `p/${n}`;
    const actions = {
      set: () => db.set(key, value, { ttlMs }),
      delete: () => db.delete(key),
      expire: () => db.expire(key, { ttlMs: ttlMs ?? 60_000 }),
      hash: () => db.hset(key, { [value]: '1' }),
      lease: () => db.command('LEASE', key, value, leaseId, `${ttlMs ?? 60_000}`),
      release: () => db.command('RELEASE', leaseId, key),
      put: () => db.table(Plain).put({ id: `${n}`, email: value + n, team: 'red' }, { ttlMs }),
      remove: () => db.table(Plain).delete(`${n}`),
      index: () => db.table(Unique).sync(),
      prune: () => db.table(Plain).sync({ prune: true }),
      wait: () => sleep(3_000),
    };
    await actions[kind]().catch((error) => expect(error).toMatchObject({ definite: true }));
  }
}

type State = Map<string, { readonly contents: string; readonly deadline: number | null }>;

/** The cluster's time advances in steps, so the deadlines are only close. */
async function stateOf(db: Db, clock: { readonly now: number }): Promise<State> {
  const state: State = new Map();
  for (const key of await all(db.keys('p/'))) {
    const contents = await db.get(key).catch(async () => JSON.stringify(await db.command('HKEYS', key)));
    const ttlMs = await db.command<number>('PTTL', key);
    state.set(key, { contents: contents!, deadline: ttlMs < 0 ? null : clock.now + ttlMs });
  }
  return state;
}

const like = (one: ReturnType<State['get']>) =>
  one && { ...one, deadline: one.deadline && expect.closeTo(one.deadline, -3) };

it('does exactly what its plan showed or nothing, and its undo restores what it changed', async () => {
  const seen = new Set<string>();
  const scenario = fc.tuple(operations(3, 8), operations(3, 10), operations(0, 1), fc.boolean(), fc.boolean());
  const property = fc.asyncProperty(scenario, ([before, after, meanwhile, agrees, hesitates]) =>
    withHistory(async (_, cluster) => {
      // This client keeps its warnings of dropped indexes to itself.
      const { db } = tapped(cluster);
      // Waits end well apart from the deadlines, so that no key expires between two reads of the state.
      const sleep = (ms: number) => cluster.sleep(ms + 500);
      const { read, send } = readerOf(cluster);
      const range = prefixRange('p/');
      await apply(db, sleep, before);
      const good = await now(db);
      await apply(db, sleep, after);
      await sleep(agrees ? 2_000 : 0);
      const dropIndexes = ['p/t#byEmail', 'p/t#byTeam'];
      const plan = new RevertPlan(range, good, agrees ? { skipUnkept: true, dropIndexes } : {});
      const entries = (await all(plan.pages(read))).flat();
      const planned = cluster.now;
      await apply(db, sleep, meanwhile);
      if (hesitates) await sleep(3_000);
      const bad = await stateOf(db, cluster);
      const result = await send(revertCommand(range, good, plan.terms)).then(Number, ({ code }) => `${code}`);
      const writes = entries.filter(({ revert }) => /set|delete/.test(`${revert}`));
      const expected = new Map(bad);
      if (typeof result === 'number') {
        expect([result, plan.blocker]).toEqual([writes.length, undefined]);
        for (const { key, revert, previous, previousTtlMs } of writes)
          if (`${revert}` === 'delete') expected.delete(`${key}`);
          else
            expected.set(`${key}`, {
              contents: `${previous}`,
              deadline: previousTtlMs ? planned + previousTtlMs : null,
            });
        for (const { revert, reason } of entries) seen.add(`${revert} ${reason}`);
      } else if (!plan.blocker) expect([result, hesitates || meanwhile.length > 0]).toEqual(['conflict', true]);
      seen.add(typeof result === 'number' ? 'done' : result);
      expect(await stateOf(db, cluster)).toEqual(new Map([...expected].map(([key, one]) => [key, like(one)])));
      expect(await db.table(Plain).verify()).toMatchObject(sound);
      if (typeof result !== 'number') return;
      await send(revertCommand(range, plan.until!, plan.undoConsent));
      const undone = await stateOf(db, cluster);
      for (const { key } of writes) expect(undone.get(`${key}`), `${key}`).toEqual(like(bad.get(`${key}`)));
      expect(await db.table(Plain).verify()).toMatchObject(sound);
    }),
  );
  await fc.assert(property, { seed: 195, numRuns: 150 });
  const skips = ['irreversible', 'leased', 'not-kept', 'renewed'].map((reason) => `skip ${reason}`);
  expect([...seen]).toEqual(expect.arrayContaining(['done', 'conflict', 'failed', 'delete expired', ...skips]));
});

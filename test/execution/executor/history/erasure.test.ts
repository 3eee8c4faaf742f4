/** A trim of one key or of a prefix erases old values in every history, and nothing else. */
import { expect, it } from 'vitest';
import type { ReplicaApi } from '../../../../src/core/replica/api.js';
import { declarationsIn, historyEnd, historyMark } from '../../../../src/core/store/history.js';
import { Deletions } from '../../../../src/execution/executor/history/deletions.js';
import { Eraser } from '../../../../src/execution/executor/history/eraser.js';
import type { SimCluster } from '../../../../src/testing/sim/cluster.js';
import type { Command } from '../../../node/server/clients/raw-client.js';
import { fake } from '../../../support/fake.js';
import { connect, storeOf } from './support.js';
import { both, done, times } from './two-histories.js';

const erased = ['erased'];
const secret = 'hunter2'.repeat(50);

/** The number of records of history, on all nodes, that have the secret once all erasures have ended. */
async function copiesOfSecret(cluster: SimCluster): Promise<number> {
  const stores = () => cluster.nodes.filter(({ running }) => running).map(storeOf);
  await cluster.until(() => stores().every((store) => declarationsIn(store).erasures.length === 0));
  await cluster.sleep(1_500);
  const values = stores().flatMap((store) =>
    store.keys(historyMark, historyEnd, 1e6, 0).map((key) => store.read(key, 0)!.value),
  );
  return values.filter((value) => value.includes(secret)).length;
}

it('erases the old values of one key in both histories, and keeps its authors and its neighbours', async () => {
  const { cluster, history, ask, call, versions, revision, stateAt, list, expectAgreement } = await both();
  await ask('SET h/pw first', 'SET h/pw_hint a', ['SET', 'h/pw', secret], 'EXPIRE h/pw 1000', 'EXPIRE h/pw 2000');
  const leaked = await revision();
  await ask('SET h/pw_hint b', 'SET h/pw new');
  const before = await revision();
  await ask('SET h/pw newer');
  const floors = (await list()).map(({ floor }) => floor);
  expect(await copiesOfSecret(cluster)).toBe(6);
  expect(await history('h/pw', { action: 'trim', isOneKey: true, before })).toEqual(done);
  const expectErased = async () => {
    const changes = await versions('h/pw');
    expect(changes.map(({ previous }) => previous)).toEqual(['new', erased, erased, erased, erased, null]);
    expect(new Set(changes.map(({ author }) => author))).toEqual(new Set(['default']));
    expect(await stateAt(leaked)).toEqual({ 'h/pw': erased, 'h/pw_hint': 'a' });
    expect(await stateAt(before)).toEqual({ 'h/pw': 'new', 'h/pw_hint': 'b' });
    await expect(call('Range', { key: 'h/pw', revision: leaked })).rejects.toThrow(/compacted/);
    expect((await call('Range', { key: 'h/pw_hint', revision: leaked })).kvs).toMatchObject([{ value: 'a' }]);
  };
  await expectErased();
  expect(await copiesOfSecret(cluster)).toBe(0);
  await expectErased();
  expect(await ask(`REVERT h/ h0 ${leaked}`)).toMatch(/^ERR .*"h\/pw".* erased/);
  expect([await ask('GET h/pw_hint'), (await list()).map(({ floor }) => floor)]).toEqual(['b', floors]);
  await expectAgreement();
});

it('stops only the watchers that would get an erased value', async () => {
  const { cluster, history, ask, call, watch, revision } = await both();
  const live = await watch({ key: 'h/', range_end: 'h0', prev_kv: true });
  const start = await revision();
  await ask(['SET', 'h/s/pw', secret], 'SET h/s/present 1', 'SET h/other 1', 'SET h/other 2');
  const leaked = await revision();
  await ask('DEL h/s/pw');
  await cluster.sleep(500);
  expect(await history('h/s/', { action: 'trim', before: await revision() })).toEqual(done);
  await call('Put', { key: 'h/s/pw', value: 'new' });
  const [behind, other, after] = [
    await watch({ key: 'h/s/pw', start_revision: start + 1 }),
    await watch({ key: 'h/other', start_revision: start + 1 }),
    await watch({ key: 'h/s/pw', start_revision: leaked + 1, prev_kv: true }),
  ];
  await cluster.sleep(500);
  expect([behind.events(), behind.responses.at(-1)!.compact_revision]).toEqual([
    [],
    live.events()[0]!.kv.mod_revision + 1,
  ]);
  expect([live.events().length, other.events().length]).toEqual([6, 2]);
  expect(after.events().map(({ type, prev_kv }) => [type, prev_kv?.value ?? null])).toEqual([
    ['DELETE', null],
    ['PUT', null],
  ]);
  const poll = (prefix: string) => cluster.ask(cluster.node(1), `CHANGES AFTER ${start} ${prefix}`);
  expect(await poll('h/s/pw')).toMatch(/^ERR compacted/);
  expect([await poll('h/s/present'), await poll('h/other')]).toEqual([
    expect.stringContaining('"1"'),
    expect.stringContaining('"1"'),
  ]);
  expect(await ask(`HISTORY CHANGES h/ h0 ${start} COMPLETE`)).toMatch(/^ERR compacted this history has erased/);
});

it('erases the copy in a kept history of all keys when a whole prefix is trimmed, but none of its other keys', async () => {
  const { cluster, history, ask, versions, revision, expectAgreement } = await both();
  expect(await history('', { action: 'add', keepMs: 0 })).toEqual(done);
  await ask(['SET', 'h/pw', secret], 'SET a 1', 'SET a 2', 'DEL h/pw');
  const before = await revision();
  expect((await history('', { action: 'trim', before })).error).toMatch(/the kept history of "h\/" has copies/);
  expect(await history('h/', { action: 'trim', before })).toEqual(done);
  expect([await copiesOfSecret(cluster), await versions('h/pw')]).toEqual([0, []]);
  expect((await versions('a')).map(({ value }) => value)).toEqual(['2', '1']);
  expect(await history('', { action: 'trim', before })).toEqual(done);
  expect(await versions('a')).toEqual([]);
  await expectAgreement();
});

it('finishes an erasure of many values under a new leader, and refuses a prefix outside the histories', async () => {
  const { cluster, history, pipeline, revision, ...first } = await both();
  await pipeline(...times(2_500, (n): Command => ['SET', `h/s/${n % 50}`, n < 2_450 ? `${n}${secret}` : 'new']));
  const before = await revision();
  await pipeline('SET h/s/9 newer');
  expect(await history('h/s/', { action: 'trim', before })).toEqual(done);
  // The records of the last key still have their values.
  expect((await first.versions('h/s/9')).slice(0, 2).map(({ previous }) => previous)).toEqual(['new', erased]);
  expect(declarationsIn(storeOf(cluster.node(1))).erasures).toHaveLength(1);
  cluster.kill(cluster.node(1));
  expect(await copiesOfSecret(cluster)).toBe(0);
  const { versions, list } = connect(cluster, 2);
  expect(await versions('h/s/0')).toHaveLength(50);
  for (const { bytes } of await list()) expect(bytes).toBeLessThan(2_500 * 260);
  expect(await history('', { action: 'remove' })).toEqual(done);
  expect((await history('x', { action: 'trim', before })).error).toMatch(/no history is declared for "x"/);
});

it('erases a later secret too, if its trim comes while an earlier one is in progress', async () => {
  const { cluster, history, ask, pipeline, revision } = await both();
  await pipeline(...times(2_500, (n) => `SET h/s/${n % 50} ${n}`));
  const before = await revision();
  await ask(['SET', 'h/s/0', secret], 'DEL h/s/0');
  const later = await revision();
  for (const upTo of [before, later]) expect(await history('h/s/', { action: 'trim', before: upTo })).toEqual(done);
  expect(await copiesOfSecret(cluster)).toBe(0);
});

it('passes no value whose round was dropped', async () => {
  const { cluster, ask, revision } = await both();
  await ask(['SET', 'h/pw', secret], 'DEL h/pw');
  const erasure = { prefix: 'h/pw', isOneKey: true, before: await revision() };
  const store = storeOf(cluster.node(1));
  const declared = declarationsIn(store).list.map((one) => ({ ...one, erasures: [erasure] }));
  const eraser = new Eraser(fake<ReplicaApi>({ store }), erasure);
  const rounds = times(3, () => new Deletions(1e6));
  for (const deletions of rounds) eraser.proceed(declared, deletions);
  expect(rounds.map(({ effects }) => effects)).toEqual(times(3, () => [rounds[0]!.effects[0]]));
});

it('erases the copies in a window of all keys when the history of a prefix is removed', async () => {
  const { cluster, history, ask } = await both();
  await ask(['SET', 'h/pw', secret], 'DEL h/pw');
  expect(await history('h/', { action: 'remove' })).toEqual(done);
  expect(await copiesOfSecret(cluster)).toBe(0);
});

it('erases the values of a key that has become an exception, but a trim of all keys spares such keys', async () => {
  const { cluster, history, ask, revision, versions } = await both();
  const start = await revision();
  await ask(['SET', 'secrets/pw', secret], 'SET secrets/pw new', 'EXPIRE secrets/pw 1000', 'SET h/a 1', 'SET h/a 2');
  const except = ['secrets/', 'h/'].map((prefix) => ({ prefix: btoa(prefix) }));
  expect(await history('', { action: 'add', except })).toEqual(done);
  const before = await revision();
  const poll = (after: number, prefix: string) => cluster.ask(cluster.node(1), `CHANGES AFTER ${after} ${prefix}`);
  expect(await history('secrets/pw', { action: 'trim', isOneKey: true, before })).toEqual(done);
  const refusal = (await poll(start, 'secrets/'))!;
  expect([refusal, await copiesOfSecret(cluster)]).toEqual([expect.stringMatching(/^ERR compacted/), 0]);
  // The present value stays, although a renewal has replaced its record.
  expect(await poll(Number(/\d+/.exec(refusal)![0]), 'secrets/')).toContain('"new"');
  expect(await history('', { action: 'trim', before })).toEqual(done);
  await cluster.sleep(1_500);
  expect([(await versions('h/a'))[0]!.previous, await poll(start, 'h/')]).toEqual([
    '1',
    expect.stringContaining('"1"'),
  ]);
});

it("counts a period from the cluster's clock", async () => {
  const { cluster, ask, revision } = await both();
  await ask('SET h/a 1');
  const first = await revision();
  await cluster.sleep(10_000);
  await ask('SET h/a 2');
  const second = await revision();
  await cluster.sleep(5_000);
  const at = (ms: number) => ask(`HISTORY DATE h/a ${ms} AGO`);
  expect([await at(8_000), await at(3_000)]).toEqual([first, second]);
  expect(await at(0)).toBeGreaterThanOrEqual(second);
});

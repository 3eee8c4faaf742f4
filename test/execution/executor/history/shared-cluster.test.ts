/** Audit trails, etcd's programs and other data in one cluster, with default settings. */
import { describe, expect, it } from 'vitest';
import { spaceOf } from '../../../../src/core/store/history.js';
import { MIB } from '../../../../src/shared/base/sizes.js';
import type { Command } from '../../../node/server/clients/raw-client.js';
import { change } from '../../../support/sim-clusters.js';
import { connect, storeOf } from './support.js';
import { day, done, historyScene, setAll, times } from './two-histories.js';

async function fill(ask: (command: Command) => Promise<unknown>, prefix: string): Promise<void> {
  for (const size of [50_000, 1_000, 100])
    for (let n = 0; (await ask(['SET', `${prefix}${size}/${n}`, 'x'.repeat(size)])) === 'OK'; n++);
}

it('takes every write although four histories of the default size could fill the store', async () => {
  const { history, pipeline, list, expectAgreement } = await historyScene({}, 4 * MIB);
  for (const prefix of ['i/', 'j/', 'k/']) expect(await history(prefix, { action: 'add' })).toEqual(done);
  const replies = new Set<unknown>();
  for (let turn = 0; turn < 70; turn++) {
    const writes = times(40, (n): Command => ['SET', `${'hijk'[n % 4]}/${n}`, `${turn}`.padEnd(2_000)]);
    for (const reply of await pipeline(...writes)) replies.add(reply);
  }
  expect(replies).toEqual(new Set(['OK']));
  expect((await list()).reduce((sum, { bytes }) => sum + bytes, 0)).toBeLessThan(1.1 * MIB);
  await expectAgreement();
});

describe('a long value', () => {
  const value = 'v'.repeat(100_000);

  it.each([
    ['EXPIRE', (n: number): Command => `EXPIRE h/k ${1_000 + n}`],
    ['a script', (n: number): Command => ['EVAL', `return redis.call('expire', 'h/k', ${1_000 + n})`, '0']],
  ])('is renewed by %s in a pipeline, with less free memory than one copy needs', async (_, renewal) => {
    const { ask, pipeline, versions, expectAgreement } = await historyScene({ keepMs: day }, 2 * MIB);
    await ask(['SET', 'h/k', value], ['SET', 'space', 'x'.repeat(60_000)]);
    await fill(ask, 'data/');
    await ask('DEL space');
    expect(await pipeline(...times(100, renewal))).toEqual(times(100, () => 1));
    expect(await versions('h/k')).toHaveLength(101);
    await expectAgreement();
  });

  it('is appended to again and again, while a window gives its copies back', async () => {
    const { ask, pipeline, expectAgreement } = await historyScene({}, 8 * MIB);
    await ask(['SET', 'h/k', value]);
    for (let n = 0; n < 44; n++) await ask(['SET', `data/${n}`, value]);
    for (let turn = 0; turn < 8; turn++)
      expect(await pipeline(...times(12, () => 'APPEND h/k x'))).toEqual(times(12, (n) => 100_001 + 12 * turn + n));
    await expectAgreement();
  });
});

it.each([
  ['a window', {}],
  ['kept', { keepMs: day }],
])('keeps an audit trail through the deletion of many keys whose own history is %s', async (_, jobs) => {
  const { history, ask, pipeline, versions, losses, expectAgreement } = await historyScene({ keepMs: day }, 2 * MIB);
  await ask('SET h/a 1', 'SET h/a 2', 'SET h/b 1');
  for (let at = 0; at < 13_000; at += 1_000) await ask(setAll('jobs/', at));
  expect(await history('jobs/', { action: 'add', ...jobs })).toEqual(done);
  const script = "for n = 0, 12999 do redis.call('del', 'jobs/' .. n) end return redis.call('del', 'h/a')";
  expect(await pipeline(['EVAL', script, '0'], 'DEL h/b')).toEqual([1, 1]);
  expect([(await versions('h/a')).length, (await versions('h/b')).length]).toEqual([3, 2]);
  expect(await losses()).toMatchObject({ '0:h/': 0 });
  await expectAgreement();
});

it('gives each kept history its share of the reserve in a full store', async () => {
  const { cluster, history, ask, versions, losses, expectAgreement } = await historyScene({ keepMs: day }, 4 * MIB);
  await ask(...times(20, (n) => `SET h/${n} 1`));
  for (let at = 0; at < 3_000; at += 1_000) await ask(setAll('jobs/', at));
  expect(await history('jobs/', { action: 'add', keepMs: day, maxBytes: 2 * MIB })).toEqual(done);
  await fill(ask, 'data/');
  const keys = [...times(3_000, (n) => `jobs/${n}`), ...times(20, (n) => `h/${n}`)];
  expect(await ask(['DEL', ...keys])).toBe(3_020);
  await cluster.sleep(1_500);
  expect((await versions('h/19')).map(({ type }) => type)).toEqual(['delete', 'set']);
  expect(await losses()).toEqual({ '0:h/': 0, '0:jobs/': 1 });
  expect(cluster.node(1).lines.join()).toMatch(/the history of "jobs\/" now begins at revision \d+, because memory/);
  await expectAgreement();
});

it.each([
  ['MSET', (pairs: string[][]) => `MSET ${pairs.flat().join(' ')}`],
  ['ATOMIC', (pairs: string[][]) => `ATOMIC ${pairs.map((pair) => `SET ${pair.join(' ')}`).join(' ')}`],
])('refuses a %s whose two copies do not fit, rather than end the kept history', async (_, commit) => {
  const kept = { keepMs: day, maxBytes: 2 * MIB };
  const { cluster, history, versions, expectAgreement } = await historyScene(kept, 2 * MIB);
  const pairs = (letter: string) => times(150, (n) => [`h/${n}`, letter.repeat(6_000)]);
  const write = (letter: string) => cluster.ask(cluster.node(1), commit(pairs(letter)));
  expect(await write('a')).not.toMatch(/^ERR/);
  expect(await history('', { action: 'add' })).toEqual(done);
  expect(await write('b')).toMatch(/^ERR out-of-memory/);
  expect(await versions('h/0')).toHaveLength(1);
  await expectAgreement();
});

it('leaves the reserve to locks, leases and consumers while the keys of a kept history are deleted', async () => {
  const { history, ask, call, expectAgreement } = await historyScene({ keepMs: day, maxBytes: 2 * MIB }, 4 * MIB);
  expect(await history('', { action: 'add', except: [{ prefix: btoa('bull:') }] })).toEqual(done);
  for (const at of [0, 1_000]) await ask(setAll('h/', at));
  await ask(['RPUSH', 'bull:wait', ...times(100, () => 'j')]);
  await fill(ask, 'bull:');
  const worker =
    "return redis.call('set', 'bull:active' .. redis.call('llen', 'bull:wait'), redis.call('lpop', 'bull:wait'))";
  for (let at = 0; at < 2_000; at += 50) {
    await ask(['DEL', ...times(50, (n) => `h/${at + n}`)]);
    expect(await ask(['EVAL', worker, '0'])).toBe('OK');
    await call('LeaseGrant', { ID: 1 + at, TTL: 600 });
  }
  await expectAgreement();
});

it('gives up the copy of a window before that of a kept history of all keys', async () => {
  const { history, ask, versions, losses, expectAgreement } = await historyScene({}, 4 * MIB);
  expect(await history('', { action: 'add', keepMs: day, except: [{ prefix: btoa('bull:') }] })).toEqual(done);
  await ask('SET config/a 1', 'SET config/a 2', ['SET', 'h/big', 'v'.repeat(500_000)]);
  await fill(ask, 'bull:');
  expect(await ask('DEL h/big')).toBe(1);
  expect([(await versions('config/a')).length, (await losses())['0:']]).toEqual([2, 0]);
  await expectAgreement();
});

it('lets overwrites wait for a window, however much larger their second copies are than they', async () => {
  const { history, ask, pipeline, expectAgreement } = await historyScene({}, 8 * MIB);
  expect(await history('', { action: 'add', maxBytes: 8 * MIB })).toEqual(done);
  for (let n = 0; n < 100; n++) await ask(['SET', `h/${n}`, 'v'.repeat(20_000)]);
  for (let n = 0; n < 300; n++) await ask(['SET', 'other', `${n}`.padEnd(20_000)]);
  expect(new Set(await pipeline(...times(100, (n) => `SET h/${n} 1`)))).toEqual(new Set(['OK']));
  await expectAgreement();
});

it('lets a write in a full store wait until a removed history is erased', async () => {
  const { history, ask } = await historyScene({ keepMs: day, maxBytes: 4 * MIB }, 4 * MIB);
  expect(await history('other/', { action: 'add' })).toEqual(done);
  for (let at = 0; at < 10_000; at += 1_000) await ask(setAll('h/', at));
  await fill(ask, 'data/');
  expect(await history('h/', { action: 'remove' })).toEqual(done);
  expect(await ask(['SET', 'large', 'x'.repeat(1_000_000), 'GET'])).toBe(null);
  expect(await ask(['HSET', 'hash', 'f', 'x'.repeat(900_000)])).toBe(1);
});

it('frees the counters of keys that become an exception, but lets no cache hide their kept changes', async () => {
  const { cluster, history, ask } = await historyScene();
  expect(await history('', { action: 'add', keepMs: 0 })).toEqual(done);
  await ask('SET orders/1 a', 'SET orders/1 b');
  const addCache = (prefix: string) => change(cluster, { request: 'cache', prefix: btoa(prefix), evicts: true });
  expect([await addCache('pages/'), (await addCache('orders/')).error]).toEqual([
    done,
    expect.stringMatching(/--except "orders\/"/),
  ]);
  const counters = () => storeOf(cluster.node(1)).keys(spaceOf(2, 's'), spaceOf(2, 't'), 10, 0);
  expect(counters()).toHaveLength(1);
  expect(await history('', { action: 'add', except: [{ prefix: btoa('orders/') }] })).toEqual(done);
  await cluster.until(() => counters().length === 0);
  expect(await addCache('orders/')).toEqual(done);
});

it('logs and counts that one deletion has pushed a kept history past its size', async () => {
  const { cluster, ask, losses } = await historyScene({ keepMs: day, maxBytes: 400_000 });
  await ask(setAll('h/', 0));
  expect(await losses()).toEqual({ '0:h/': 0 });
  await ask(['DEL', ...times(1_000, (n) => `h/${n}`)]);
  await cluster.sleep(1_500);
  expect((await losses())['0:h/']).toBeGreaterThan(0);
  const lines = cluster.node(1).lines.filter((line) => line.includes('now begins'));
  expect(lines).toEqual([expect.stringMatching(/"h\/" now begins at revision \d+, because it has reached its size/)]);
});

describe("a compaction of etcd's API", () => {
  it('erases nothing of a history of all keys whose age becomes for ever', async () => {
    const { cluster, history, call, ask, revision, versions } = await historyScene();
    expect(await history('h/', { action: 'remove' })).toEqual(done);
    expect(await history('', { action: 'add', keepMs: 90 * day })).toEqual(done);
    await ask('SET a 1', 'SET a 2', 'SET a 3');
    await call('Compact', { revision: await revision() });
    expect(await history('', { action: 'add', keepMs: 0 })).toEqual(done);
    await cluster.sleep(1_500);
    expect(await versions('a')).toHaveLength(3);
    expect(cluster.node(2).lines.join()).not.toContain('ETCD COMPACT');
  });

  it('erases a window of all keys, and is audited, but leaves the authors of a prefix', async () => {
    const { cluster, history, call, ask, revision, versions } = await historyScene();
    expect(await history('h/', { action: 'remove' })).toEqual(done);
    for (const prefix of ['', 'config/']) expect(await history(prefix, { action: 'add' })).toEqual(done);
    await ask('SET config/a 1', 'SET a 1', 'SET config/a 2', 'SET a 2');
    const compaction = await revision();
    await call('Compact', { revision: compaction });
    await cluster.sleep(1_500);
    expect((await versions('config/a')).map(({ author }) => author)).toEqual(['default', 'default']);
    expect(await versions('a')).toHaveLength(1);
    expect(cluster.node(2).lines.join()).toMatch(
      new RegExp(`user "default" at \\S+ ran ETCD COMPACT ${compaction}: ok`),
    );
  });
});

it('lets a watch of one key begin below the floor only if that key has not changed since', async () => {
  const { cluster, call, watch, pipeline, list, revision } = await historyScene({ maxBytes: 20_000 });
  await call('Put', { key: 'h/lock' });
  const start_revision = (await revision()) + 1;
  await call('Put', { key: 'h/changed' });
  await pipeline(...times(200, (n) => `SET h/neighbour ${n}`));
  await cluster.sleep(500);
  expect((await list())[0]!.floor).toBeGreaterThan(start_revision);
  const [lock, changed] = [
    await watch({ key: 'h/lock', start_revision }),
    await watch({ key: 'h/changed', start_revision }),
  ];
  await call('DeleteRange', { key: 'h/lock' });
  await cluster.sleep(500);
  expect([lock.events().map(({ kv }) => kv.key), lock.responses.some(({ canceled }) => canceled)]).toEqual([
    ['h/lock'],
    false,
  ]);
  expect(changed.responses.at(-1)!.compact_revision).toBeGreaterThan(start_revision);
});

it('keeps the changes of a prefix from data version 14 in a full store, until it is made a window', async () => {
  const old = await historyScene({}, 2 * MIB, { maxDataVersion: 14 });
  const { cluster, history, losses } = old;
  expect((await history('h/', { action: 'add', isWindow: true })).error).toMatch(/needs data version 15/);
  expect((await history('h/a', { action: 'trim', before: 1 })).error).toMatch(/needs data version 15/);
  for (const node of cluster.nodes) {
    cluster.kill(node);
    node.host.restart();
    cluster.start(node, { maxDataVersion: 15 });
  }
  await cluster.sleep(5_000);
  const { ask, list } = connect(cluster);
  await ask(...times(40, (n): Command => ['SET', 'h/a', `${n}`.padEnd(20_000)]));
  await cluster.sleep(1_500);
  const [kept] = await list();
  expect(kept).toMatchObject({ kind: 'kept', keepMs: 0, maxBytes: MIB / 2 });
  // It has reached its size, but has promised no age.
  expect([kept!.bytes < MIB / 2, await losses()]).toEqual([true, { '0:h/': 0 }]);
  for (let n = 0; (await ask(['SET', `data/${n}`, 'x'.repeat(30_000)])) === 'OK'; n++);
  expect(await list()).toEqual([kept]);
  expect(await history('h/', { action: 'add', isWindow: true })).toEqual(done);
  expect(await ask(['SET', 'more', 'x'.repeat(300_000)])).toBe('OK');
  expect(await list()).toMatchObject([{ kind: 'window' }]);
});

it('gives each new kept history half of what is left of half the memory', async () => {
  const { history, list } = await historyScene({ keepMs: day });
  for (const prefix of ['i/', 'j/']) await history(prefix, { action: 'add', keepMs: day });
  expect((await list()).map(({ maxBytes }) => maxBytes / MIB)).toEqual([4, 2, 1]);
  await history('k/', { action: 'add', keepMs: day, maxBytes: MIB });
  expect((await history('l/', { action: 'add', keepMs: day })).error).toMatch(/pass --size/);
  // A window keeps the size that it has.
  for (const limits of [{}, { keepMs: 0 }]) expect(await history('', { action: 'add', ...limits })).toEqual(done);
  expect((await list())[0]).toMatchObject({ kind: 'kept', maxBytes: 4 * MIB });
});

describe.each([1_200_000, 2 * MIB])('a string of %i bytes that is older than its history', (length) => {
  const value = ''.padEnd(length, '0123456789');
  async function declaredLater() {
    const base = await historyScene();
    for (const key of ['p/a', 'p/b']) await base.ask(['SET', key, value]);
    await base.ask(['SETRANGE', 'p/long', '3000000', 'x']);
    expect(await base.history('p/', { action: 'add' })).toEqual(done);
    return base;
  }
  const range = { key: 'p/', range_end: 'p0' };

  it('is in ranges, counts and comparisons', async () => {
    const { call } = await declaredLater();
    expect((await call('Range', range)).kvs.map((one) => [one.key, one.value === value])).toEqual([
      ['p/a', true],
      ['p/b', true],
    ]);
    expect(await call('Range', { ...range, count_only: true })).toMatchObject({ count: 2 });
    const compare = [{ key: 'p/a', target: 3, result: 1, value: '0123' }];
    expect(await call('Txn', { compare })).toMatchObject({ succeeded: true });
  });

  it('can be replaced and deleted, and its old revision is then compacted, not empty', async () => {
    const { cluster, call, watch, ask, expectAgreement } = await declaredLater();
    const { events } = await watch({ ...range, prev_kv: true });
    const revision = (await call('Range', { key: 'p/none' })).header.revision;
    await call('Put', { key: 'p/a', value: 'short' });
    expect(await call('DeleteRange', { key: 'p/b' })).toMatchObject({ deleted: 1 });
    await ask('DEL p/long');
    await cluster.sleep(500);
    expect(events().map(({ type, kv }) => [type, kv.key])).toEqual([
      ['PUT', 'p/a'],
      ['DELETE', 'p/b'],
    ]);
    await expect(call('Range', { key: 'p/b', revision })).rejects.toThrow(/compacted/);
    expect(await call('Range', { key: 'p/long', revision })).toMatchObject({ count: 0 });
    await expectAgreement();
  });
});

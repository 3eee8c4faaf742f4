/** Whatever keeps the TTL of a key keeps its lease of etcd's API, or is refused. */
import { expect, it } from 'vitest';
import { historyEnd, historyMark, KEY_HEAD_BYTES } from '../../../../src/core/store/history.js';
import { all, keysOf, scene } from './scene.js';

/** A scene in which `h/a` has the value 1 and the lease 1. */
async function leased(...args: Parameters<typeof scene>) {
  const base = await scene(...args);
  const { cluster, call } = base;
  await call('LeaseGrant', { ID: 1, TTL: 600 });
  await call('Put', { key: 'h/a', value: '1', lease: 1 });
  /** Sends lines of the line protocol, one after the other. */
  async function lines(id: number, ...texts: string[]): Promise<string[]> {
    const client = cluster.client(cluster.node(id));
    const replies: string[] = [];
    for (const text of texts) replies.push((await client.ask(text))!);
    return replies;
  }
  /** Expects the value and the lease of `h/a`, and that the lease's end deletes the key only if it has that lease. */
  async function expectKey(value: string, lease: number): Promise<void> {
    expect((await call('Range', { key: 'h/a' })).kvs).toMatchObject([{ value, lease }]);
    expect((await call('LeaseTimeToLive', { ID: 1, keys: true })).keys).toEqual(lease ? ['h/a'] : []);
    await base.expectAgreement();
    await call('LeaseRevoke', { ID: 1 });
    expect(keysOf(await call('Range', { key: 'h/a' }))).toEqual(lease ? [] : ['h/a']);
  }
  return { ...base, lines, expectKey };
}

const script = (...calls: string[]) => [
  'EVAL',
  calls.map((one) => (one.includes('=') ? one : `redis.call('${one.split(' ').join("','")}')`)).join(' '),
  '0',
];
const inMulti = (...commands: string[]) => ['MULTI', ...commands, 'EXEC'];
const inTransaction = (...commands: string[]) => ['BEGIN', ...commands, 'COMMIT'];

const keeping = [
  ['SET h/a 2 KEEPTTL', '2'],
  ['APPEND h/a 2', '12'],
  ['SETRANGE h/a 0 2', '2'],
  ['INCR h/a', '2'],
  ['INCRBYFLOAT h/a 0.5', '1.5'],
  ['SETBIT h/a 6 1', '3'],
  ['BITFIELD h/a SET u8 0 50', '2'],
  ['MSETEX 1 h/a 2 KEEPTTL', '2'],
] as const;

it.each(keeping)('%s keeps the lease, also in MULTI, a script and a transaction', async (command, value) => {
  const { ask, call, lines, expectKey } = await leased();
  for (const send of [
    () => ask(command),
    () => ask(...inMulti(command)),
    () => ask(script(command)),
    () => lines(2, command),
    () => lines(2, ...inTransaction(command)),
  ]) {
    await call('LeaseRevoke', { ID: 1 }).catch(() => {});
    await call('LeaseGrant', { ID: 1, TTL: 600 });
    await call('Put', { key: 'h/a', value: '1', lease: 1 });
    await send();
    await expectKey(value, 1);
  }
});

it.each([
  [2, ['CAS h/a 1 2'], '2', 1],
  [2, ['INCR h/a PX 5000'], '2', 1],
  [2, ['ATOMIC SETKEEP h/a 2'], '2', 1],
  [2, ['ATOMIC SET h/a 2 SETKEEP h/a 3'], '3', 0],
  [2, [`LEASE l v ${'a'.repeat(24)} 60000`, `ATOMIC IFHELD l ${'a'.repeat(24)} SETKEEP h/a 2`], '2', 1],
  [2, inTransaction('CAS h/a 1 2', 'PERSIST h/a'), '2', 1],
  [2, inTransaction('APPEND h/a 2', 'INCR h/a'), '13', 1],
  [2, inTransaction('INCR h/a', 'APPEND h/a 2'), '22', 1],
  [2, inTransaction('SET h/a 2', 'INCR h/a'), '3', 0],
  [2, inTransaction('SET h/a 2', 'APPEND h/a 2'), '22', 0],
  [3, ['INCR h/a'], '2', 1],
  [3, inTransaction('INCR h/a', 'PERSIST h/a'), '2', 1],
])('on node %i, %j leaves the value %s with the lease %i', async (id, texts, value, lease) => {
  const { lines, expectKey } = await leased();
  expect((await lines(id, ...texts)).join()).not.toContain('ERR');
  await expectKey(value, lease);
});

it.each([
  [['INCR h/a', 'APPEND h/a 2', 'PERSIST h/a'], '22', 1],
  [['INCR h/a', 'SET h/a 3'], '3', 0],
  [['SET h/a 2', 'INCR h/a', 'INCR h/a'], '4', 0],
  [['DEL h/a', 'INCR h/a'], '1', 0],
  [['EXPIRE h/a 100', 'PERSIST h/a', 'INCR h/a'], '2', 0],
])('%j leaves the value %s with the lease %i, alone, in MULTI and in a script', async (commands, value, lease) => {
  for (const sent of [commands, inMulti(...commands), [script(...commands)]]) {
    const { ask, expectKey } = await leased();
    await ask(...sent);
    await expectKey(value, lease);
  }
});

it('keeps the lease in a long script, and under a second history', async () => {
  const { ask, request, expectKey } = await leased({ prefix: undefined });
  expect(await request({ action: 'add' })).toEqual({ done: true });
  await ask('INCR h/a');
  expect(await ask(script('for i = 1, 3000000 do end', 'APPEND h/a 2'))).toBe(null);
  await ask('INCR h/a');
  await expectKey('23', 1);
});

it('ends a string that has grown beyond what etcd shows with its lease', async () => {
  const { ask, call } = await leased();
  expect(await ask('SETRANGE h/a 3000000 x', 'APPEND h/a y')).toBe(3_000_002);
  await call('LeaseRevoke', { ID: 1 });
  expect(await ask('EXISTS h/a')).toBe(0);
});

it('does not give a key back to a lease that it has left', async () => {
  const { ask, call, expectKey } = await leased();
  await ask('SET h/a 2');
  await call('LeaseGrant', { ID: 2, TTL: 600 });
  await call('Put', { key: 'h/a', value: '3', lease: 2 });
  await ask('INCR h/a');
  await call('LeaseRevoke', { ID: 1 });
  expect((await call('Range', all)).kvs).toMatchObject([{ value: '4', lease: 2 }]);
  await call('LeaseGrant', { ID: 1, TTL: 600 });
  await call('Put', { key: 'h/a', value: '5', lease: 1 });
  await ask('INCR h/a');
  await call('LeaseRevoke', { ID: 2 });
  await expectKey('6', 1);
});

it('keeps the lease through a compaction, shows it to watchers, and leaves no record when it ends', async () => {
  const { cluster, ask, call, watch, request, revision, nodeOf, expectKey } = await leased({ prefix: undefined });
  const compact = async (): Promise<void> => {
    await ask('SET other 1');
    await call('Compact', { revision: await revision() });
    await cluster.sleep(3_000);
  };
  const { events } = await watch(all);
  await ask('INCR h/a', 'INCR h/a');
  await compact();
  expect(events().map(({ kv }) => kv.lease)).toEqual([1, 1]);
  expect(await ask('HISTORY LEASED h/a')).toEqual(['h/a']);
  expect((await request({ action: 'remove', prefix: undefined })).error).toContain("belong to leases of etcd's API");
  await expectKey('3', 1);
  await compact();
  const letters = nodeOf(1)
    .replica.store.keys(historyMark, historyEnd, 100, 0)
    .map((key) => key[KEY_HEAD_BYTES - 1]!);
  expect(letters.filter((letter) => 'ao'.includes(letter))).toEqual([]);
});

it('refuses to move or copy a leased key, until it is detached', async () => {
  const { ask, lines, expectKey } = await leased();
  const refusal = /^ERR .?h\/a.? belongs to a lease of etcd's API.*detach this one with SET/;
  await ask('INCR h/a', 'SELECT 1', 'SELECT 0');
  for (const command of ['RENAME h/a h/b', 'RENAMENX h/a h/b', 'COPY h/a h/b', 'MOVE h/a 1', 'SWAPDB 1 0'])
    expect(await ask(command), command).toMatch(refusal);
  expect((await lines(2, 'BEGIN', 'RENAME h/a h/b', 'ROLLBACK'))[1]).toContain('belongs to a lease');
  expect(await ask('SET h/a 3', 'COPY h/a h/b')).toBe(1);
  await expectKey('3', 0);
});

it('detaches a key as before under data version 14', async () => {
  const { ask, expectKey } = await leased({}, { maxDataVersion: 14 });
  expect(await ask('COPY h/a h/b', 'INCR h/a')).toBe(2);
  await expectKey('2', 0);
});

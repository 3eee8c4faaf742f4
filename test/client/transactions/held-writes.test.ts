/** A write that travels with the commit is parsed by other code than one that is sent by itself. Both must agree. */
import fc from 'fast-check';
import { expect, it } from 'vitest';
import type { CallOptions, Db } from '../../../src/client/client.js';
import { CommandClass } from '../../../src/shared/protocol/commands.js';
import { canBeFinal } from '../../../src/shared/protocol/final-writes.js';
import { lineCommands } from '../../../src/shared/protocol/line-commands.js';
import { withCluster } from './support.js';

const holdable = lineCommands.filter((row) => row.class === CommandClass.write && canBeFinal([row.name]));
const names = [...holdable.map(({ name }) => name), 'INCR'];

const numbers = ['0', '1', '-1', '2', '007', '+1', '-0', '1.5', '1e3', ' 1', '', '600000', 'inf', 'nan'];
const limits = [
  '10000000000000',
  '10000000000001',
  '9223372036854775807',
  '9223372036854775808',
  '-9223372036854775808',
];
const options = ['NX', 'nx', 'XX', 'GT', 'LT', 'PX', 'EX', 'GET', 'KEEPTTL', 'CH', 'INCR', 'MAXLEN', 'NOMKSTREAM', '*'];
const keys = ['k', 'k', 'k', '', 'k'.repeat(16_384), 'k'.repeat(16_385), 'k'.repeat(33_000), '\0k', '\u00ffk'];
const states = ['SET k 1 PX 600000', 'SET k x', 'HSET k 1 1 a x', 'RPUSH k 1 a', 'SADD k 1', 'ZADD k 1 1', 'DEL k'];

const arg = fc.oneof(...[numbers, numbers, limits, options, ['a', 'k', '1-1']].map((all) => fc.constantFrom(...all)));
const command = fc
  .tuple(fc.constantFrom(...names), fc.constantFrom(...keys), fc.array(arg, { maxLength: 4 }))
  .map(([name, key, args]) => [name, key, ...args] as const);

async function outcomeOf(admin: Db, db: Db, state: string, args: readonly string[], options: CallOptions) {
  await Promise.all([admin.command('FLUSHDB'), admin.command(...(state.split(' ') as [string]))]);
  const result = await db
    .transaction((tx) => [tx.command(args[0]!, ...args.slice(1), options)])
    .then(([call]) => call)
    .catch(({ code, definite }) => ({ code, definite }));
  const [type, keyCount, ttlMs] = await Promise.all([
    admin.command('TYPE', 'k'),
    admin.command('DBSIZE'),
    admin.ttl('k'),
  ]);
  // The id of a stream's entry depends on the time.
  const value = type === 'stream' ? await admin.xlen('k') : await admin.command('DUMP', 'k');
  return { result, value, keyCount, expires: Number.isFinite(ttlMs) };
}

/** A write with its own deadline is never held. */
async function expectSame(admin: Db, db: Db, state: string, args: readonly string[]): Promise<void> {
  const sent = await outcomeOf(admin, db, state, args, { timeoutMs: 5_000 });
  const title = `${state}: ${JSON.stringify(args.map((one) => (one.length > 30 ? one.length : one)))}`;
  expect.soft(await outcomeOf(admin, db, state, args, {}), title).toEqual(sent);
}

it('a held write accepts and refuses the same arguments as a sent one, with the same code', () =>
  withCluster(async (db) => {
    for (const [state, args] of fc.sample(fc.tuple(fc.constantFrom(...states), command), 300))
      await expectSame(db, db, state, args);
  }));

it.each([
  ['SET', 'k', 'v', 'PX 9000'],
  ['SET', 'k', 'v', ''],
  ['INCR', 'k', ''],
  ['PEXPIRE', 'k', '9000 NX'],
  ['PEXPIRE', 'k', '10000000000001'],
])('a held write fails as a sent one does: %s %s %j %j', (...args) =>
  withCluster((db) => expectSame(db, db, 'SET k 1', args)));

it.each([
  '-incr',
  '-incrby',
  '-set',
  '-del',
  '-pexpire',
  '-expire',
  '-@write',
  'resetkeys %W~*',
  'resetkeys %R~*',
])('a held write needs the same permissions as a sent one: %s', (rule) =>
  withCluster(async (admin, cluster) => {
    await admin.command('ACL', 'SETUSER', 'app', 'on', '>an example password', '~*', '+@all', ...rule.split(' '));
    const db = cluster.db({ user: 'app', password: 'an example password' });
    const lines = [
      'INCR k',
      'INCR k 2',
      'SET k 2',
      'SET k 2 NX',
      'DEL k',
      'PEXPIRE k 9000',
      'HINCRBY h a 1',
      'SADD s a',
    ];
    for (const line of lines) await expectSame(admin, db, 'SET k 1', line.split(' '));
  }));

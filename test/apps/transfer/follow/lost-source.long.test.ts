/** Redis is gone, or has restarted without its data, so the cluster has the only copy. */
import { expect, it } from 'vitest';
import { POSITION_KEY } from '../../../../src/apps/transfer/position.js';
import { hangMs, type Program, runProgram, until } from '../../../support/cluster.js';
import { type Args, type Client, killRedis, refusal, start, startRedis, startRedisAt, withEvents } from './servers.js';

const modes = [
  ['PSYNC', []],
  ['scan', ['--scan']],
] as const;

const sessions = (count: number, prefix = 'session') =>
  Array.from({ length: count }, (_, i) => ['SET', `${prefix}:${i}`, 'Ada', 'EX', 600]);

/** Changes the JSON of the position. A field that is set to undefined is removed. */
async function editPosition(target: Client, changes: object): Promise<void> {
  const value = await target.call<string>('GET', POSITION_KEY);
  const position = { ...JSON.parse(value.slice(value.indexOf(' '))), ...changes };
  await target.call('SET', POSITION_KEY, `stamp ${JSON.stringify(position)}`);
}

it.each(modes)('--finish --without-source completes a copy by %s after Redis is gone', async (mode, flags) => {
  const { cluster, redis, migration, target } = await start(...withEvents);
  await redis.all(sessions(1));
  const [beganMs, importer] = [Date.now(), await migration.follow(...flags)];
  await killRedis(redis);
  await until('the importer names the flag', hangMs, () => importer.stderr.includes('--finish --without-source'));
  for (const args of [['--finish'], ['--follow'], ['--follow', '--replace']])
    expect(await migration.run(...args)).toMatchObject(refusal('ECONNREFUSED.*--finish --without-source'));
  const at = ['--at', cluster.nodes[0]!.address];
  for (const args of [[], ['--without-source'], ['--finish'], ['--finish', '--without-source', '--repair']])
    expect(await runProgram(['import', ...args, ...at])).toMatchObject({ code: 2 });
  const { code, stdout } = await runProgram(['import', '--finish', '--without-source', ...at]);
  expect([code, /replication offset \d+/.test(stdout)]).toEqual([0, mode === 'PSYNC']);
  expect(Date.parse(/copied at (\S+Z)/.exec(stdout)![1]!)).toBeGreaterThanOrEqual(beganMs);
  expect(await target.call('TTL', 'session:0')).toSatisfy((seconds: number) => seconds > 0 && seconds <= 600);
  expect(await migration.position()).toBeNull();
  expect(await ending(importer)).toMatchObject(refusal('--finish, has taken over'));
});

it('--without-source waits for the importer to commit its spooled writes, including those after a function change', async () => {
  const { redis, migration, target } = await start();
  await migration.follow();
  const pid = Number(await target.info('process_id'));
  process.kill(pid, 'SIGSTOP');
  await redis.call('INCR', 'count');
  for (let i = 0; i < 20; i++) await redis.all(Array.from({ length: 5_000 }, () => ['INCR', 'count']));
  await redis.all([
    ['FUNCTION', 'FLUSH'],
    ['INCR', 'count'],
  ]);
  await until(
    'Redis has sent all',
    hangMs,
    async () =>
      Number(await redis.info('total_net_repl_output_bytes')) >= Number(await redis.info('master_repl_offset')),
  );
  await redis.call('SHUTDOWN', 'NOW').catch(() => {});
  const finishing = migration.finish('--without-source');
  process.kill(pid, 'SIGCONT');
  await finishing;
  expect(await target.call('GET', 'count')).toBe('100002');
});

it('refuses --without-source while writes still arrive', async () => {
  const { redis, migration } = await start();
  const importer = await migration.follow();
  const writer = setInterval(() => void redis.call('INCR', 'visits'), 20);
  const result = await migration.run('--finish', '--without-source').finally(() => clearInterval(writer));
  expect(result).toMatchObject(refusal('still receives writes'));
  await migration.caughtUp(importer);
});

it('refuses to finish an incomplete first copy, and warns if its completeness is unknown', async () => {
  const { redis, migration, target } = await start();
  await redis.all([...sessions(1), ['SET', 'k'.repeat(70_000), 1]]);
  const incomplete = refusal('export saves.*--replace deletes');
  expect(await migration.run('--follow')).toMatchObject(incomplete);
  expect(await migration.run('--finish', '--without-source')).toMatchObject(incomplete);
  const failure = 'it broke; then copy again with --follow --replace';
  await editPosition(target, { isComplete: undefined, copiedMs: undefined, phase: 'failed', failure, received: 1e9 });
  expect(await migration.run('--finish')).toMatchObject(refusal('it broke. --finish --without-source keeps'));
  expect(await migration.run('--finish', '--without-source')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('a date that was not recorded'),
    stderr: expect.stringMatching(
      /cannot verify that the first copy is complete.*import failed: it broke\n.*not committed/s,
    ),
  });
});

/** Replaces Redis by a new server with these keys. The importer never sees that server while it is being filled. */
async function restart(redis: Client, importer: Program, commands: readonly Args[]): Promise<Client> {
  importer.signal('SIGSTOP');
  await killRedis(redis);
  const restarted = await startRedisAt(redis.port, ...withEvents);
  await restarted.all(commands);
  importer.signal('SIGCONT');
  return restarted;
}

const ending = async (importer: Program) => ({ ...(await importer.finish()), stderr: importer.stderr });

it('the importer reports a Redis restart, and --replace then needs --yes if Redis has far fewer keys', async () => {
  const { redis, migration, target } = await start();
  await redis.all(sessions(100));
  const importer = await migration.follow();
  await restart(redis, importer, sessions(1, 'new'));
  const restarted = refusal(/has restarted .* has 1 key\. --finish --without-source keeps.*--replace deletes/);
  expect(await ending(importer)).toMatchObject(restarted);
  for (const args of [['--follow'], ['--finish'], ['--finish', '--repair']])
    expect(await migration.run(...args)).toMatchObject(restarted);
  for (const args of [[], ['--scan']])
    expect(await migration.run('--follow', '--replace', ...args)).toMatchObject(
      refusal(/it has 1 key, and the copy has 100\. --finish --without-source keeps.*--yes .*deletes/),
    );
  expect(await target.call('DBSIZE')).toBe(101);
  await migration.follow('--replace', '--yes');
  expect(await migration.finish()).toContain('has 1 key');
});

it('an import with --scan keeps its copy when Redis restarts empty, even after the application has refilled Redis', async () => {
  const { redis, migration, target } = await start(...withEvents);
  await redis.all([
    ...sessions(100),
    ['FUNCTION', 'LOAD', "#!lua name=a\nredis.register_function('a', function() end)"],
  ]);
  // The flag accepts only the server that answers at the start.
  const importer = await migration.follow('--scan', '--yes');
  const restarted = await restart(redis, importer, sessions(1, 'new'));
  const untrusted = refusal(/has restarted.*the copy has 100\. --finish --without-source keeps.*--yes/);
  expect(await ending(importer)).toMatchObject(untrusted);
  await restarted.all(sessions(90, 'new'));
  for (const flag of ['--follow', '--finish']) expect(await migration.run(flag)).toMatchObject(untrusted);
  expect([await target.call('DBSIZE'), (await target.call<unknown[]>('FUNCTION', 'LIST')).length]).toEqual([101, 1]);
  expect(await migration.finish('--yes')).toMatch(/^deleted 100 keys that Redis lacks\n.* has 90 keys/);
});

it('an import with --scan follows a new Redis server with a similar number of keys, as after a failover', async () => {
  const { redis, migration } = await start(...withEvents);
  await redis.all(sessions(100));
  const importer = await migration.follow('--scan');
  await restart(redis, importer, sessions(90));
  await until('a second scan', hangMs, () => importer.stderr.split('now following').length > 2 || !!importer.exit);
  expect(await migration.finish()).toContain('has 90 keys');
});

it.each(
  modes,
)('an import by %s from a Redis replica keeps its copy when the replica’s primary restarts empty', async (_, flags) => {
  // --finish waits for the next PING of a replica's primary.
  const pings = ['--repl-ping-replica-period', '1'];
  const primary = await startRedis(...pings);
  await primary.all(sessions(100));
  const { redis, migration, target } = await start(...withEvents, '--replicaof', '127.0.0.1', `${primary.port}`);
  const hasKeys = (count: number) =>
    until('the replica has synchronized', hangMs, async () => {
      const [size] = await redis.all([['DBSIZE']]);
      return size === count && (await redis.info('master_link_status')) === 'up';
    });
  await hasKeys(100);
  const importer = await migration.follow(...flags);
  importer.signal('SIGSTOP');
  await killRedis(primary);
  await (await startRedisAt(primary.port, ...pings)).all(sessions(1, 'new'));
  await hasKeys(1);
  importer.signal('SIGCONT');
  const untrusted = refusal(/primary has restarted.* 1 key.*--finish --without-source keeps/);
  expect(await ending(importer)).toMatchObject(untrusted);
  for (const args of [['--follow'], ['--follow', '--replace'], ['--finish', '--repair']])
    expect(await migration.run(...args)).toMatchObject(untrusted);
  expect(await target.call('DBSIZE')).toBe(101);
});

it('distinguishes an expired backlog from a Redis restart', async () => {
  const { redis, migration } = await start('--repl-backlog-ttl', '1');
  (await migration.follow()).signal('SIGKILL');
  await until('the backlog expires', hangMs, async () => (await redis.info('repl_backlog_active')) === '0');
  expect(await migration.run('--follow')).toMatchObject(refusal('backlog has expired; raise its repl-backlog-ttl'));
});

it('--finish counts the keys that applications wrote to the cluster early, and --repair asks before deleting them', async () => {
  const { redis, migration, target } = await start();
  await redis.all(sessions(2));
  await migration.follow();
  await target.all(sessions(5, 'new'));
  expect(await migration.run('--finish')).toMatchObject(refusal('--without-source keeps.*--repair deletes 5 keys'));
  const declined = (text: string) => ({ code: 1, output: expect.stringMatching(`${text}[^]*no key was deleted`) });
  expect(await migration.onTerminal('n', '--finish', '--repair')).toEqual(declined('will delete 5 of 7 keys'));
  expect(await migration.onTerminal('', '--follow', '--replace')).toEqual(declined('will delete 7 of 7 keys'));
  expect(await target.call('DBSIZE')).toBe(8);
  expect(await migration.onTerminal('y', '--finish', '--repair')).toMatchObject({ code: 0 });
  expect(await target.call('DBSIZE')).toBe(2);
});

it.each([
  ['this version', [2 ** 31 - 1, 100 * 31_536_000, 9_999_999_999]],
  ['0.7', [2 ** 31 - 1, 2 ** 32 - 1, 9_999_999_999]],
])('finishing an import that %s began does not shift long TTLs that applications set in the cluster', async (version, ttls) => {
  const { redis, migration, target } = await start();
  await redis.all([...sessions(1), ['SET', 'never', 1, 'EX', 100 * 31_536_000]]);
  await migration.follow();
  await killRedis(redis);
  if (version === '0.7') await editPosition(target, { notes: {} });
  await target.all(ttls.map((ttl) => ['SET', ttl, 1, 'EX', ttl]));
  await migration.finish('--without-source');
  for (const ttl of ttls) expect(await target.call('TTL', ttl)).toBeGreaterThan(ttl - 3_600);
  expect(Math.round((await target.call<number>('TTL', 'never')) / 31_536_000)).toBe(40);
  expect(await target.call('TTL', 'session:0')).toSatisfy((seconds: number) => seconds > 0 && seconds <= 600);
});

import { expect, it } from 'vitest';
import { POSITION_KEY, SHIFT_MS } from '../../../../src/apps/transfer/position.js';
import { certificateOf, filesOf, issuer } from '../../../support/certificates.js';
import { freePort, hangMs, runProgram, until } from '../../../support/cluster.js';
import { differences } from './contents.js';
import { Migration, refusal, start, startRedis, withEvents } from './servers.js';

it('follows with TLS and a password, and status warns until the import is finished', async () => {
  const [port, files] = [await freePort(), filesOf(issuer, await certificateOf(issuer, { names: ['localhost'] }))];
  const tls = `--tls-port ${port} --tls-cert-file ${files.cert} --tls-key-file ${files.key} --tls-auth-clients no`;
  const { cluster, redis, target } = await start(...tls.split(' '), '--repl-diskless-sync', 'no');
  await redis.call(
    ...'ACL SETUSER importer on >secret ~* +@read +select +info +function|list +psync +replconf'.split(' '),
  );
  await redis.call('SET', 'session', 'Ada', 'EX', 3_600);
  const migration = new Migration(cluster, redis, [
    `rediss://importer:secret@localhost:${port}`,
    '--redis-ca',
    files.ca,
  ]);
  await migration.caughtUp(await migration.follow());
  const status = async () => (await runProgram(['status', '--at', cluster.nodes[0]!.address])).stderr;
  expect(await status()).toContain('an import is unfinished');
  const exported = await runProgram(['export', '--db', '0', '--at', cluster.nodes[0]!.address]);
  const { key, expires } = JSON.parse(exported.stdout) as { key: string; expires: string };
  expect([key, Date.parse(expires)]).toEqual([
    'session',
    expect.closeTo(await redis.call('PEXPIRETIME', 'session'), -4),
  ]);
  expect(await migration.run('--finish')).toMatchObject({ code: 0, stdout: 'finished: the cluster has 2 keys\n' });
  expect(await status()).not.toContain('import');
  expect(await differences(redis, target)).toEqual({ keys: 2, different: [] });
  // From now on the cluster may be in use, and no flag empties it.
  expect(await migration.run('--follow', '--replace')).toMatchObject(refusal('needs an empty cluster'));
  expect(await migration.run('--finish')).toMatchObject(refusal('no unfinished import'));
});

it('--follow replicates large commands, functions, flushes and distant expiry times, and reconnects without a Redis fork', {
  tags: ['slow'],
}, async () => {
  const { redis, migration, target } = await start();
  const library = (name: string) => `#!lua name=${name}\nredis.register_function('${name}', function() return 7 end)`;
  await redis.all([
    ['FUNCTION', 'LOAD', library('old')],
    ['SET', 'flushed', 1],
  ]);
  const importer = await migration.follow();
  await redis.all([['FLUSHALL'], ['SET', 'swapped', 1], ['SWAPDB', 0, 2], ['CLIENT', 'KILL', 'TYPE', 'replica']]);
  await redis.all([['RPUSH', 'wide', ...Array.from({ length: 100_000 }, (_, i) => i)]]);
  await redis.all([
    ['SET', 'large', 'x'.repeat(10e6), 'EX', 3e9],
    ['FUNCTION', 'DELETE', 'old'],
  ]);
  await redis.call('FUNCTION', 'LOAD', library('new'));
  await migration.caughtUp(importer);
  expect((await target.call<string[][]>('FUNCTION', 'LIST')).map(([, name]) => name)).toEqual(['new']);
  expect(await migration.run('--finish')).toMatchObject({
    code: 0,
    stdout: expect.stringContaining('cut 1 TTL to 40'),
  });
  expect(await differences(redis, target)).toEqual({ keys: 4, different: [] });
  expect(await redis.info('sync_full')).toBe('1');
});

it('--follow on a Redis replica writes to the database that the primary selected, and survives the replica’s promotion', {
  tags: ['slow'],
}, async () => {
  const { cluster, redis: primary, target } = await start();
  const replica = await startRedis('--replicaof', '127.0.0.1', `${primary.port}`);
  await until('the replica is in sync', hangMs, async () => (await replica.info('master_link_status')) === 'up');
  await primary.all([
    ['SELECT', 3],
    ['SET', 'before', 1],
    ['WAIT', 1, 0],
  ]);
  const migration = new Migration(cluster, replica);
  const importer = await migration.follow();
  await primary.all([
    ['SET', 'after', 1],
    ['WAIT', 1, 0],
  ]);
  await replica.call('REPLICAOF', 'NO', 'ONE');
  await migration.caughtUp(importer);
  await migration.finish();
  expect(await differences(replica, target)).toEqual({ keys: 3, different: [] });
  expect(await replica.info('sync_full')).toBe('1');
});

it('a command that the cluster refuses stops the import until it is restarted with --replace', {
  tags: ['slow'],
}, async () => {
  const { redis, migration, target } = await start();
  const importer = await migration.follow();
  await target.call('SET', 'list', 'of another client');
  await redis.call('RPUSH', 'list', 1);
  const failed = refusal(/cannot copy RPUSH "list": WRONGTYPE.*--follow --replace/);
  expect({ ...(await importer.finish()), stderr: importer.stderr }).toMatchObject(failed);
  expect(await migration.run('--follow')).toMatchObject(failed);
  expect(await migration.run('--finish')).toMatchObject(failed);
  const [second, key] = [await migration.follow('--replace'), 'k'.repeat(70_000)];
  await redis.all([
    ['SET', key, 1],
    ['DEL', key],
  ]);
  await second.finish();
  expect(second.stderr).toMatch(/cannot copy (SET|DEL) "k+…": ERR key of 70000 bytes/);
  await migration.follow('--replace');
  await target.call('SET', 'foreign', 1);
  expect(await migration.run('--finish')).toMatchObject(refusal('has 2 keys here and 1 in Redis'));
  expect(await target.call('DEL', 'foreign')).toBe(1);
  await migration.finish();
});

it('--finish requires --repair if another client has changed a copied value', async () => {
  const { redis, migration, target } = await start();
  for (const server of [redis, target]) await server.call('SELECT', 2);
  await redis.call('SET', 'owner', 'Ada');
  await migration.follow();
  await target.call('SET', 'owner', 'Bob');
  expect(await migration.run('--finish')).toMatchObject(refusal(/"owner" in database 2 \(the value\).*--repair/));
  expect(await migration.position()).toContain('"phase":"following"');
  await target.call('SET', 'foreign', 1);
  await migration.finish('--repair');
  expect(await differences(redis, target)).toEqual({ keys: 1, different: [] });
});

it('says that --skip-compare has not compared the values', { tags: ['slow'] }, async () => {
  const { redis, migration, target } = await start();
  await redis.call('SET', 'owner', 'Ada');
  expect(await migration.run('--follow', '--skip-compare')).toMatchObject({ code: 2 });
  await migration.follow();
  await target.call('SET', 'owner', 'Bob');
  expect(await migration.finish('--skip-compare')).toContain('the values were not compared');
});

it('--finish succeeds despite a redelivered stream entry, an idle consumer, an extended TTL and expiring keys', {
  tags: ['slow'],
}, async () => {
  const { redis, migration, target } = await start();
  await redis.all([...deletedPending.slice(0, 3), ['SET', 'session', 'Ada', 'EX', 3_600]]);
  await migration.follow();
  await redis.call(...'XREADGROUP GROUP g me STREAMS s 0'.split(' '));
  await redis.call(...'XREADGROUP GROUP g idle STREAMS s >'.split(' '));
  await target.call('PEXPIRE', 'session', SHIFT_MS + 3_660_000);
  await redis.all(Array.from({ length: 2_000 }, (_, i) => ['SET', `brief:${i}`, 1, 'PX', 1_000 + 10 * i]));
  expect(await migration.finish()).toContain('finished');
});

it('compare does not report a key as extra while Redis has yet to replicate its expiry', {
  tags: ['slow'],
}, async () => {
  const { cluster, redis, migration, target } = await start();
  await migration.follow();
  await target.call('SET', 'expired', 1, 'PX', SHIFT_MS - 1_000);
  const args = ['compare', `redis://127.0.0.1:${redis.port}`, '--at', cluster.nodes[0]!.address];
  expect(await runProgram(args)).toMatchObject({ code: 0 });
});

it('the import stops at the memory limit, and resumes once there is space', { tags: ['slow'] }, async () => {
  const { cluster, redis, migration, target } = await start();
  const limit = (size: string) => runProgram(['cluster', 'memory-limit', size, '--at', cluster.nodes[0]!.address]);
  expect(await limit('16MiB')).toMatchObject({ code: 0 });
  const importer = await migration.follow();
  await redis.all(Array.from({ length: 300 }, (_, i) => ['APPEND', `key:${i}`, 'x'.repeat(100_000)]));
  expect({ ...(await importer.finish()), stderr: importer.stderr }).toMatchObject(refusal('OOM.*memory-limit'));
  await limit('256MiB');
  await migration.finish();
  expect(await differences(redis, target)).toEqual({ keys: 300, different: [] });
});

it('the importer fails instead of starting a full resync if its offset has left the replication backlog', {
  tags: ['slow'],
}, async () => {
  const { redis, migration } = await start('--repl-backlog-size', '16kb');
  const importer = await migration.follow();
  importer.signal('SIGKILL');
  await until('Redis has no replica', hangMs, async () => (await redis.info('connected_slaves')) === '0');
  for (let i = 0; i < 100; i++) await redis.call('SET', 'key', 'x'.repeat(10_000));
  expect(await migration.run('--follow')).toMatchObject(refusal('repl-backlog-size'));
  expect(await migration.run('--finish')).toMatchObject(refusal('repl-backlog-size'));
  expect(await redis.info('sync_full')).toBe('1');
});

const deletedPending = ['XADD s 1 f v', 'XGROUP CREATE s g 0', 'XREADGROUP GROUP g me STREAMS s >', 'XDEL s 1'].map(
  (line) => line.split(' '),
);

it('drops the pending ids of deleted stream entries only with --drop-deleted-pending', { tags: ['slow'] }, async () => {
  const { redis, migration } = await start();
  await redis.all(deletedPending);
  expect(await migration.run('--follow')).toMatchObject(refusal('"s": the id 1-0 .*--drop-deleted-pending'));
  expect(await migration.run('--finish')).toMatchObject(refusal('has failed'));
  await migration.follow('--replace', '--drop-deleted-pending');
  expect(await migration.run('--finish')).toMatchObject({ code: 0, stdout: expect.stringContaining('1 pending id') });
});

it('an import with --scan also drops the pending ids of deleted entries only with --drop-deleted-pending', {
  tags: ['slow'],
}, async () => {
  const { redis, migration } = await start(...withEvents);
  await redis.all(deletedPending);
  await migration.follow('--scan');
  expect(await migration.run('--finish')).toMatchObject(refusal('"s": the id 1-0 .*--drop-deleted-pending'));
  expect(await migration.run('--finish', '--skip-compare')).toMatchObject(refusal('leave out --skip-compare'));
  await migration.finish('--drop-deleted-pending');
});

it('suggests --scan if PSYNC is blocked, and --finish repairs changes that had no event', {
  tags: ['slow'],
}, async () => {
  const { cluster, redis, migration, target } = await start('--rename-command', 'PSYNC', '');
  await redis.call('MSET', 'flushed', 1, 'kept', 1);
  expect(await migration.run('--follow')).toMatchObject(refusal('with --scan'));
  expect(await migration.run('--follow', '--scan')).toMatchObject(refusal('notify-keyspace-events'));
  expect(await migration.position()).toBeNull();
  await redis.call('CONFIG', 'SET', withEvents[0]!.slice(2), 'KA');
  const importer = await migration.follow('--scan');
  await redis.all([
    ['CLIENT', 'KILL', 'TYPE', 'pubsub'],
    ['SET', 'missed', 1],
  ]);
  await until('a new scan', hangMs, async () => (await target.call('GET', 'missed')) === '1');
  await migration.caughtUp(importer);
  const other = new Migration(cluster, await startRedis(...withEvents));
  expect(await other.run('--finish')).toMatchObject(refusal('the import follows 127.0.0.1'));
  await redis.all([['CONFIG', 'SET', 'notify-keyspace-events', ''], ['FLUSHALL']]);
  expect(await migration.run('--finish')).toMatchObject(refusal('Redis has no keys'));
  await redis.all([
    ['MSET', 'kept', 2, 'new', 1],
    ['EXPIRE', 'new', 3_600],
  ]);
  await migration.finish();
  expect(await differences(redis, target)).toEqual({ keys: 2, different: [] });
  expect(await target.call('EXISTS', POSITION_KEY)).toBe(0);
});

it('keeps a hash field whose TTL is renewed while the import lags (needs a Redis with field TTLs)', {
  tags: ['slow'],
}, async () => {
  const { redis, migration, target } = await start();
  const expire = (ms: number, ...fields: string[]) => ['HPEXPIRE', 'cart', ms, 'FIELDS', fields.length, ...fields];
  await redis.all([['HSET', 'cart', 'old', 1, 'new', 2, 'gone', 3, 'plain', 4], expire(3_600_000, 'old')]);
  const importer = await migration.follow();
  importer.signal('SIGSTOP');
  await redis.all([expire(1_000, 'new', 'gone'), expire(7_200_000, 'new'), ['SET', 'clock', 1, 'PX', 1_500]]);
  await until('the first TTL has passed', hangMs, async () => (await redis.call('EXISTS', 'clock')) === 0);
  await migration.finish();
  expect(await differences(redis, target)).toEqual({ keys: 1, different: [] });
});

it('a dry run refuses a non-empty cluster, unless its keys come from an unfinished import', {
  tags: ['slow'],
}, async () => {
  const { migration, target } = await start();
  await target.call('SET', 'foreign', 1);
  expect(await migration.run('--follow', '--dry-run')).toMatchObject(refusal('needs an empty cluster'));
  await target.call('DEL', 'foreign');
  await migration.follow();
  expect(await migration.run('--follow', '--dry-run')).toMatchObject({ code: 0, stderr: '' });
});

it('refuses a cluster that may evict keys', async () => {
  const { cluster, migration } = await start();
  await migration.follow();
  expect(await runProgram(['cache', 'add', 'pages/', '--at', cluster.nodes[0]!.address])).toMatchObject({ code: 0 });
  for (const flag of ['--follow', '--finish']) expect(await migration.run(flag)).toMatchObject(refusal('may evict'));
  expect(await migration.run('--follow', '--dry-run')).toMatchObject(refusal('may evict'));
});

it('finishes an import from a replica only once the replica has heard from its primary', {
  tags: ['slow'],
}, async () => {
  const { cluster, redis: primary, target } = await start('--repl-ping-replica-period', '3600');
  const replica = await startRedis('--replicaof', '127.0.0.1', `${primary.port}`);
  await until('the replica is in sync', hangMs, async () => (await replica.info('master_link_status')) === 'up');
  const migration = new Migration(cluster, replica);
  await migration.follow();
  await primary.all([
    ['SET', 'key', 1],
    ['WAIT', 1, 0],
  ]);
  const infos = async () => Number(/\d+/.exec((await replica.info('cmdstat_info'))!));
  const [before, finishing] = [await infos(), migration.finish()];
  let own = 0;
  await until('--finish keeps asking', hangMs, async () => (await infos()) - before - ++own >= 3);
  expect(await migration.position()).toContain('"phase":"following"');
  await primary.call('CONFIG', 'SET', 'repl-ping-replica-period', 1);
  await finishing;
  expect(await differences(primary, target)).toEqual({ keys: 1, different: [] });
});

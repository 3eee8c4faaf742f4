/** What a dry run predicts, and what --finish checks before it lets programs switch. */
import { once } from 'node:events';
import { connect, createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import { freePort, runProgram } from '../../../support/cluster.js';
import { Migration, refusal, start, withEvents } from './servers.js';

const dryRun = ['--follow', '--dry-run'];

it('a dry run fails if Redis refuses PSYNC or the event subscription, and never makes Redis fork', async () => {
  const { redis, migration } = await start(...withEvents);
  expect(await migration.run(...dryRun)).toMatchObject({ code: 0 });
  expect(await redis.info('sync_full')).toBe('0');
  await redis.call('ACL', 'SETUSER', 'default', '-psync');
  expect(await migration.run(...dryRun)).toMatchObject(refusal('refuses to replicate.*--scan'));
  expect(await migration.run(...dryRun, '--scan')).toMatchObject({ code: 0 });
  await redis.call('ACL', 'SETUSER', 'default', 'resetchannels');
  expect(await migration.run(...dryRun, '--scan')).toMatchObject(refusal('--scan needs'));
});

it('a dry run fails on data that would stop the real import', async () => {
  const { redis, migration } = await start();
  const lines = ['XADD s 1 f v', 'XGROUP CREATE s g 0', 'XREADGROUP GROUP g me STREAMS s >', 'XDEL s 1'];
  await redis.all(lines.map((line) => line.split(' ')));
  expect(await migration.run(...dryRun)).toMatchObject(refusal('would stop.*--drop-deleted-pending'));
  expect(await migration.run(...dryRun, '--drop-deleted-pending')).toMatchObject({ code: 0 });
  await redis.call('SET', 'k'.repeat(70_000), 1);
  expect(await migration.run(...dryRun, '--drop-deleted-pending')).toMatchObject(refusal('1 key cannot be copied'));
});

it('logs in with a REDISCLI_AUTH that ends in a line break, whether or not the Redis password includes it', async () => {
  const { cluster, redis } = await start();
  const args = ['import', `redis://127.0.0.1:${redis.port}`, '--at', cluster.nodes[0]!.address, ...dryRun];
  const file = '\ufeffsecret\r\n';
  for (const password of ['secret', file]) {
    await redis.call('CONFIG', 'SET', 'requirepass', Buffer.from(password).toString('latin1'));
    expect(await runProgram(args, { env: { REDISCLI_AUTH: file } })).toMatchObject({ code: 0 });
  }
});

it('--finish refuses while a health check still writes to Redis, and names the written key', async () => {
  const { redis, migration } = await start();
  const importer = await migration.follow();
  const check = setInterval(() => void redis.call('INCR', 'ping'), 100);
  const result = await migration.run('--finish').finally(() => clearInterval(check));
  expect(result).toMatchObject(refusal(/takes writes \(INCR\) to "ping"; /));
  expect([importer.exit, await redis.info('sync_full')]).toEqual([undefined, '1']);
});

it('--finish notices a write that comes after the comparison', async () => {
  const { cluster, redis, migration } = await start();
  await migration.follow();
  // The function libraries are the last thing that --finish copies.
  const proxy = createServer((client) => {
    const server = connect(redis.port, '127.0.0.1');
    server.pipe(client);
    for (const socket of [client, server]) socket.on('error', () => {});
    client.on('close', () => server.destroy());
    client.on('data', async (bytes) => {
      client.pause();
      if (bytes.includes('FUNCTION')) await redis.call('SET', 'late', 1);
      server.write(bytes);
      client.resume();
    });
  });
  const port = await freePort();
  await once(proxy.listen(port, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const proxied = new Migration(cluster, redis, [`redis://127.0.0.1:${port}`]);
  expect(await proxied.run('--finish')).toMatchObject(refusal('takes writes .* to "late".*start --follow again'));
  expect(await migration.position()).toContain('"phase":"following"');
});

it('--finish tolerates rounding differences in STOREDIST scores, but no larger difference', async () => {
  const { redis, migration, target } = await start();
  const importer = await migration.follow();
  await redis.all(
    Array.from({ length: 2_000 }, (_, i) => ['GEOADD', 'places', (i % 347) - 170.3, (i % 151) - 75.7, i]),
  );
  await redis.call(...'GEOSEARCHSTORE near places FROMLONLAT 13.4 52.5 BYRADIUS 70000000 ft STOREDIST'.split(' '));
  await migration.caughtUp(importer);
  await target.call('ZINCRBY', 'places', 1, 7);
  expect(await migration.run('--finish')).toMatchObject(refusal('"places" .the score of "7"'));
  await target.call('ZINCRBY', 'places', -1, 7);
  // This is one unit in the last place or more, in case both sides happen to round alike.
  await target.call('ZINCRBY', 'near', 2e-8, 7);
  await migration.finish();
});

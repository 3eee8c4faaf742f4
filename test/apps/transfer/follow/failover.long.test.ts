/** Redis counts the importer as a replica. That must not disturb FAILOVER, SHUTDOWN or WAIT. */
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { hangMs, until } from '../../../support/cluster.js';
import { differences } from './contents.js';
import { Client, Migration, startCluster, startRedis } from './servers.js';

/** Without pings, the offset of an idle Redis stands still. */
async function start(...redisArgs: string[]) {
  const [cluster, redis] = await Promise.all([
    startCluster(1),
    startRedis('--repl-ping-replica-period', '3600', ...redisArgs),
  ]);
  const migration = new Migration(cluster, redis);
  const importer = await migration.follow();
  await migration.caughtUp(importer);
  return { redis, migration, importer };
}

/** By how many bytes the acknowledgement of the first replica is behind. */
async function unacknowledged(redis: Client): Promise<number> {
  const info = await redis.call<string>('INFO', 'replication');
  return Number(/^master_repl_offset:(\d+)/m.exec(info)?.[1]) - Number(/^slave0:.*offset=(\d+)/m.exec(info)?.[1]);
}

it('FAILOVER promotes the real replica, and the import keeps following', async () => {
  const { redis, migration, importer } = await start();
  const replica = await startRedis('--replicaof', '127.0.0.1', `${redis.port}`);
  await until('the replica is in sync', hangMs, async () => (await replica.info('master_link_status')) === 'up');
  await redis.call('SET', 'before', 1);
  expect(await redis.call('WAIT', 2, 0)).toBe(2);
  await until('the importer is idle', hangMs, async () => (await unacknowledged(redis)) <= 1);
  await redis.call('FAILOVER');
  expect(await until('Redis has chosen', hangMs, () => redis.info('master_port'))).toBe(`${replica.port}`);
  await until('the failover ends', hangMs, async () => (await redis.info('master_link_status')) === 'up');
  await replica.call('SET', 'after', 1);
  const target = await migration.target();
  await until('the write arrives', hangMs, async () => !!importer.exit || (await target.call('EXISTS', 'after')) === 1);
  await replica.call('CONFIG', 'SET', 'repl-ping-replica-period', 1);
  await migration.finish();
  expect(await differences(replica, target)).toEqual({ keys: 3, different: [] });
});

it("the importer does not make Redis's SHUTDOWN wait for its replica timeout", async () => {
  const { redis } = await start('--shutdown-timeout', '3600');
  await expect(redis.call('SHUTDOWN')).rejects.toThrow(/closed|ECONNRESET/);
});

it('after a failed SHUTDOWN, the importer stops acknowledging its exact offset, so that it cannot be promoted', async () => {
  const { redis } = await start('--dbfilename', 'blocked');
  const [, directory] = await redis.call<string[]>('CONFIG', 'GET', 'dir');
  mkdirSync(join(directory!, 'blocked'));
  // Redis 7.0 crashes at the next command of the client whose SHUTDOWN has failed.
  await expect(new Client(redis.port).call('SHUTDOWN', 'SAVE')).rejects.toThrow('Errors trying to SHUTDOWN');
  await until('the importer cannot be promoted', hangMs, async () => (await unacknowledged(redis)) === 1);
});

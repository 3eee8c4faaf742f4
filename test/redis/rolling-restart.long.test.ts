/** Blocked ioredis consumers with default settings, through a graceful restart of each node. */
import { expect, it, onTestFinished } from 'vitest';
import { Cluster, until } from '../support/cluster.js';
import { assertPackages } from '../support/packages.js';
import { load } from '../system/soak/packages.js';
import { newestVersion } from './server.js';

it('blocked consumers get every job once, and no error, during a rolling restart', async () => {
  assertPackages('test/redis');
  const { Redis } = load('ioredis');
  const cluster = await Cluster.start();
  onTestFinished(() => cluster.stop());
  await newestVersion(cluster.node(1));
  const connect = (id: number) => {
    const redis = new Redis(cluster.node(id).port, '127.0.0.1').on('error', () => {});
    onTestFinished(() => redis.disconnect());
    return redis;
  };
  const ids = [1, 2, 3];
  const jobs = Array.from({ length: 150 }, (_, job) => String(job));
  const consume = async (id: number) => {
    const [redis, taken] = [connect(id), [] as string[]];
    while (taken.length < jobs.length) taken.push((await redis.brpop(`jobs:${id}`, 0))[1]);
    return taken;
  };
  const restartAll = async () => {
    for (const id of ids) {
      const [probe, producer] = [connect(id), connect((id % 3) + 1)];
      await until('a blocked consumer', 60_000, async () =>
        (await probe.info('clients')).includes('blocked_clients:1'),
      );
      const stopped = cluster.node(id).terminate();
      for (const job of jobs.slice(50 * (id - 1), 50 * id))
        await Promise.all(ids.map((queue) => producer.lpush(`jobs:${queue}`, job)));
      await stopped;
      await cluster.node(id).start();
    }
  };
  const [taken] = await Promise.all([Promise.all(ids.map(consume)), restartAll()]);
  expect(taken).toEqual([jobs, jobs, jobs]);
});

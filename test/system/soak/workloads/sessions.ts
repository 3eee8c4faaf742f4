/** Sessions of connect-redis over node-redis, whose TTLs are compared with the driver's clock. */
import { nodeRedisOptions } from '../../../../src/client/client.js';
import { until } from '../../../support/cluster.js';
import { load } from '../packages.js';
import { type Scene, timeoutMs, type Workload } from '../task.js';

/** By how much the cluster's time may have fallen behind since then: the outages, 1 s a restart, and 7 s. */
function allowanceMs({ outages, restarts, servedAt }: Scene, since: number): number {
  const pauses = [...outages, { from: servedAt, to: performance.now() }].filter(({ to }) => to > since);
  const pausedMs = pauses.reduce((sum, { from, to }) => sum + to - from, 0);
  return pausedMs + 1_000 * restarts.filter((at) => at > since).length + 7_000;
}

export const start: Workload = async (task) => {
  const client = load('redis').createSentinel(nodeRedisOptions(task.scene.addresses)).on('error', task.failed);
  await until('node-redis connects', timeoutMs, () => client.connect());
  // This package has no entry for `require`.
  const { RedisStore } = await import(load.resolve('./node_modules/connect-redis/dist/connect-redis.js'));
  const store = new RedisStore({ client, ttl: ({ lifeMs }: { lifeMs: number }) => lifeMs / 1_000 });
  const open: { id: string; lifeMs: number; sentAt: number; savedAt: number }[] = [];

  async function inspect({ id, lifeMs, sentAt, savedAt }: (typeof open)[number]): Promise<void> {
    const minAgeMs = performance.now() - savedAt;
    const leftMs = Math.max(0, await client.pTTL(`sess:${id}`));
    const maxAgeMs = performance.now() - sentAt;
    const addedMs = leftMs > 0 ? minAgeMs + leftMs - lifeMs : 0;
    const allowedMs = allowanceMs(task.scene, sentAt);
    task.peak('longest extension, ms', addedMs);
    task.expect('none ends early', maxAgeMs + leftMs >= lifeMs - 250, { id, lifeMs, maxAgeMs, leftMs });
    task.expect('only outages prolong a lifetime', addedMs <= allowedMs, { id, addedMs, allowedMs });
  }

  // Short sessions end, and long ones outlast the quiet time, in which an expiry would commit the time.
  task.every(200, async (n) => {
    const session = { id: `${n}`, lifeMs: n % 2 === 0 ? 2_000 : 600_000, sentAt: performance.now() };
    await store.set(session.id, { ...session, cookie: {} });
    open.push({ ...session, savedAt: performance.now() });
    for (; open.length > 10; open.shift()) await inspect(open[0]!);
  });
  return {
    check: () => task.eventually('all can be read', () => Promise.all(open.map(inspect)).then(() => true)),
    stop: () => client.destroy(),
  };
};

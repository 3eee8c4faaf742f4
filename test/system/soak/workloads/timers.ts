/** Timers by events of expiry. Each node has a subscriber, which is back before the node has replayed its log. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/cluster.js';
import { eventClasses } from '../nodes.js';
import { ioredis } from '../packages.js';
import { pick, timeoutMs, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const redis = ioredis(task);
  await until('events are on', timeoutMs, () => redis.config('SET', 'notify-keyspace-events', eventClasses));
  const subscribers = task.scene.cluster.nodes.map(({ id, port }) => {
    const client = ioredis(task, { host: '127.0.0.1', port, retryStrategy: () => 20, maxRetriesPerRequest: null });
    const heard = new Set<string>();
    client.on('message', (_: string, key: string) => {
      if (!key.startsWith('timer/')) return;
      task.expect('no event arrives twice', !heard.has(key), { id, key });
      heard.add(key);
    });
    return { client, heard };
  });
  await Promise.all(subscribers.map(({ client }) => client.subscribe('__keyevent@0__:expired')));
  task.every(100, (n) => redis.set(`timer/${n}`, '', 'PX', pick([50, 500, 2_000])).then(() => task.count('set')));
  // A subscriber misses events while it reconnects, so one timer may not be enough.
  const last: string[] = [];
  return {
    check: () =>
      task.eventually('all subscribers hear a new timer', async () => {
        last.push(`timer/last-${last.length}`);
        await redis.set(last.at(-1), '', 'PX', 10);
        await sleep(300);
        return last.some((key) => subscribers.every(({ heard }) => heard.has(key)));
      }),
    stop: () => [redis, ...subscribers.map(({ client }) => client)].map((client) => client.disconnect()),
  };
};

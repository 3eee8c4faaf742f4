/** Events of writes. Each script writes a key with the next number, and each node has a subscriber. */
import { setTimeout as sleep } from 'node:timers/promises';
import { until } from '../../../support/cluster.js';
import { eventClasses } from '../nodes.js';
import { ioredis } from '../packages.js';
import { timeoutMs, type Workload } from '../task.js';

const script = `local n = redis.call('incr', 'events/last')
  redis.call('sadd', 'events/' .. n, 1) redis.call('spop', 'events/' .. n) return n`;

export const start: Workload = async (task) => {
  const redis = ioredis(task);
  await until('events are on', timeoutMs, () => redis.config('SET', 'notify-keyspace-events', eventClasses));
  const subscribers = task.scene.cluster.nodes.map(({ id, port }) => {
    const client = ioredis(task, { host: '127.0.0.1', port, retryStrategy: () => 20, maxRetriesPerRequest: null });
    const subscriber = { client, last: 0, isNew: true };
    client.on('connect', () => {
      subscriber.isNew = true;
    });
    client.on('message', (_: string, key: string) => {
      if (!key.startsWith('events/')) return;
      const [number, { last, isNew }] = [Number(key.slice('events/'.length)), subscriber];
      task.expect('each arrives once and in order', isNew ? number > last : number === last + 1, { id, last, number });
      Object.assign(subscriber, { last: number, isNew: false });
    });
    return subscriber;
  });
  await Promise.all(subscribers.map(({ client }) => client.subscribe('__keyevent@0__:spop')));
  task.every(100, () => redis.eval(script, 0));
  return {
    check: () =>
      task.eventually('all subscribers hear a new write', async () => {
        const number = await redis.eval(script, 0);
        await sleep(300);
        return subscribers.every(({ last }) => last >= number);
      }),
    stop: () => [redis, ...subscribers.map(({ client }) => client)].map((client) => client.disconnect()),
  };
};

/** Pub/sub: each node has a publisher and ten subscribers. An attempt succeeds when all 30 have the message. */
import { until } from '../../../support/cluster.js';
import { ioredis, ioredisAt } from '../packages.js';
import { pick, type Workload } from '../task.js';

export const start: Workload = async (task) => {
  const { nodes } = task.scene.cluster;
  const channels = nodes.map(({ id }) => `news/${id}`);

  async function subscribe(i: number) {
    const { id, port } = nodes[i % nodes.length]!;
    const client = ioredis(task, { host: '127.0.0.1', port, retryStrategy: () => 500, maxRetriesPerRequest: null });
    const latest = new Map<string, number>();
    const receive = (channel: string, text: string) => {
      const [number, last] = [Number(text), latest.get(channel) ?? 0];
      task.expect('no message is repeated or reordered', number > last, { id, channel, last, number });
      latest.set(channel, number);
    };
    client.on('message', receive).on('pmessage', (_: string, channel: string, text: string) => receive(channel, text));
    await (i % 2 === 0 ? client.subscribe(...channels) : client.psubscribe('news/*'));
    return { client, latest };
  }

  const subscribers = await Promise.all(Array.from({ length: 30 }, (_, i) => subscribe(i)));
  const publishers = nodes.map((node) => ioredisAt(task, node));
  for (const [i, channel] of channels.entries())
    task.every(500, async (n) => {
      const count = await publishers[i].publish(channel, `${n}`.padEnd(pick([10, 1_000, 50_000])));
      if (count < subscribers.length) throw new Error(`PUBLISH reached ${count} subscribers`);
      await until('all have the message', 15_000, () => subscribers.every(({ latest }) => latest.get(channel) === n));
    });
  return { stop: () => [...publishers, ...subscribers.map(({ client }) => client)].map((one) => one.disconnect()) };
};

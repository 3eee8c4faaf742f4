/** WATCH of an absent key, which is created, read by the executor, and deleted again. */
import { expect, it } from 'vitest';
import { Queues } from '../../commands/collections/queues.js';
import { RawClient } from './raw-client.js';

const conflict = '*-1\r\n';

it('EXEC fails after any read that has seen the key', async () => {
  const cluster = await Queues.start('seen');
  const [client, other] = [new RawClient(cluster, 2), new RawClient(cluster, 3)];
  await other.ask('CONFIG SET notify-keyspace-events KEA');
  for (const [write, ...reads] of [
    ['HSET k f v', 'HGET k f'],
    ['HSET k f v', 'HGET k f', 'HSET another f v'],
    ['HSETEX k EX 100 FIELDS 1 f v', 'HGET k f'],
    ['RPUSH k v', 'LRANGE k 0 0'],
    ['SET k v', 'GETEX k'],
  ]) {
    await client.ask('WATCH k');
    await other.ask(write!);
    await client.ask(...reads);
    await other.ask('DEL k');
    expect((await client.ask('MULTI', 'DEL k', 'EXEC')).at(-1), `${write}, ${reads}`).toBe(conflict);
  }
});

it('two clients never take the same item, however soon after the read it is deleted', async () => {
  const cluster = await Queues.start('race');
  for (let step = 0; step < 40; step++) {
    const [client, other] = [
      new RawClient(cluster, 1 + (step % 3)),
      new RawClient(cluster, cluster.random.pick([1, 2, 3])),
    ];
    await client.ask('WATCH k');
    await other.ask('ZADD k 1 item');
    other.send('DEL k');
    await cluster.sleep(cluster.random.float() * 4);
    const [seen] = await client.ask('ZRANGE k 0 0');
    await other.ask();
    const reply = (await client.ask('MULTI', 'ZREM k item', 'EXEC')).at(-1);
    if (seen!.includes('item')) expect(reply, `step ${step}`).toBe(conflict);
  }
});

/** Many messages at once, between the nodes of a simulated cluster. Its time counts round trips, not work. */
import { beforeAll, expect, it } from 'vitest';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';
import { all } from '../../../support/snapshots.js';

const cluster = new SimCluster('messages', ['wasm', 'wasm', 'wasm']);
const connect = (id: number) => cluster.client(cluster.node(id), 'resp');
const numbers = Array.from({ length: 600 }, (_, i) => i + 1);

beforeAll(async () => {
  cluster.startAll();
  while ((await cluster.ask(cluster.node(1), 'PEXPIRE nothing 1')) !== '(integer) 0') await cluster.sleep(50);
  await cluster.sleep(1_000);
});

it.each([
  ['a pipeline', (channel: string) => numbers.map((n) => `PUBLISH ${channel} ${n}`)],
  ['EXEC', (channel: string) => ['MULTI', ...numbers.map((n) => `PUBLISH ${channel} ${n}`), 'EXEC']],
  ['a script', (channel: string) => [`EVAL for\ti=1,600\tdo\tredis.call('publish','${channel}',i)end 0`]],
])('the messages of %s are batched into few round trips, and keep their order', async (name, commands) => {
  const channel = name.replace(' ', '-');
  const [publisher, subscriber] = [connect(1), connect(2)];
  await subscriber.ask(`SUBSCRIBE ${channel}`);
  subscriber.pause();
  await publisher.ask('PING');
  let since = cluster.now;
  for (let i = 0; i < 100; i++) await publisher.ask('PUBLISH other m');
  const hundredMs = cluster.now - since;
  since = cluster.now;
  await all(cluster, publisher, commands(channel));
  expect(cluster.now - since).toBeLessThan(hundredMs / 2);
  // The client takes the messages for the replies to these commands.
  const pings = numbers.map(() => 'PING');
  const heard = all(cluster, subscriber, pings);
  subscriber.resume();
  expect((await heard).map((message) => Number(/(\d+)\W*$/.exec(message!)![1]))).toEqual(numbers);
});

it('commands mixed into a pipeline of PUBLISHes each get their own reply, in order', async () => {
  await connect(2).ask('SUBSCRIBE heard');
  const rows = [
    ['PUBLISH heard m', '(integer) 1'],
    ['spublish heard m', '(integer) 0'],
    ['PUBLISH heard', expect.stringContaining('wrong number')],
    ['PUBLISH heard m', '(integer) 1'],
    [`PUBLISH heard ${'m'.repeat(1024 ** 2 + 1)}`, '(integer) 1'],
    [`PUBLISH ${'c'.repeat(1024 ** 2 + 1)} m`, expect.stringContaining('the limit is')],
    ['PUBLISH unheard m', '(integer) 0'],
    ['SET k v', 'OK'],
    ['PUBLISH heard m', '(integer) 1'],
    ['PUBLISH unheard m', '(integer) 0'],
    ['GET k', '"v"'],
  ] as const;
  const commands = rows.map(([command]) => command);
  expect(await all(cluster, connect(1), commands)).toEqual(rows.map(([, reply]) => reply));
});

it('a burst of long messages does not cause other messages to be dropped', { tags: ['slow'] }, async () => {
  await connect(2).ask('SUBSCRIBE short');
  const publishers = Array.from({ length: 45 }, () => connect(1));
  const short = connect(1);
  const { network } = cluster.world;
  const usual = network.conditions;
  network.conditions = { ...usual, bytesPerMs: 20_000 };
  const long = `PUBLISH long ${'m'.repeat(1_000_000)}`;
  let left = publishers.length;
  for (const publisher of publishers) publisher.send(long, () => left--);
  // A subscriber on the publisher's node does not wait for the other nodes.
  const near = connect(1);
  await near.ask('SUBSCRIBE near');
  await cluster.sleep(200);
  near.pause();
  connect(1).send('PUBLISH near m', () => {});
  await cluster.sleep(100);
  const heard = near.ask('PING');
  near.resume();
  expect(await heard).toContain('message');
  const replies = new Set<string | undefined>();
  while (left > 0) {
    short.send('PUBLISH short m', (reply) => replies.add(reply));
    await cluster.sleep(20);
  }
  await cluster.until(() => short.waiting === 0);
  network.conditions = usual;
  expect([...replies]).toEqual(['(integer) 1']);
});

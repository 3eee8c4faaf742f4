/** WATCH of an absent key, which is created and deleted again before EXEC. */
import { expect, it } from 'vitest';
import { Queues } from '../../../execution/commands/collections/queues.js';
import { type Command, RawClient } from './raw-client.js';

const [conflict, committed] = ['*-1\r\n', '*1\r\n:0\r\n'];
/** The kernel commits the first, and the executor the second. */
const bodies = ['DEL k', 'ZREM k item'];
const exec = async (client: RawClient, body = bodies[0]!) => (await client.ask('MULTI', body, 'EXEC')).at(-1);

it.each(bodies)('EXEC of %s fails if and only if the watched absent key was created meanwhile', async (body) => {
  const cluster = await Queues.start('created');
  const [client, other] = [new RawClient(cluster, 2), new RawClient(cluster, 3)];
  const many = Array.from({ length: 3_000 }, (_, i) => `absent:${i}`);
  const cases: [string, ...Command[]][] = [
    [conflict, 'SET k v', 'DEL k'],
    [conflict, 'HSET k f v', 'HDEL k f'],
    [conflict, 'RPUSH j v', 'RENAME j k', 'LPOP k'],
    [conflict, 'SET k v', 'FLUSHALL'],
    [conflict, `SET k ${'v'.repeat(2_000_000)}`, 'DEL k'],
    [conflict, 'SET absent:2999 v', 'DEL absent:2999'],
    [committed, 'SET kk v', 'DEL k kk', 'FLUSHALL'],
    [committed, 'SELECT 5', 'SET k v', 'DEL k'],
  ];
  for (const select of ['SELECT 0', 'SELECT 3'])
    for (const [at, [expected, ...writes]] of cases.entries()) {
      await client.ask(select, 'WATCH k', ['WATCH', ...many], 'WATCH last');
      await other.ask(select, ...writes);
      expect(await exec(client, body), `${select}, case ${at}`).toBe(expected);
    }
});

it('creating a key aborts the EXEC of only those clients that watched it before the creation', async () => {
  const cluster = await Queues.start('shared');
  const [early, gone, late] = [new RawClient(cluster, 2), new RawClient(cluster, 2), new RawClient(cluster, 2)];
  await early.ask('WATCH k');
  await gone.ask('WATCH k', 'UNWATCH');
  await late.ask('SET k v', 'DEL k', 'WATCH k');
  expect([await exec(late), await exec(early), await exec(gone)]).toEqual([committed, conflict, committed]);
  expect((await early.ask('WATCH k', 'SET k v', 'DEL k', 'MULTI', 'DEL k', 'EXEC')).at(-1)).toBe(conflict);
});

it.each([
  0, 40,
])("EXEC detects a watched key's creation even if its node lags by that write and %i large writes", async (writes) => {
  const cluster = await Queues.start('behind', { snapshotLogBytes: 65_536, requestTimeoutMs: 60_000 });
  const [client, other] = [new RawClient(cluster, 2), new RawClient(cluster, 1)];
  await client.ask('WATCH k');
  cluster.partition(cluster.node(2));
  await other.ask('SET k v', 'DEL k');
  for (let i = 0; i < writes; i++) await other.ask(`SET filler ${'x'.repeat(100_000)}`);
  client.send('MULTI', 'DEL k', 'EXEC');
  await cluster.sleep(100);
  cluster.heal();
  expect((await client.ask()).at(-1)).toBe(conflict);
});

it('without a quorum, EXEC is refused and the transaction is discarded', async () => {
  const cluster = await Queues.start('cut off');
  const client = new RawClient(cluster, 2);
  await client.ask('WATCH k');
  cluster.partition(cluster.node(2));
  expect(await exec(client, 'SET k v')).toMatch(/^-CLUSTERDOWN .*nothing was done/);
  cluster.heal();
  expect(await exec(client)).toBe(committed);
});

it('two clients never take the same item, even if one round reads and deletes it', async () => {
  const cluster = await Queues.start('race');
  let seen = 0;
  for (let step = 0; step < 40; step++) {
    const [client, other] = [new RawClient(cluster, 1 + (step % 3)), new RawClient(cluster, 1 + (step % 2))];
    await client.ask('WATCH k');
    await other.ask('ZADD k 1 item');
    client.send(['EVAL', "return redis.call('zrange', 'k', 0, 0)", '0']);
    await other.ask('MULTI', 'ZREM k item', 'EXEC');
    if ((await client.ask())[0]!.includes('item')) seen++;
    expect(await exec(client, 'ZREM k item'), `step ${step}`).toBe(conflict);
  }
  expect(seen).toBeGreaterThan(10);
});

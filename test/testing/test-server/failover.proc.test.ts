/** A test server of several nodes, whose leader is killed or frozen. */
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { clientOf, redis, started } from './support.js';

const at = (address: string) => ({ url: `redis://${address}` });

it.each(['killLeader', 'freezeLeader'] as const)('%s() loses no write and no advanceTime() offset', async (fail) => {
  const server = await started({ nodes: 3 });
  const db = connect(server.addresses);
  onTestFinished(() => db.close());
  for (let round = 1; round <= 2; round++) {
    await db.set('brief', 'x', { ttlMs: 600_000 });
    await server.advanceTime(300_000);
    const writes = Array.from({ length: 100 }, () => db.increment('n'));
    const failed = await server[fail]();
    await Promise.all(writes);
    await server.advanceTime(300_000);
    const other = server.addresses.find((address) => address !== failed)!;
    const leader = await redis(at(other), 'SENTINEL', 'GET-MASTER-ADDR-BY-NAME', 'mymaster');
    expect(leader.replace('\n', ':')).not.toBe(failed);
    await server.restart();
    for (const address of server.addresses)
      expect(await redis(at(address), 'MGET', 'n', 'brief')).toBe(`${100 * round}`);
  }
});

it("keeps a frozen node's connections open but unresponsive, while other servers keep working", async () => {
  const [server, other] = [await started(), await started()];
  const before = await clientOf(server.address);
  await before.set('a', '1');
  await server.freezeLeader();
  const answers = [before.get('a').then(String), redis(server, 'GET', 'a')];
  for (let i = 0; i < 10; i++) expect(await Promise.race([...answers, redis(other, 'PING')])).toBe('PONG');
  await server.restart();
  expect(await Promise.all(answers)).toEqual(['1', '1']);
});

it('closes the connections of a killed node, and restarts it with its data', async () => {
  const server = await started();
  const client = await clientOf(server.address);
  // More than the log holds, so that the node starts from a snapshot.
  for (let i = 0; i < 100; i++) await client.set(`key:${i}`, 'x'.repeat(100_000));
  expect(await server.killLeader()).toBe(server.address);
  await expect(client.get('a')).rejects.toMatchObject({ name: 'ConnectionLost' });
  await expect(redis(server, 'PING')).rejects.toThrow();
  await server.restart();
  expect(await redis(server, 'DBSIZE')).toBe('100');
});

it('calls fail with an explanation once the majority is lost, and work again after restart()', async () => {
  const server = await started({ nodes: 5 });
  const failed = await Promise.all([server.killLeader(), server.freezeLeader(), server.killLeader()]);
  expect(new Set(failed).size).toBe(3);
  for (const call of [server.reset, server.killLeader, () => server.advanceTime(1)])
    await expect(call()).rejects.toThrow('no leader with 2 of 5 nodes running; call restart() first');
  await server.restart();
  expect(await redis(server, 'INCR', 'n')).toBe('1');
  await server.freezeLeader();
});

/** What calls mean while the leader is away, or the disks stall. */
import { expect, it } from 'vitest';
import { all, get, put, scene } from './scene.js';

it.each([
  ['before there is a leader', 50],
  ['to a leader that has hung', 0],
])('never applies a put that was sent %s, once its client has given up', async (_, waitMs) => {
  const { cluster, client, call, settled } = await scene();
  if (waitMs > 0) cluster.kill(cluster.node(1));
  else cluster.partition(cluster.node(1));
  await cluster.sleep(waitMs);
  const abandoned = client.open('Put', { message() {}, end() {} });
  abandoned.send({ key: 'h/abandoned' });
  const neighbour = client.call('Put', { key: 'h/neighbour' });
  await cluster.sleep(20);
  abandoned.close();
  await settled(neighbour);
  expect((await call('Range', all)).kvs.map(({ key }) => key)).toEqual(['h/neighbour']);
});

it('answers a transaction without a leader only if it has ranges, and all are serializable', async () => {
  const { cluster, call } = await scene();
  await call('Put', { key: 'h/a' });
  cluster.partition(cluster.node(2));
  const stale = get('h/a', { serializable: true });
  const compare = [{ key: 'h/a', result: 1 }];
  expect(await call('Txn', { compare, success: [stale], failure: [stale] })).toMatchObject({ succeeded: true });
  for (const request of [{ compare }, { success: [stale, get('h/a')] }, { success: [stale], failure: [put('h/a')] }])
    await expect(call('Txn', request)).rejects.toThrow('etcdserver: request timed out');
});

it('lets a lease last as long as the reply to a keep-alive says, also after a stall of the disks', async () => {
  const { cluster, client, call, settled } = await scene();
  await call('LeaseGrant', { ID: 1, TTL: 10 });
  await call('Put', { key: 'h/a', lease: 1 });
  const restores = cluster.nodes.map((node) => node.slowDisk(3_500, 3_500));
  const renewal = client.call('LeaseKeepAlive', { ID: 1 });
  await cluster.sleep(100);
  for (const restore of restores) restore();
  const { TTL } = await settled(renewal);
  await cluster.sleep(1_000 * TTL - 500);
  expect([TTL, (await call('Range', all)).count]).toEqual([10, 1]);
});

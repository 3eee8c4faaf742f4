/** The metrics of etcd's port. */
import { expect, it } from 'vitest';
import { exposition } from '../../../../src/node/probes/exposition.js';
import { all, numbered, scene } from './scene.js';

it('counts calls by their status, and each request of a stream as a command', async () => {
  const { cluster, call, watch } = await scene();
  await call('Put', { key: 'h/a' });
  await expect(call('Put', { key: 'h/a', lease: 7 })).rejects.toThrow('lease not found');
  const { stream } = await watch(all, { key: 'h/a' }, { key: 'h/b' });
  stream.close();
  await cluster.sleep(100);
  const metrics = cluster.node(2).running!.metrics();
  expect(metrics.distributed_etcd_handled_total).toEqual({ 'Put,OK': 1, 'Put,NotFound': 1, 'Watch,Canceled': 1 });
  expect(metrics).toMatchObject({
    distributed_commands_total: { 'etcd|put': 2, 'etcd|watch': 3 },
    distributed_etcd_call_seconds: { count: 2 },
  });
  expect(await exposition(metrics)).toContain('\ndistributed_etcd_handled_total{method="Put",code="NotFound"} 1\n');
});

it('counts leases beyond one page, and shows the compacted revision', async () => {
  const { cluster, call, client, settled } = await scene();
  for (let ID = 1; ID <= 10_500; ID += 500)
    await settled(Promise.all(numbered(500).map((_, at) => client.call('LeaseGrant', { ID: ID + at, TTL: 600 }))));
  const { revision } = (await call('LeaseRevoke', { ID: 1 })).header;
  await call('Compact', { revision });
  await cluster.sleep(4_000);
  expect(cluster.node(2).running!.metrics()).toMatchObject({
    distributed_etcd_leases: 10_499,
    distributed_etcd_compacted_revision: revision,
  });
});

it('counts a watcher as lagging while its client does not read', async () => {
  const { cluster, watch, putAll } = await scene();
  const lagging = () => cluster.node(2).running!.metrics().distributed_etcd_lagging_watchers;
  const [slow, fast] = [await watch(all), await watch(all)];
  slow.stream.setPaused(true);
  await putAll(numbered(1_024), 'v'.repeat(4_000));
  await cluster.until(() => fast.events().length === 1_024);
  expect(lagging()).toBe(1);
  slow.stream.setPaused(false);
  await cluster.until(() => slow.events().length === 1_024);
  expect(lagging()).toBe(0);
});

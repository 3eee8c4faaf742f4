/** `npx vitest run test/node/probes/metrics.smoke.test.ts -u` rewrites the table of metrics in the docs. */
import { join } from 'node:path';
import { afterEach, describe, expect, it, vi } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { type Distribution, Histogram } from '../../../src/core/replica/metrics/meters.js';
import { type Metrics, metricTable } from '../../../src/core/replica/metrics/table.js';
import { exposition } from '../../../src/node/probes/exposition.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { read, root } from '../../support/sources.js';

afterEach(() => vi.restoreAllMocks());

async function start(seed: string, options: Partial<NodeOptions> = {}) {
  const cluster = new SimCluster(seed, ['wasm', 'wasm', 'wasm'], options);
  cluster.startAll();
  const leader = await cluster.leader();
  await cluster.sleep(3_000);
  return { cluster, leader, follower: cluster.nodes.find((node) => node !== leader)! };
}

const figure = <T = number>(node: SimNode, name: string): T => node.running!.metrics()[`distributed_${name}`] as T;
/** Without the STATUS with which the simulation finds the leader. */
const counts = (node: SimNode, name: string) =>
  Object.fromEntries(
    Object.entries(figure<Record<string, number>>(node, name)).filter(([of, count]) => count > 0 && of !== 'status'),
  );

/** Sends the commands in one go. */
async function pipeline(
  cluster: SimCluster,
  node: SimNode,
  lines: readonly string[],
  protocol?: 'resp',
): Promise<void> {
  const client = cluster.client(node, protocol);
  for (const line of lines) client.send(line, () => {});
  await cluster.until(() => client.waiting === 0);
}

describe('commands and errors', () => {
  it('are counted once each, even if they wait and are parsed again', async () => {
    const { cluster, follower } = await start('line');
    const lines = ['SET a x', 'KEYS', 'GET a', 'SET b 1', 'INCR a', 'NOPE', 'GET', 'HELP', 'PING', '"', 'COMMIT'];
    await pipeline(cluster, follower, [...lines, 'SESSION', 'SEQ 1 SET c 1']);
    const once = { keys: 1, incr: 1, help: 1, ping: 1, commit: 1, session: 1 };
    expect(counts(follower, 'commands_total')).toEqual({ set: 3, get: 2, invalid: 2, ...once });
    expect(counts(follower, 'errors_total')).toEqual({ syntax: 3, 'not-an-integer': 1, 'no-transaction': 1 });
  });

  it('RESP commands and errors are counted, and no metric label contains client-supplied text', async () => {
    const { cluster, leader } = await start('resp');
    const scripts = ["EVAL return(redis.call('set','k','v')) 0", "EVAL return{err='SECRET'} 0"];
    const lines = ['SET a x', 'INCR a', 'SECRET', 'GET', 'PUBLISH c 1', 'SPUBLISH c 2', 'PUBLISH c 3', 'AUTH secret p'];
    await pipeline(cluster, leader, [...lines, ...scripts], 'resp');
    const once = { set: 1, incr: 1, invalid: 1, get: 1, spublish: 1, auth: 1 };
    expect(counts(leader, 'commands_total')).toEqual({ ...once, publish: 2, eval: 2 });
    expect(counts(leader, 'errors_total')).toEqual({ syntax: 2, 'not-an-integer': 1, denied: 1, other: 1 });
    expect(JSON.stringify(leader.running!.metrics())).not.toMatch(/secret/i);
  });

  it('a write with an unknown outcome is counted as an error', async () => {
    const { cluster, leader } = await start('unknown');
    cluster.partition(leader);
    expect(await cluster.ask(leader, 'SET a 1')).toMatch(/^UNKNOWN /);
    expect(counts(leader, 'errors_total')).toEqual({ 'unknown-outcome': 1 });
  });

  it('latency is recorded per batch, not per command', async () => {
    const { cluster, leader } = await start('batches');
    const add = vi.spyOn(Histogram.prototype, 'add');
    const client = cluster.client(leader);
    client.sendRaw(Buffer.from('SET a 1\n'.repeat(5_000)));
    await cluster.until(() => figure(leader, 'revision') >= 5_000);
    expect(add.mock.calls.length).toBeLessThan(250);
    client.close();
  });
});

describe('the metrics of a cluster', () => {
  it('a slow disk raises the write and commit latency, but not the read latency', async () => {
    const { cluster, leader } = await start('latency');
    const slow = (name: string): number => {
      const { count, buckets } = figure<Distribution>(leader, `${name}_seconds`);
      return count - buckets.find(([seconds]) => seconds === 0.05)![1];
    };
    for (const node of cluster.nodes) node.slowDisk(60, 60);
    for (const line of ['SET a 1', 'SET a 2', 'GET a']) await cluster.ask(leader, line);
    await cluster.sleep(100);
    expect(['commit', 'disk_write', 'read', 'event_loop_delay'].map(slow)).toEqual([2, 2, 0, 0]);
    expect(figure<Distribution>(leader, 'read_seconds').count).toBe(1);
  });

  it('show a member that lags, its snapshot, and a new leader', async () => {
    const { cluster, leader, follower } = await start('lag', { snapshotLogBytes: 4_096, segmentBytes: 4_096 });
    cluster.kill(follower);
    for (let i = 0; i < 20; i++) await cluster.ask(leader, `SET key${i} ${'v'.repeat(1_000)}`);
    await cluster.sleep(3_000);
    expect(counts(leader, 'peer_lag_entries')).toEqual({ [follower.id]: 20 });
    expect(figure<Record<string, number>>(leader, 'peer_up')[follower.id]).toBe(0);
    expect(figure(leader, 'snapshots_taken_total')).toBeGreaterThan(0);
    cluster.restart(follower);
    await cluster.until(() => follower.running !== undefined && figure(follower, 'keys') === 20);
    expect(figure(follower, 'snapshots_installed_total')).toBe(1);
    expect(figure(follower, 'leader_changes_total')).toBe(1);
    cluster.kill(leader);
    await cluster.until(() => ![0, leader.id].includes(figure(follower, 'leader_id')));
    await cluster.sleep(100);
    expect(figure(follower, 'leader_changes_total')).toBe(2);
  });

  it.each(['wasm', 'js'] as const)('METRICS returns all metrics with the %s store', async (store) => {
    const cluster = new SimCluster('command', [store]);
    cluster.startAll();
    await cluster.ask(cluster.node(1), 'SET a 1');
    const metrics = JSON.parse((await cluster.ask(cluster.node(1), 'METRICS'))!) as Metrics;
    expect(metrics).toMatchObject({ distributed_keys: 1, distributed_is_leader: 1, distributed_disk_full: 0 });
    expect(Object.keys(metrics)).toEqual(Object.keys(cluster.node(1).running!.metrics()));
  });
});

it('the Prometheus format includes numbers, labels and histograms', async () => {
  const histogram = new Histogram();
  for (const ms of [1, 2, 60_000]) histogram.add(ms);
  const text = await exposition({
    distributed_term: 3,
    distributed_commands_total: { get: 1, set: 2 },
    distributed_read_seconds: histogram.read(),
  });
  expect(text.split('\n')).toEqual(
    expect.arrayContaining([
      'distributed_term 3',
      '# TYPE distributed_commands_total counter',
      'distributed_commands_total{command="set"} 2',
      'distributed_read_seconds_bucket{le="0.001"} 1',
      'distributed_read_seconds_bucket{le="10"} 2',
      'distributed_read_seconds_bucket{le="+Inf"} 3',
      'distributed_read_seconds_sum 60.003',
      'distributed_read_seconds_count 3',
    ]),
  );
});

it('the docs list every metric', async () => {
  const rows = metricTable.map(
    ({ name, label, type, help }) => `| \`${name}${label ? `{${label}}` : ''}\` | ${type} | ${help} |\n`,
  );
  const marked = /(?<=<!-- metrics -->\n)[\s\S]*(?=<!-- \/metrics -->)/;
  const page = read('docs/operating/monitoring.md').replace(
    marked,
    `| metric | type | meaning |\n|---|---|---|\n${rows.join('')}`,
  );
  await expect(page).toMatchFileSnapshot(join(root, 'docs/operating/monitoring.md'));
});

/** The log feed: from any member, confirmed by a majority, without holding back writes or much of the log. */
import { describe, expect, it, vi } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { readHeader } from '../../../../src/core/log/record.js';
import { type Mark, maxLagRatio, storedLine } from '../../../../src/core/replica/backup/feed.js';
import { readMetrics } from '../../../../src/core/replica/metrics/table.js';
import { applyStaged, stageEntry } from '../../../../src/core/replica/restore/replay.js';
import { JsStore } from '../../../../src/core/store/twin/js-store.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import { SimCluster, type SimNode } from '../../../../src/testing/sim/cluster.js';
import { FeedClient, type FeedClientOptions } from '../../../../tools/sim/feed-client.js';

async function start(seed: string, options: Partial<NodeOptions> = {}): Promise<SimCluster> {
  const cluster = new SimCluster(seed, ['wasm', 'js', 'wasm'], { segmentBytes: 65_536, ...options });
  cluster.startAll();
  await set(cluster, 'begun', '1');
  return cluster;
}

async function set(cluster: SimCluster, key: string, value: string): Promise<void> {
  expect(await cluster.ask(await cluster.leader(), `SET ${key} ${value}`)).toBe('OK');
}

async function open(cluster: SimCluster, node: SimNode, options?: FeedClientOptions): Promise<FeedClient> {
  const client = new FeedClient(cluster, node, options);
  await cluster.until(() => client.isOver || client.marks.length > 0);
  return client;
}

const replicaOf = (node: SimNode) => (node.running as NodeRuntime).node.replica;

describe('the log feed', () => {
  it('can be resumed on any member, and replaying it reproduces the state hash in each progress mark', async () => {
    const cluster = await start('resume');
    const id = (await open(cluster, cluster.node(1))).answer!.cluster!;
    const store = new JsStore({ identity: new Uint8Array(16), starts: 1, nonce: 0, seed: new Uint8Array(16) });
    const onMark = ({ index, stateHash }: Mark, entries: readonly Uint8Array[]): void => {
      for (const bytes of entries) stageEntry(store, { ...readHeader(bytes), bytes });
      applyStaged(store);
      expect(store.stats()).toMatchObject({ applied: index, stateHash });
    };
    for (const node of cluster.nodes) {
      await set(cluster, 'last', `${node.id}`);
      const client = await open(cluster, node, { from: { cluster: id, after: store.applied }, onMark });
      expect(store.read('last', store.logTime)?.value).toBe(`${node.id}`);
      await set(cluster, 'last', 'later');
      await cluster.until(() => client.marks.length === 3);
      expect(store.read('last', store.logTime)?.value).toBe('later');
      client.close();
    }
  });

  it('sends progress marks while the cluster is idle, but not while the node is partitioned', async () => {
    const cluster = await start('cut off', { read: 'stale' });
    const node = await cluster.leader();
    const client = await open(cluster, node);
    await cluster.sleep(5_500);
    expect(client.marks.at(-1)!.dateMs - client.marks[0]!.dateMs).toBeGreaterThan(4_000);
    const cutMs = replicaOf(node).env.clock.wall();
    cluster.partition(node);
    await cluster.until(() => client.isOver);
    expect(client.failure).toBe('it reaches no leader with a majority');
    expect(client.marks.at(-1)!.dateMs).toBeLessThanOrEqual(cutMs);
  });

  it('is refused for a different cluster id, and for a non-admin user', async () => {
    const cluster = await start('refused');
    const node = cluster.node(1);
    const other = await open(cluster, node, { from: { cluster: 'a'.repeat(32), after: 0 } });
    expect(other.answer).toMatchObject({ code: 'other-cluster' });
    const earlier = await open(cluster, node);
    const admin = cluster.client(node, 'resp');
    for (const rules of ['root on >secret ~* &* +@all', 'app on >secret ~* +@all -@admin', 'default off'])
      expect(await admin.ask(`ACL SETUSER ${rules}`)).toMatch(/OK/);
    await cluster.until(() => earlier.isOver);
    expect(earlier.failure).toMatch(/log in first/);
    const as = (user: string) => open(cluster, node, { login: { user, password: 'secret' } });
    expect((await as('app')).answer!.error).toMatch(/may not administer/);
    expect((await as('root')).marks).toHaveLength(1);
  });

  it('a metric reports the time up to which the feed client has archived the log', async () => {
    const cluster = await start('stored');
    const client = await open(cluster, cluster.node(2));
    const archived = () => readMetrics(replicaOf(cluster.node(2))).distributed_archived_timestamp_seconds;
    expect(archived()).toBe(0);
    const { dateMs } = client.marks[0]!;
    client.socket.write(Buffer.from(storedLine(dateMs)));
    await cluster.until(() => archived() !== 0);
    expect(archived()).toBeCloseTo(dateMs / 1_000, -1);
  });
});

describe('a client of the feed that stalls', () => {
  const snapshotLogBytes = 2_000_000;
  const valueBytes = 250_000;

  async function stalledFor(bytes: number) {
    const cluster = new SimCluster(`stall ${bytes}`, ['wasm'], { segmentBytes: 65_536, snapshotLogBytes });
    cluster.startAll();
    const node = await cluster.leader();
    const { log } = replicaOf(node);
    // The log keeps a tail for slow members too, which is longer than all that this writes.
    const compact = vi.spyOn(log, 'compact');
    const client = await open(cluster, node);
    client.socket.pause();
    for (let written = 0; written < bytes; written += valueBytes) await set(cluster, 'key', 'v'.repeat(valueBytes));
    await cluster.sleep(3_000);
    return { droppable: compact.mock.lastCall![0], snapshot: log.snapshot!.index };
  }

  it('the node retains unsent log entries up to a limit, and delays no write', async () => {
    const within = await stalledFor((maxLagRatio - 1) * snapshotLogBytes);
    expect(within.droppable).toBeLessThan(within.snapshot);
    const beyond = await stalledFor((maxLagRatio + 1) * snapshotLogBytes);
    expect(beyond.droppable).toBe(beyond.snapshot);
  });

  it('gets an error once the entries that it needs have been compacted', async () => {
    const cluster = new SimCluster('gone', ['wasm'], { segmentBytes: 65_536, snapshotLogBytes: 65_536 });
    cluster.startAll();
    const node = await cluster.leader();
    const { log } = replicaOf(node);
    const client = await open(cluster, node);
    const { cluster: id, after } = client.answer!;
    client.socket.pause();
    for (let i = 0; log.firstIndex() < after! + 20 && i < 200; i++) await set(cluster, 'key', 'v'.repeat(500_000));
    client.socket.resume();
    await cluster.until(() => client.isOver);
    expect(client.failure).toMatch(/no longer has entry/);
    const late = await open(cluster, node, { from: { cluster: id!, after: after! } });
    expect(late.answer).toMatchObject({ code: 'compacted' });
  });
});

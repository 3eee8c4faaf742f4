/** A node that starts again: beside its previous process, and before a leader has told it what is committed. */
import { describe, expect, it } from 'vitest';
import type { NodeOptions } from '../../../src/core/config/options.js';
import { SimCluster, type SimNode } from '../../../src/testing/sim/cluster.js';
import { alone, aloneOptions } from '../../support/sim-clusters.js';

describe.each(['wasm', 'js'] as const)('a restarted node without a leader (%s)', (store) => {
  /** Writes `a`, kills all nodes, and starts node 1 again. */
  async function restartedAlone(options: Partial<NodeOptions>, hasSnapshot = false): Promise<[SimCluster, SimNode]> {
    const cluster = new SimCluster('restart', [store, store, store], options);
    cluster.startAll();
    const one = cluster.node(1);
    expect(await cluster.ask(one, 'SET a 1')).toBe('OK');
    for (let i = 0; hasSnapshot && i < 10; i++) await cluster.ask(one, `SET filler ${'x'.repeat(2_000)}`);
    await cluster.sleep(3_000);
    for (const node of cluster.nodes) cluster.kill(node);
    cluster.restart(one);
    await cluster.until(() => one.running !== undefined);
    return [cluster, one];
  }

  it('refuses GET STALE until it has loaded data', async () => {
    const [cluster, one] = await restartedAlone({});
    expect(await cluster.ask(one, 'GET a STALE')).toMatch(/^ERR no-leader this node has restarted/);
    cluster.restart(cluster.node(2));
    expect(await cluster.ask(one, 'GET a')).toBe('"1"');
    expect(await cluster.ask(one, 'GET a STALE')).toMatch(/^{"revision":\d+,"value":"1"}$/);
  });

  it('does not serve reads until there is a leader, even with --read stale', async () => {
    const [cluster, one] = await restartedAlone({ read: 'stale' });
    for (const read of ['GET a', 'MGET a', 'EXISTS a', 'COUNT', 'KEYS a', 'TTL a', 'BEGIN'])
      expect(await cluster.ask(one, read), read).toMatch(/^ERR no-leader /);
    cluster.restart(cluster.node(2));
    expect(await cluster.ask(one, 'GET a')).toBe('"1"');
  });

  it("serves stale reads from its snapshot, with the snapshot's revision", async () => {
    const [cluster, one] = await restartedAlone({ read: 'stale', snapshotLogBytes: 4_096 }, true);
    expect(await cluster.ask(one, 'GET a STALE')).toMatch(/^{"revision":[1-9]\d*,"value":"1"}$/);
    expect(await cluster.ask(one, 'GET a')).toBe('"1"');
  });

  it('a brand-new node, unlike a restarted node, serves stale reads of its empty state', async () => {
    const cluster = new SimCluster('new', [store, store, store], { read: 'stale' });
    cluster.start(cluster.node(1));
    expect(await cluster.ask(cluster.node(1), 'GET a STALE')).toBe('{"revision":0,"value":null}');
    expect(await cluster.ask(cluster.node(1), 'GET a')).toBe('(nil)');
  });
});

describe('a node whose port is in use', () => {
  /** Starts a second node beside the one that runs. */
  async function beside(options: Partial<NodeOptions> = {}) {
    const cluster = await alone('reload');
    const one = cluster.node(1);
    const previous = one.running!;
    cluster.start(one, { ...aloneOptions, ...options });
    return { cluster, one, previous };
  }

  it('waits for its previous process to exit, which can take 4.6 s under pm2', async () => {
    const { cluster, one, previous } = await beside();
    await cluster.sleep(4_600);
    expect(one.failure).toBeUndefined();
    void previous.stop();
    await cluster.until(() => one.running !== undefined);
    expect(await cluster.ask(one, 'GET begun')).toBe('"1"');
  });

  it('fails to start if the previous process keeps running', async () => {
    const { cluster, one } = await beside();
    await cluster.until(() => one.failure !== undefined, 7_000);
    expect(one.failure).toContain('port 8080 on node1 is in use by another process');
    expect(await cluster.ask(one, 'GET begun')).toBe('"1"');
  });

  it("fails at once, without creating a data directory, if the port's owner uses a different data directory", async () => {
    const { cluster, one } = await beside({ dataDir: '/other' });
    await cluster.until(() => one.failure !== undefined, 100);
    expect(one.failure).toContain('port 8080 on node1 is in use by another process');
    expect(one.disk.exists('/other')).toBe(false);
  });
});

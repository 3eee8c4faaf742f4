import { describe, expect, it } from 'vitest';
import type { SnapshotInfo } from '../../../../src/core/log/types.js';
import { LogTime } from '../../../../src/core/replica/time/log-time.js';
import type { SimNode } from '../../../../src/testing/sim/cluster.js';
import { agreed, directoryBytes, files, overwrite, started } from '../../../support/snapshots.js';

describe('a single node', () => {
  it.each([
    'wasm',
    'js',
  ] as const)('takes snapshots, and starts from one with the same state (store: %s)', async (kind) => {
    const cluster = await started(`alone ${kind}`, [kind]);
    const [node] = cluster.nodes as [SimNode];
    expect(await cluster.ask(node, 'SET short lived PX 100000000')).toBe('OK');
    // Larger than one slice of the load.
    expect(await cluster.ask(node, `SET long ${'x'.repeat(900_000)}`)).toBe('OK');
    await overwrite(cluster, node, 1_500);
    await cluster.sleep(3_000);
    expect(node.lines.filter((line) => line.includes('took a snapshot')).length).toBeGreaterThan(2);
    expect(files(node, '.snap').length).toBe(1);
    expect(files(node, '.tmp')).toEqual([]);
    const before = await cluster.status(node);
    const ttl = JSON.parse((await cluster.ask(node, 'PTTL short'))!.replace('(integer) ', ''));
    for (const mode of ['kill', 'tear', 'drop'] as const) {
      cluster.crash(node, mode);
      cluster.restart(node);
      await cluster.until(() => node.running !== undefined);
      await cluster.sleep(2_000);
      const after = await cluster.status(node);
      expect(after.stateHash).toBe(before.stateHash);
      expect(after.applied).toBeGreaterThanOrEqual(before.applied);
    }
    expect(await cluster.ask(node, 'GET key5')).toBe(`"${'1485'.padEnd(1_000, '.')}"`);
    const later = JSON.parse((await cluster.ask(node, 'PTTL short'))!.replace('(integer) ', ''));
    expect(later).toBeLessThanOrEqual(ttl);
    expect(later).toBeGreaterThan(ttl - 20_000);
    cluster.assertHealthy();
  });

  it('keeps its directory small under endless overwrites', async () => {
    const cluster = await started('endless', ['wasm']);
    const [node] = cluster.nodes as [SimNode];
    const sizes: number[] = [];
    for (let round = 0; round < 10; round++) {
      await overwrite(cluster, node, 300, round * 300);
      await cluster.sleep(1_500);
      sizes.push(directoryBytes(node));
    }
    // The log up to the next check, its tail, the snapshot, and the spare segment.
    expect(Math.max(...sizes)).toBeLessThan(700_000);
    expect(sizes.at(-1)).toBeLessThan(1.5 * sizes[2]!);
    cluster.assertHealthy();
  });

  it('continues log time from the end of its snapshot when no entry follows', () => {
    let now = 70_000;
    const clock = { monotonic: () => now, wall: () => 0 };
    const snapshot = { logTime: 5_000 } as SnapshotInfo;
    const entries = () => expect.fail('it has none');
    const log = { firstIndex: () => 8, lastIndex: () => 7, term: () => 2, entries, snapshot };
    const time = new LogTime(clock, log, () => 0);
    expect(time.stamp(3).logTime).toBe(5_000);
    now += 25;
    expect(time.stamp(3).logTime).toBe(5_025);
    expect(new LogTime(clock, { ...log, snapshot: undefined }, () => 0).stamp(1).logTime).toBe(0);
  });

  it('retries a snapshot that failed for lack of disk space, and refuses no write meanwhile', async () => {
    const cluster = await started('no room', ['wasm']);
    const [node] = cluster.nodes as [SimNode];
    node.disk.fail('write', 1, 'full', (path) => path.includes('.snap'));
    void overwrite(cluster, node, 200);
    await cluster.until(() => node.lines.some((line) => line.includes('no space for a snapshot')));
    await cluster.sleep(500);
    expect([files(node, '.snap'), files(node, '.tmp')]).toEqual([[], []]);
    await cluster.until(() => files(node, '.snap').length === 1);
    cluster.assertHealthy();
  });

  it('refuses to start, with a one-line reason, if a snapshot does not match its recorded state hash', async () => {
    const cluster = await started('wrong', ['js']);
    const [node] = cluster.nodes as [SimNode];
    await overwrite(cluster, node, 200);
    await cluster.sleep(2_000);
    cluster.kill(node);
    // As if the store had calculated another hash.
    const { JsStore } = await import('../../../../src/core/store/twin/js-store.js');
    const { loadEnd } = JsStore.prototype;
    JsStore.prototype.loadEnd = function (state) {
      return loadEnd.call(this, { ...state, keys: state.keys + 1 });
    };
    try {
      cluster.restart(node);
      await cluster.until(() => node.failure !== undefined);
    } finally {
      JsStore.prototype.loadEnd = loadEnd;
    }
    expect(node.failure).toMatch(
      /the snapshot of entry \d+ does not match its metadata \(keys\), and cannot be loaded\n/,
    );
  });
});

describe('a cluster of three', () => {
  it("compacts each member's log with that member's own snapshots, and agrees on the state", async () => {
    const cluster = await started('three', ['wasm', 'js', 'wasm']);
    await overwrite(cluster, cluster.nodes[1]!, 600);
    await cluster.sleep(3_000);
    for (const node of cluster.nodes) expect(files(node, '.snap').length).toBe(1);
    for (const node of cluster.nodes) {
      cluster.powerOff(node);
    }
    for (const node of cluster.nodes) cluster.restart(node);
    await cluster.until(() => cluster.nodes.every(({ running }) => running !== undefined));
    expect(await cluster.ask(cluster.nodes[2]!, 'SET after all')).toBe('OK');
    await agreed(cluster);
    cluster.assertHealthy();
  });
});

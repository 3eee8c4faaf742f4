/** What a start reads, and what it says while that takes long. */
import { expect, it } from 'vitest';
import { BLOCK_BYTES } from '../../../../src/core/log/snapshots/snapshot-file.js';
import type { NodeRuntime } from '../../../../src/node/server/main.js';
import type { SimNode, StoreKind } from '../../../../src/testing/sim/cluster.js';
import { agreed, directory, files, started, told } from '../../../support/snapshots.js';

const runtimeOf = (node: SimNode) => node.running as NodeRuntime;

/** Node 1 is killed, with a snapshot of ten blocks and the whole log. */
async function killed(stores: readonly StoreKind[]) {
  const cluster = await started('first load', stores, { snapshotLogBytes: 2 ** 26, segmentBytes: 262_144 });
  const node = cluster.node(1);
  for (let i = 0; i < 25; i++) await cluster.ask(node, `SET key${i} ${'v'.repeat(100_000)}`);
  runtimeOf(node).replica.snapshots.take();
  await cluster.until(() => files(node, '.snap').length === 1);
  cluster.kill(node);
  return { cluster, node };
}

it('startup reads each snapshot block once, and rereads no log entry that the snapshot covers', async () => {
  const { cluster, node } = await killed(['wasm']);
  const reads: string[] = [];
  cluster.restart(node);
  const open = node.disk.open.bind(node.disk);
  node.disk.open = (path, options) => {
    const file = open(path, options);
    const readSync: typeof file.readSync = (bytes, at) => {
      reads.push(path);
      return file.readSync(bytes, at);
    };
    return { ...file, readSync };
  };
  await cluster.until(() => node.running !== undefined);
  // Header and trailer take three reads, for the load and for recovery.
  expect(reads.filter((path) => path.endsWith('.snap')).length).toBe(10 + 2 * 3);
  expect(reads.filter((path) => path.endsWith('.seg')).length).toBeLessThan(files(node, '.seg').length + 6);
  expect(told(node, 'loading')).toEqual([]);
});

it.each([
  'wasm',
  'js',
] as const)('discards the partly loaded state when a snapshot turns out to be damaged (%s)', async (store) => {
  const { cluster, node } = await killed([store, 'js', 'js']);
  node.disk.flipBit(`${directory}/${files(node, '.snap')[0]}`, 8 * 7.5 * BLOCK_BYTES);
  cluster.partition(node);
  cluster.restart(node);
  await cluster.until(() => node.running !== undefined);
  expect(told(node, 'nothing is lost').length).toBe(1);
  expect(await cluster.ask(node, 'GET key1 STALE')).toMatch(/^ERR no-leader/);
  expect(runtimeOf(node).store.stats()).toMatchObject({ applied: 0, keys: 0, logicalBytes: 0 });
  cluster.heal();
  await agreed(cluster);
  cluster.assertHealthy();
});

it('logs the progress of a slow snapshot load, and limits the connections that wait for it', async () => {
  const { cluster, node } = await killed(['wasm']);
  const envOf = node.host.env.bind(node.host);
  node.host.env = (disk) => {
    const env = envOf(disk);
    return { ...env, timers: { ...env.timers, defer: (next) => void env.timers.after(1_000, next) } };
  };
  cluster.restart(node);
  await cluster.sleep(100);
  let closed = 0;
  for (let i = 0; i < 130; i++) {
    const socket = cluster.dial(node);
    socket.on({ data() {}, drain() {}, end: () => socket.destroy(), close: () => void closed++ });
  }
  await cluster.sleep(12_000);
  expect(closed).toBe(0);
  cluster.dial(node);
  await cluster.until(() => closed === 3);
  expect(told(node, 'loading')).toEqual(Array(2).fill(expect.stringMatching(/loading the snapshot: \d\d %/)));
});

it('a node that is elected during a long log replay transfers leadership', async () => {
  const { cluster, node } = await killed(['wasm', 'js', 'js']);
  node.disk.unlink(`${directory}/${files(node, '.snap')[0]}`);
  const other = await cluster.leader();
  cluster.restart(node);
  await cluster.until(() => node.running !== undefined);
  runtimeOf(node).replica.applier.apply = () => false;
  await cluster.sleep(2_000);
  runtimeOf(other).replica.consensus.transfer(node.id);
  await cluster.until(() => node.running!.leads);
  await cluster.until(() => !node.running!.leads);
  expect(told(node, 'replaying the log: 0 %').length).toBe(1);
  expect(await cluster.ask(other, 'INCR served')).toBe('(integer) 1');
});

/** Unlike a kill, a power cut also discards the page cache, so it shows whether the nodes really sync. */
import { expect, it, onTestFailed, onTestFinished } from 'vitest';
import { Cluster, until } from '../../support/cluster.js';
import { verifyAll, Writer } from '../../support/durability.js';
import { Gate } from '../../support/roaming-client.js';
import { soak } from '../../support/soak.js';
import { LoopDisk } from './loop-disk.js';
import { createNamespace, requireRoot } from './namespace.js';

const writesPerCut = 5_000;
// Frequent snapshots make recovery depend on their files too.
const args = ['--election', '1500-3000', '--snapshot-log-bytes', '64KiB'];

it('no acknowledged write is lost when all nodes lose power under load', { timeout: soak.timeoutMs }, async () => {
  requireRoot('mount a loop device');
  const namespace = await createNamespace('--mount');
  onTestFinished(namespace.close);
  const cluster = await Cluster.start({ idle: true, within: namespace.within, args });
  onTestFinished(() => cluster.stop());
  onTestFailed(() => console.log(cluster.nodes.map(({ run }) => run?.stderr.slice(-2_000)).join('\n')));
  const disk = new LoopDisk(namespace, cluster.directory);
  const writers = Array.from({ length: 24 }, (_, i) => new Writer(`c${i}`, cluster, cluster.nodes[i % 3]!));
  const total = (outcome: 'acknowledged' | 'unknown') => writers.reduce((sum, writer) => sum + writer[outcome], 0);
  const boot = () => Promise.all(cluster.nodes.map((node) => node.start())).then(() => cluster.leader(120_000));

  async function cutUnderLoad(gate: Gate): Promise<void> {
    const goal = total('acknowledged') + writesPerCut;
    await until('writes are acknowledged', 120_000, () => total('acknowledged') >= goal);
    await disk.cutPower(() => {
      // A write after the restart could hide a lost one.
      gate.stop();
      return Promise.all(cluster.nodes.map((node) => node.kill()));
    });
    await boot();
  }

  await boot();
  for (let cut = 0; cut < soak.rounds; cut++) {
    const gate = new Gate();
    onTestFinished(() => gate.stop());
    await Promise.all([cutUnderLoad(gate), ...writers.map((writer) => gate.loop(() => writer.step()))]);
    await verifyAll(cluster, writers);
  }
  console.log(`${soak.rounds} power cuts: ${total('acknowledged')} writes acknowledged, ${total('unknown')} unknown`);
  expect(total('unknown'), 'writes in flight during the cuts').toBeGreaterThan(0);
});

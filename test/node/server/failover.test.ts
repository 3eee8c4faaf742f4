/** How soon the nodes serve writes after a change of leader, in simulated time, with the default options. */
import { expect, it } from 'vitest';
import type { SimCluster, SimNode } from '../../../src/testing/sim/cluster.js';
import { Load, three } from '../../support/sim-clusters.js';

const seeds = Array.from({ length: 8 }, (_, i) => i);

const faults: readonly (readonly [string, number, (cluster: SimCluster, leader: SimNode) => unknown])[] = [
  ['is killed', 2_000, (cluster, leader) => cluster.kill(leader)],
  ['is frozen', 2_000, (_, leader) => leader.host.pause()],
  ['is cut off', 2_000, (cluster, leader) => cluster.partition(leader)],
  // Less than the shortest election timeout: the leader hands over.
  ['is stopped', 300, (_, leader) => leader.running!.stop()],
];

it.each(faults)('when the leader %s, writes on the other nodes succeed within %i ms', async (name, limitMs, fault) => {
  for (const seed of seeds) {
    const cluster = await three(`failover ${name} ${seed}`);
    await cluster.sleep(1_000 + seed * 13);
    const leader = await cluster.leader();
    const others = [1, 2, 3].filter((id) => id !== leader.id);
    const load = new Load(cluster, others);
    await cluster.sleep(50);
    void fault(cluster, leader);
    await cluster.sleep(400);
    await load.stop();
    expect(load.failed, `seed ${seed}`).toBe(0);
    expect(load.longestMs, `seed ${seed}`).toBeLessThan(limitMs);
    await load.check(others);
  }
});

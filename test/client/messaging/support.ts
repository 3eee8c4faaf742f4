import type { Db } from '../../../src/client/client.js';
import type { SimCluster } from '../../../src/sim/sim.js';
import { inCluster, type Tapped, tapped } from '../coordination/support.js';

export const onOneNode = (test: (client: Tapped, cluster: SimCluster) => Promise<void>) =>
  inCluster((cluster) => test(tapped(cluster), cluster), { nodes: 1 });

/** Runs a command with one more argument, of 9 MB, which no reply can carry. */
export const addOversized = (db: Db, ...args: readonly string[]) =>
  db.command('EVAL', "ARGV[#ARGV + 1] = string.rep('x', 9e6) return redis.call(unpack(ARGV))", 0, ...args);

/** Resolves when the client's next command of this name has arrived, and before that has committed. */
export async function untilArrived(cluster: SimCluster, { packets }: Tapped, command: string) {
  for (const node of cluster.nodes) node.slowDisk(50, 50);
  for (const from = packets.length; !packets.slice(from).join('').includes(command); ) await cluster.sleep(1);
  await cluster.sleep(20);
}

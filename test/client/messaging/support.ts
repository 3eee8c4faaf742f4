import type { ConsumeOptions, Db, Delivery } from '../../../src/client/client.js';
import type { SimCluster } from '../../../src/testing/sim/sim.js';
import { inCluster, type Tapped, tapped } from '../coordination/support.js';
import { together } from '../transactions/support.js';

export const onOneNode = (test: (client: Tapped, cluster: SimCluster) => Promise<void>) =>
  inCluster((cluster) => test(tapped(cluster), cluster), { nodes: 1 });

/** These use the stream `s` and its group `g`. */
export const add = (db: Db, count: number, pad = '') => together(count, (n) => db.xadd('s', { n: `${n}`, pad }));
export const ack = (db: Db, { id }: { id: string }) => db.xack('s', 'g', [id]);
export const pendingCount = async (db: Db) => (await db.command<[number]>('XPENDING', 's', 'g'))[0];

/** Runs loops. `runs` has the number of each entry that they were given. */
export function runLoops(
  db: Db,
  loops: number,
  options: Partial<ConsumeOptions>,
  handle: (entry: Delivery<string>) => unknown,
) {
  const runs: number[] = [];
  const loop = async () => {
    for await (const entry of db.consume('s', { group: 'g', ...options })) {
      runs.push(Number(entry.fields.n));
      await handle(entry);
    }
  };
  return { runs, ended: together(loops, () => loop().catch(({ code }) => code)) };
}

export async function asUser(cluster: SimCluster, db: Db, rules: string): Promise<Tapped> {
  await db.command('ACL', 'SETUSER', 'app', 'on', '>an example password', '~*', '+@all', ...rules.split(' '));
  return tapped(cluster, { user: 'app', password: 'an example password' });
}

/** Runs a command with one more argument, of 9 MB, which no reply can carry. */
export const addOversized = (db: Db, ...args: readonly string[]) =>
  db.command('EVAL', "ARGV[#ARGV + 1] = string.rep('x', 9e6) return redis.call(unpack(ARGV))", 0, ...args);

/** Resolves when the client's next command of this name has arrived, and before that has committed. */
export async function untilArrived(cluster: SimCluster, { packets }: Tapped, command: string) {
  for (const node of cluster.nodes) node.slowDisk(50, 50);
  for (const from = packets.length; !packets.slice(from).join('').includes(command); ) await cluster.sleep(1);
  await cluster.sleep(20);
}

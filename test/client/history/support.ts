import type { Db, DbOptions } from '../../../src/client/db/db.js';
import type { SimCluster, SimulateOptions } from '../../../src/testing/sim/sim.js';
import { inCluster, tapped } from '../coordination/support.js';

/** Runs a program against a simulated cluster that keeps the history of `p/`. */
export const withHistory = (program: (db: Db, cluster: SimCluster) => Promise<void>, options?: SimulateOptions) =>
  inCluster(
    async (cluster) => {
      const db = cluster.db();
      await db.history.add('p/');
      await program(db, cluster);
    },
    { nodes: 1, ...options },
  );

/** Sends commands as the CLI and the web page do. */
export function readerOf(cluster: SimCluster, options?: DbOptions) {
  const { engine } = tapped(cluster, options);
  return { read: engine.read.bind(engine), send: engine.write.bind(engine) };
}

export async function all<T>(iterable: AsyncIterable<T>): Promise<T[]> {
  const items: T[] = [];
  for await (const item of iterable) items.push(item);
  return items;
}

/** Sets keys in one change, and resolves with its revision. */
export async function write(db: Db, values: Readonly<Record<string, string>>): Promise<number> {
  const atomic = db.atomic();
  for (const [key, value] of Object.entries(values)) atomic.set(key, value);
  const result = await atomic.commit();
  if (!result.ok) throw new Error('a write without checks has failed');
  return result.revision;
}

/** More keys than fit in two pages, in byte order. */
export const manyKeys = Array.from({ length: 2_100 }, (_, n) => `p/${String(n).padStart(4, '0')}`);
export const manyOf = (value: string) => Object.fromEntries(manyKeys.map((key) => [key, value]));

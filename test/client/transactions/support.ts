import { onTestFinished, vi } from 'vitest';
import type { Db, DistributedError } from '../../../src/client/client.js';
import { type SimCluster, type SimDbOptions, type SimulateOptions, simulate } from '../../../src/testing/sim/sim.js';

/** Runs a test with a client of a simulated cluster, by default of one node, that has all its commands. */
export async function withCluster(
  test: (db: Db, cluster: SimCluster) => Promise<void>,
  options: SimulateOptions = {},
  dbOptions: SimDbOptions = {},
): Promise<void> {
  await simulate({ nodes: 1, ...options }, async (cluster) => {
    const db = cluster.db({ nodes: [await cluster.leader()], ...dbOptions });
    await db.hset('ready', { a: '1' }, { timeoutMs: 30_000 });
    await test(db, cluster);
    await db.close();
  });
}

/** Starts `count` calls together. */
export const together = <R>(count: number, work: (at: number) => Promise<R>): Promise<R[]> =>
  Promise.all(Array.from({ length: count }, (_, at) => work(at)));

export const rejectionOf = (call: Promise<unknown>): Promise<DistributedError> =>
  call.then(
    () => Promise.reject(new Error('the call has succeeded')),
    (error) => error,
  );

/** Collects the warnings of the running test instead of printing them. */
export function collectWarnings(): string[] {
  const warnings: string[] = [];
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation((text) => void warnings.push(String(text)));
  onTestFinished(() => spy.mockRestore());
  return warnings;
}

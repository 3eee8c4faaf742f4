/** A simulated cluster with clients of Redis' protocol and of etcd's API, in which tests declare further histories. */
import { expect } from 'vitest';
import type { NodeOptions } from '../../../../src/core/config/options.js';
import { MIB } from '../../../../src/shared/base/sizes.js';
import { scene } from '../../../node/etcd/server/scene.js';
import type { Command } from '../../../node/server/clients/raw-client.js';
import { change } from '../../../support/sim-clusters.js';

export const day = 86_400_000;
export const done = { done: true };
export const times = <T>(count: number, make: (n: number) => T): T[] =>
  Array.from({ length: count }, (_, n) => make(n));

/** Writes the thousand keys from the number `at` on. */
export const setAll = (prefix: string, at: number): Command => [
  'MSET',
  ...times(1_000, (n) => [prefix + (at + n), 'v']).flat(),
];

/** `declaration` is that of `h/`. */
export async function historyScene(declaration = {}, memoryLimitBytes = 16 * MIB, options: Partial<NodeOptions> = {}) {
  const base = await scene(declaration, { memoryLimitBytes, ...options });
  const { cluster } = base;
  const history = (prefix: string, fields: object) =>
    change(cluster, { request: 'history', ...(prefix && { prefix: btoa(prefix) }), ...fields });
  const losses = async (): Promise<Record<string, number>> =>
    JSON.parse((await cluster.ask(await cluster.leader(), 'METRICS'))!).distributed_history_losses_total;
  return { ...base, history, losses };
}

/** A window of all keys, and `h/` kept for 90 days. */
export async function both(memoryLimitBytes?: number, options?: Partial<NodeOptions>) {
  const base = await historyScene({ keepMs: 90 * day }, memoryLimitBytes, options);
  expect(await base.history('', { action: 'add' })).toEqual(done);
  return base;
}

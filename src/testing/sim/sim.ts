/**
 * A simulated cluster, for tests: `import { simulate } from 'distributed/sim'`.
 *
 * ## Concept
 *
 * `simulate` runs a program against a whole cluster in one process. The nodes run the same code as in production, but
 * with simulated clocks, a simulated network and simulated disks. Simulated time costs nothing: an hour of waiting is
 * over at once. A program waits with `sleep`. It decides what goes wrong, and when: machines can lose power, processes
 * can die or pause, links can break, and disks can become full or fail.
 *
 *     await simulate({ seed: 7 }, async (cluster) => {
 *       const client = cluster.client(cluster.node(1));
 *       await client.ask('SET a 1');
 *       cluster.powerOff(cluster.node(2));
 *       await cluster.sleep(1_000);
 *       ...
 *     });
 *
 * ## Invariants
 *
 * - The seed determines everything: the same seed and the same program give the same run, event for event, on any
 *   machine. `traceHash` in the result is a hash of all events, so two runs with the same seed return the same hash.
 * - The simulation never waits for real time. The program must await only what comes from the simulated world (`ask`,
 *   `sleep`, `until`, `leader`). After each event, the code behind all promises that it settled runs before the next
 *   event.
 *
 * ## Caveats
 *
 * - The real clock and `Math.random` do not depend on the seed. Use `cluster.now` and `cluster.random` instead.
 * - While a program awaits real input or output, simulated time passes.
 *
 * ## Parts
 *
 * world.ts has the events, hosts and clocks; network.ts and socket.ts the network; env/sim-disk.ts the disks;
 * cluster.ts the nodes; client.ts the clients. The simulation that tests the product itself
 * (`npm run sim`) and its checkers are in tools/sim/.
 */
/// <reference types="node" preserve="true" />

import { defaultNodeOptions, type NodeOptions } from '../../core/config/options.js';
import { packageFile } from '../../shared/env/package-files.js';
import { SimCluster, type StoreKind } from './cluster.js';

export type { CrashMode, SimDisk } from '../../shared/env/sim-disk.js';
export { SimClient } from './client.js';
export { SimCluster, type SimDbOptions, SimNode, type StoreKind } from './cluster.js';
export { type Conditions, calm, type SimNetwork } from './network.js';
export { SeededRandom } from './random.js';
export type { SimHost, World } from './world.js';

export interface SimulateOptions {
  /** Determines the whole run. Default: 1. */
  readonly seed?: number | string;
  /** The number of members. Default: 3. */
  readonly nodes?: number;
  /** Default: `wasm`, as in production. The store in TypeScript (`js`) starts faster, but has fewer commands. */
  readonly store?: StoreKind;
  /** Options of all nodes that differ from the defaults. */
  readonly options?: Partial<NodeOptions>;
  /** The longest simulated time that the program may take. Default: one hour. */
  readonly limitMs?: number;
  /** Gets each line that a node logs. */
  readonly log?: (timeMs: number, node: number, level: string, text: string) => void;
}

export interface Simulated {
  readonly simulatedMs: number;
  /** A hash of all events of the run. */
  readonly traceHash: string;
}

/**
 * Starts a cluster and runs `program` against it. Rejects with the error that the program throws, if the program takes
 * longer than `limitMs`, or if a node has failed at the end (see `SimNode.failure`).
 */
export async function simulate(
  options: SimulateOptions,
  program: (cluster: SimCluster) => Promise<void>,
): Promise<Simulated> {
  const { seed = 1, nodes = 3, store = defaultNodeOptions.store, limitMs = 3_600_000, log } = options;
  // Fail early if the .wasm is missing, as in a bundle. Otherwise the program would see only broken connections.
  if (store === 'wasm') packageFile('build/release.wasm');
  const stores = Array.from({ length: nodes }, () => store);
  const cluster = new SimCluster(seed, stores, { segmentBytes: 65_536, ...options.options });
  if (log) cluster.onLine = (node, level, text) => log(cluster.now, node.id, level, text);
  cluster.startAll();
  let outcome: { readonly error?: unknown } | undefined;
  const endedInTime = cluster.world.play(() => outcome !== undefined, limitMs);
  program(cluster).then(
    () => {
      outcome = {};
    },
    (error) => {
      outcome = { error };
    },
  );
  if (!(await endedInTime))
    throw new Error(`seed ${seed}: the program had not ended after ${limitMs} simulated milliseconds`);
  if (outcome && 'error' in outcome) throw outcome.error;
  cluster.assertHealthy();
  return { simulatedMs: cluster.now, traceHash: cluster.world.traceHash };
}

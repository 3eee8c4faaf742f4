/**
 * Warms up a node after it is ready.
 *
 * ## Concept
 *
 * A SET makes thousands of calls in some 600 functions, which V8 optimizes only after thousands of requests. A quiet
 * service would wait hours for that. So the node *rehearses*: it sends common requests (rehearsal.ts) through a scratch
 * cluster on its own thread (scratch-cluster.ts), which runs the same functions. Meanwhile V8 is *eager*: it optimizes
 * after an eighth of the usual work.
 *
 * Compiling takes all cores, and would delay real requests several times over, also on other nodes of the machine. So
 * what the node does depends on the cluster's traffic (traffic.ts):
 *
 *     none      it rehearses, and V8 is eager
 *     sparse    it waits, and V8 works as usual
 *     heavy     it waits, and V8 is eager, because the clients run the rehearsal themselves
 *
 * ## Invariants
 *
 * - The warm-up changes only speed. If it fails or takes too long, it ends, and the node goes on.
 * - It only reads the real node, and nothing outside this directory depends on it.
 *
 * ## Caveats
 *
 * - A branch that was never rehearsed makes V8 discard its function's code. Check a new hot path with `--trace-deopt`.
 * - Only Node.js 20 has the flag for the interrupt budget. Later versions have Maglev, which optimizes sooner anyway.
 */
import { setImmediate as nextIteration, setTimeout as sleep } from 'node:timers/promises';
import { setFlagsFromString } from 'node:v8';
import type { NodeOptions } from '../../core/config/options.js';
import { MIB } from '../../shared/base/sizes.js';
import { connectionLimit, hasAddressLimit } from '../../shared/env/descriptors.js';
import type { NodeRuntime } from '../server/main.js';
import { rehearse } from './rehearsal.js';
import { type Pause, ScratchCluster } from './scratch-cluster.js';
import { Traffic } from './traffic.js';

const passes = 150;
/**
 * A first cluster runs this many passes, and stops, before V8 optimizes anything. Otherwise V8 would assume one kernel
 * instance, and that fields such as `#stopped` never change, and discard the hottest code when the warm-up ends.
 */
const firstPasses = 4;
const maxMs = 60_000;
/** Heavy traffic must be noticed within its first requests, because a function keeps the budget of its first calls. */
const pollMs = 20;
const minMemoryBytes = 1_024 * MIB;
/** Both ends of the scratch cluster's connections, its listeners and its logs. */
const ownDescriptors = 64;

const compilerFlags = [
  { eager: '--no-lazy-feedback-allocation', usual: '--lazy-feedback-allocation' },
  ...(process.versions.node.startsWith('20.')
    ? [{ eager: '--interrupt-budget=8000', usual: '--interrupt-budget=67584' }]
    : []),
];
let isEager = false;

function setEager(on: boolean): void {
  if (on !== isEager) for (const { eager, usual } of compilerFlags) setFlagsFromString(on ? eager : usual);
  isEager = on;
}

/** V8 discards compiled code when it frees the last object of a class that the code uses. */
const stoppedClusters: ScratchCluster[] = [];

/** Whether the process has the memory, address space and descriptors to spare, and the runtime that is being tuned. */
function canWarmUp({ store, memoryBytes = 0, maxConnections }: NodeOptions): boolean {
  const hasDescriptors = connectionLimit(maxConnections + ownDescriptors).maxFiles === undefined;
  const hasMemory = memoryBytes >= minMemoryBytes && !hasAddressLimit();
  return store === 'wasm' && hasDescriptors && hasMemory && !process.versions.bun;
}

async function run(node: NodeRuntime): Promise<void> {
  const signal = AbortSignal.timeout(maxMs);
  const traffic = new Traffic(node);
  const pause: Pause = async () => {
    for (await nextIteration(); ; await sleep(pollMs)) {
      if (signal.aborted || node.stopping) throw new Error(node.stopping ? 'the node stops' : 'its time is up');
      const level = traffic.measure();
      if (level !== 'pending') setEager(level !== 'sparse');
      if (level === 'none') return;
    }
  };
  for (const count of [firstPasses, passes]) {
    const cluster = new ScratchCluster(pause, signal);
    try {
      await cluster.start(node.options);
      if (count === firstPasses) await cluster.passCheckpoint();
      await rehearse(cluster, count, pause);
      if (node.options.etcdPort !== undefined)
        await (await import('./etcd-rehearsal.js')).rehearseEtcd(cluster, count, pause);
      if (count === passes) stoppedClusters.push(cluster);
    } finally {
      cluster.stop();
    }
  }
}

/** Never rejects. */
export async function warmUp(node: NodeRuntime): Promise<void> {
  if (!canWarmUp(node.options)) return;
  const text = await run(node).then(
    () => 'warmed up',
    (error: Error) => `the warm-up has ended early: ${error.message}`,
  );
  setEager(false);
  node.options.log('debug', text, { event: 'node.warmed-up' });
}

/**
 * Makes a run begin as a cluster that is months old: its counters and clocks start just below 2^31 or 2^32, and cross
 * that limit under faults. A 32-bit variable in the wrong place then breaks a promise that the checkers watch.
 *
 * Node 1 gets a data directory with the aged replicated state, and the others join it. The counters of a process are
 * aged again at each of its starts.
 */

import type { NodeOptions } from '../../src/core/config/options.js';
import type { Ready } from '../../src/core/raft/types.js';
import { emptyStore, makeSuccessor } from '../../src/core/replica/restore/successor.js';
import { Kind, trashEndKey, trashStartKey } from '../../src/core/store/collections.js';
import { VERSION_KEY } from '../../src/core/store/config.js';
import type { Store, StoreOptions } from '../../src/core/store/store.js';
import { JsStore } from '../../src/core/store/twin/js-store.js';
import { type KernelCounter, WasmStore } from '../../src/core/store/wasm-store.js';
import type { NodeRuntime } from '../../src/node/server/main.js';
import type { SimCluster, SimNode } from '../../src/testing/sim/cluster.js';
import { SeededRandom } from '../../src/testing/sim/random.js';
import { type Age, ages, type Plan } from './plan.js';

/** For each counter: the largest distance from its start to the limit. Most runs advance it further. */
const distances = {
  index: 400,
  term: 4,
  revision: 600,
  'log time': 15_000,
  'monotonic clock': 15_000,
  'origin sequence': 60,
  'trash number': 3,
  'read round': 40,
  'read id': 40,
  'client id': 40,
  'answered requests': 8,
  'ring segment': 4,
  'reader epoch': 2,
  'publish lock': 200,
} as const;
type Counter = keyof typeof distances;
const counters = Object.keys(distances) as Counter[];

const crossingOf = (counter: Counter, age: Age): string => `${counter} crossed 2^${age}`;
/** The counts of a report that every campaign must have. */
export const crossings = ages.flatMap((age) => counters.map((counter) => crossingOf(counter, age)));

const kernelCounters = [
  ['ring segment', 'ring'],
  ['reader epoch', 'epoch'],
  ['publish lock', 'publishLock'],
] as const satisfies readonly (readonly [Counter, KernelCounter])[];

interface AgedKernel {
  /** The counters that were aged. */
  readonly counters: (readonly [Counter, KernelCounter])[];
  /** The kernel slot of the most recently opened connection. */
  slot?: number;
}

export class Aging {
  /** 1 for each counter that has crossed its limit. */
  readonly counts: Record<string, number> = {};
  readonly start: Readonly<Record<Counter, number>>;
  readonly #plan: Plan;
  readonly #age: Age;
  readonly #cluster: SimCluster;
  readonly #kernels = new WeakMap<Store, AgedKernel>();
  readonly #runtimes = new WeakSet<NodeRuntime>();
  #isFirstStart = true;

  constructor(plan: Plan, age: Age, cluster: SimCluster) {
    this.#plan = plan;
    this.#age = age;
    this.#cluster = cluster;
    const random = new SeededRandom(`${plan.seed}/counters`);
    const below = (counter: Counter) => 2 ** age - random.integer(1, distances[counter]);
    const start = Object.fromEntries(counters.map((counter) => [counter, below(counter)])) as Record<Counter, number>;
    // The lock is even while it is free, and the epoch is odd until the first publication.
    start['publish lock'] -= start['publish lock'] % 2;
    start['reader epoch'] -= 1 - (start['reader epoch'] % 2);
    this.start = start;
    for (const host of [cluster.clients, ...cluster.nodes.map((node) => node.host)])
      host.uptimeMs = start['monotonic clock'];
  }

  get options(): Partial<NodeOptions> {
    return { firstRead: Math.min(this.start['read round'], this.start['read id']) };
  }

  /** Writes the data directory of node 1. The world must run meanwhile. */
  async seed(): Promise<void> {
    const { host, disk } = this.#cluster.node(1);
    const env = host.env(disk);
    const { index, term, revision } = this.start;
    const trash = new Uint8Array(Uint32Array.of(this.start['trash number']).buffer);
    const store = emptyStore(env, { makeStore: (settings) => new JsStore(settings) });
    const version = this.#plan.upgrade?.from ?? store.versions.newest;
    const records = [
      [VERSION_KEY, new Uint8Array(BigUint64Array.of(BigInt(version)).buffer)],
      [trashStartKey, trash, Kind.page],
      [trashEndKey, trash, Kind.page],
    ] as const;
    const options = { dataDir: '/data', segmentBytes: this.#plan.options.segmentBytes };
    disk.mkdir(options.dataDir);
    await makeSuccessor(env, options, {
      kind: 'folder',
      id: 1,
      cluster: '0'.repeat(32),
      store,
      dateMs: env.clock.wall() - this.start['log time'],
      start: { index, term, revision, sequence: this.start['origin sequence'], records, version },
    });
    // Without the `restored` marker, the node starts like any other single-node cluster.
    disk.unlink(`${options.dataDir}/restored`);
    disk.syncDir(options.dataDir);
  }

  /** Makes the store of a node that starts, and ages its kernel. */
  makeStore(node: SimNode, options: StoreOptions, make: (options: StoreOptions) => Store): Store {
    // Each start has a new origin, whose sequence begins at 1. So the first store of node 1 takes the seeded origin.
    const continuesOrigin = this.#isFirstStart && node.store === 'wasm';
    this.#isFirstStart = false;
    const store = make(continuesOrigin ? { ...options, starts: 0, nonce: 0 } : options);
    if (!(store instanceof WasmStore)) return store;
    const aged: AgedKernel = { counters: [] };
    this.#kernels.set(store, aged);
    // Readers delay the freeing of memory, which these runs have none to spare for.
    aged.counters.push(...kernelCounters.filter(([, name]) => name !== 'epoch' || !this.#plan.isNearlyFull));
    if (!this.#plan.isNearlyFull) store.allowReaders();
    if (continuesOrigin) aged.counters.push(['origin sequence', 'sequence'], ['origin sequence', 'decided']);
    for (const [counter, name] of aged.counters) store.setCounter(name, this.start[counter]);
    const open = store.open.bind(store);
    store.open = (protocol) => {
      const slot = open(protocol);
      if (slot < 0) return slot;
      store.setCounter('answered', this.start['answered requests'], slot);
      aged.slot = slot;
      return slot;
    };
    return store;
  }

  /** Records the read ids and rounds in a Raft step. */
  ready({ reads, messages }: Ready): void {
    for (const { id } of reads) this.#recordValue('read id', id);
    for (const message of messages) if (message.type === 'heartbeat') this.#recordValue('read round', message.round);
  }

  /** Looks at the counters of the running nodes, and ages the client ids of those that have just started. */
  tick(): void {
    for (const node of this.#cluster.nodes) {
      const runtime = node.running as NodeRuntime | undefined;
      if (!runtime) continue;
      const { totals } = runtime.node.connections;
      if (!this.#runtimes.has(runtime)) totals.clients += this.start['client id'];
      this.#runtimes.add(runtime);
      this.#recordValue('client id', totals.clients);
      this.#recordValue('monotonic clock', node.host.clock.monotonic());
      this.#recordValue('term', runtime.replica.raft?.term ?? 0);
    }
  }

  /** Records a store's counters after it has applied an entry. */
  applied(store: Store): void {
    const { applied, revision } = store.stats();
    this.#recordValue('index', applied);
    this.#recordValue('revision', revision);
    this.#recordValue('log time', store.logTime);
    const trashEnd = store.page(trashEndKey);
    if (trashEnd) this.#recordWrappingValue('trash number', Buffer.from(trashEnd, 'latin1').readUInt32LE());
    const aged = this.#kernels.get(store);
    if (!aged || !(store instanceof WasmStore)) return;
    for (const [counter, name] of aged.counters) this.#recordWrappingValue(counter, store.counter(name));
    if (aged.slot !== undefined) this.#recordWrappingValue('answered requests', store.counter('answered', aged.slot));
  }

  #recordValue(counter: Counter, value: number): void {
    if (value >= 2 ** this.#age) this.counts[crossingOf(counter, this.#age)] = 1;
  }

  /** Records a counter of which only the low 32 bits are known. */
  #recordWrappingValue(counter: Counter, value: number): void {
    this.#recordValue(counter, this.start[counter] + ((value - this.start[counter]) | 0));
  }
}

/** What operators see of this port: its calls, leases and watchers, and each connection as a client of the node. */
import type { EtcdFigures } from '../../core/replica/application.js';
import { Histogram } from '../../core/replica/metrics/meters.js';
import { allLeases } from '../../execution/commands/etcd/leases.js';
import { Code } from '../../execution/commands/etcd/requests.js';
import { forgetCost } from '../../execution/lua/deferred-cost.js';
import type { Call, Peer } from './call.js';
import { allKeys, type Cluster } from './cluster.js';
import type { Watches } from './watch/watches.js';

/** gRPC's names, which etcd's metrics use too. */
const codeNames = new Map(
  Object.entries({ OK: 0, canceled: 1, ...Code }).map(([name, code]) => [code, name[0]!.toUpperCase() + name.slice(1)]),
);
/** The store cannot count a range, so leases are listed, at most this many a second. */
const leasesPerTick = 10_000;

function increment(counts: Record<string, number>, name: string): void {
  counts[name] = (counts[name] ?? 0) + 1;
}

export class Figures implements EtcdFigures {
  readonly calls: Record<string, number> = {};
  readonly handled: Record<string, number> = {};
  readonly commands: Record<string, number> = {};
  readonly durations = new Histogram();
  leases = 0;
  readonly #cluster: Cluster;
  readonly #watches: Watches;
  #listing = { from: allLeases[0], count: 0 };

  constructor(cluster: Cluster, watches: Watches) {
    this.#cluster = cluster;
    this.#watches = watches;
  }

  get watchers(): number {
    return this.#watches.count;
  }

  get laggingWatchers(): number {
    return this.#watches.laggingCount;
  }

  get compactedRevision(): number | undefined {
    const view = this.#cluster.node.replica.store.loading ? undefined : this.#cluster.view();
    const revision = view?.hasHistory ? Math.max(view.compaction, view.floorOf(allKeys)) : undefined;
    forgetCost();
    return revision;
  }

  /** To be called every second. */
  tick(): void {
    const { store } = this.#cluster.node.replica;
    if (store.loading) return;
    const page = this.#cluster.view().hasHistory ? store.keys(this.#listing.from, allLeases[1], leasesPerTick, 0) : [];
    const count = this.#listing.count + page.length;
    const isDone = page.length < leasesPerTick;
    if (isDone) this.leases = count;
    this.#listing = isDone ? { from: allLeases[0], count: 0 } : { from: `${page.at(-1)}\0`, count };
  }

  /** `isTimed` is false for a call that lasts as long as its client likes. */
  countCall(name: string, call: Call, isTimed: boolean): void {
    const { replica } = this.#cluster.node;
    const startMs = replica.now();
    increment(this.calls, name);
    call.closers.add(() => {
      increment(this.handled, `${name},${codeNames.get(call.code)}`);
      if (isTimed) this.durations.add(replica.now() - startMs);
    });
  }

  /** Counts a call, or a further request of a stream, as a command. */
  countRequest(name: string, { listed }: Peer): void {
    const command = `etcd|${name.toLowerCase()}`;
    increment(this.commands, command);
    if (!listed) return;
    listed.command = command;
    listed.lastInputAt = this.#cluster.node.connections.seconds;
  }
}

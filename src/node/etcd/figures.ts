/** What operators see of this port: its calls, leases and watchers, and each connection as a client of the node. */
import type { EtcdFigures } from '../../core/replica/application.js';
import { Histogram } from '../../core/replica/metrics/meters.js';
import { forgetCost } from '../../execution/budget/deferred-cost.js';
import { Code } from '../../execution/commands/etcd/errors.js';
import { allLeases } from '../../execution/commands/etcd/leases.js';
import { allKeys, type Backend } from './backend.js';
import type { Call, Peer } from './call.js';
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
  readonly #backend: Backend;
  readonly #watches: Watches;
  #listing = { from: allLeases[0], count: 0 };

  constructor(backend: Backend, watches: Watches) {
    this.#backend = backend;
    this.#watches = watches;
  }

  get watchers(): number {
    return this.#watches.count;
  }

  get laggingWatchers(): number {
    return this.#watches.laggingCount;
  }

  get compactedRevision(): number | undefined {
    const view = this.#backend.node.replica.store.loading ? undefined : this.#backend.view();
    const revision = view?.hasHistory ? Math.max(view.compaction, view.floorOf(allKeys)) : undefined;
    forgetCost();
    return revision;
  }

  /** To be called every second. */
  tick(): void {
    const { store } = this.#backend.node.replica;
    if (store.loading) return;
    const page = this.#backend.view().hasHistory ? store.keys(this.#listing.from, allLeases[1], leasesPerTick, 0) : [];
    const count = this.#listing.count + page.length;
    const isDone = page.length < leasesPerTick;
    if (isDone) this.leases = count;
    this.#listing = isDone ? { from: allLeases[0], count: 0 } : { from: `${page.at(-1)}\0`, count };
  }

  /** `isTimed` is false for a call that lasts as long as its client likes. */
  countCall(name: string, call: Call, isTimed: boolean): void {
    const { replica } = this.#backend.node;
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
    listed.lastInputAt = this.#backend.node.connections.seconds;
  }
}

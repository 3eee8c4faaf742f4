/**
 * The counters of INFO. The node's own counters only grow, as Prometheus needs them to. So CONFIG RESETSTAT remembers
 * their values, and INFO shows the differences.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Application } from '../../../core/replica/application.js';
import type { Executor } from '../../../execution/executor/executor.js';
import type { Env } from '../../../shared/env/env.js';
import type { Connections } from '../clients/connections.js';

interface Dependencies {
  readonly caches: Application['caches'];
  readonly connections: Connections;
  readonly env: Env;
  readonly etcd: Application['etcd'];
  readonly executor: Executor;
  readonly replica: ReplicaApi;
}

type Counts = Readonly<Record<string, number>>;

interface Counters {
  /** Counters by INFO field name. */
  readonly stats: Counts;
  readonly commands: Counts;
  readonly rejected: Counts;
  readonly failed: Counts;
  readonly errors: Counts;
}

const sumOf = (counts: Counts): number => Object.values(counts).reduce((sum, count) => sum + count, 0);

function countersOf({ replica: { store, meters }, connections, caches, etcd }: Dependencies): Counters {
  // `commandStats` is defined, because only the Wasm kernel passes INFO to the node.
  const commandStats = store.commandStats!();
  const { invalid: _, ...commands } = { ...commandStats.commands, ...etcd?.figures.commands };
  const errors = { ...commandStats.errorCodes };
  for (const [code, count] of meters.errorCodes) errors[code] = (errors[code] ?? 0) + count;
  const stats = {
    total_connections_received: connections.totals.clients,
    total_commands_processed: sumOf(commands),
    total_net_input_bytes: connections.totals.inputBytes,
    total_net_output_bytes: connections.totals.outputBytes,
    rejected_connections: connections.limiter.rejected,
    expired_keys: commandStats.expired,
    evicted_keys: caches.evictions,
    keyspace_hits: commandStats.hits + meters.hits,
    keyspace_misses: commandStats.misses + meters.misses,
    total_error_replies: sumOf(errors),
  };
  const { rejected, failed } = store.failedCalls!;
  return { stats, commands, rejected: { ...rejected }, failed: { ...failed }, errors };
}

export class Statistics {
  readonly startedAt: number;
  commandsPerSecond = 0;
  readonly #node: Dependencies;
  #countersAtReset: Counters | undefined;
  #peakBytes = 0;
  #sample: { readonly at: number; readonly parsed: number };

  constructor(node: Dependencies) {
    this.#node = node;
    this.startedAt = node.env.clock.monotonic();
    this.#sample = { at: this.startedAt, parsed: 0 };
  }

  /** To be called every second. */
  tick(now: number): void {
    const { usedBytes, counters } = this.#node.replica.store.stats();
    const parsed = counters.parsed + sumOf(this.#node.etcd?.figures.commands ?? {});
    this.updatePeak(usedBytes);
    this.commandsPerSecond = Math.round((1_000 * (parsed - this.#sample.parsed)) / Math.max(1, now - this.#sample.at));
    this.#sample = { at: now, parsed };
  }

  /** Records the current memory usage, and returns the peak usage. */
  updatePeak(usedBytes: number): number {
    this.#peakBytes = Math.max(this.#peakBytes, usedBytes);
    return this.#peakBytes;
  }

  sinceReset(group: keyof Counters): (readonly [name: string, count: number])[] {
    const countsAtReset = this.#countersAtReset?.[group];
    return Object.entries(countersOf(this.#node)[group]).map(([name, count]) => [
      name,
      count - (countsAtReset?.[name] ?? 0),
    ]);
  }

  reset(): void {
    this.#countersAtReset = countersOf(this.#node);
    this.#peakBytes = 0;
    this.#node.executor.activity.times.clear();
  }
}

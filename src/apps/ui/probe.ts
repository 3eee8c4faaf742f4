/** Polls the node at one address for status and metrics, with at most one request of each kind in flight. */
import type { Address } from '../../client/address.js';
import type { NodeStatus } from '../../node/server/clients/status.js';
import type { CacheSample, NodeSample } from './api.js';
import { Link } from './link.js';
import { messageOf, UiError } from './problem.js';

/** A node is unresponsive after this many polls without a reply. A timer would also count this process's pauses. */
const maxUnansweredPolls = 4;
/** Delay before retrying a refused login, because password checks are expensive for a node. */
const deniedPauseMs = 5_000;

interface Histogram {
  readonly count: number;
  readonly sum: number;
}

interface Metrics {
  readonly [ofCaches: `distributed_cache_${string}`]: Readonly<Record<string, number>> | undefined;
  readonly distributed_commands_total?: Readonly<Record<string, number>>;
  readonly distributed_commit_seconds: Histogram;
  readonly distributed_read_seconds: Histogram;
  readonly distributed_memory_logical_bytes: number;
  readonly distributed_log_bytes: number;
  readonly distributed_snapshot_bytes?: number;
  readonly distributed_reservation_age_seconds?: number;
}

export class Probe {
  /** A separate link for keys and values, so that a slow command does not delay the status. */
  readonly data: Link;
  /** Undefined while the node does not answer. `error` then has the reason. */
  status: NodeStatus | undefined;
  error = new UiError('unreachable', 'The node has not answered yet.');
  metricsProblem: string | undefined;
  readonly #link: Link;
  /** Polls since the pending STATUS request was sent; undefined if none is pending. */
  #missedPolls: number | undefined;
  #notBeforeMs = 0;
  #isMeasuring = false;
  #lastReading: { readonly metrics: Metrics; readonly atMs: number } | undefined;
  #sample: NodeSample | undefined;

  constructor(address: Address) {
    this.#link = new Link(address);
    this.data = new Link(address);
  }

  /** Whether STATUS has been pending for too many polls. */
  get isUnresponsive(): boolean {
    return (this.#missedPolls ?? 0) >= maxUnansweredPolls;
  }

  /** Requests STATUS and waits for the reply. If a request is already in flight, only counts a missed poll. */
  async poll(): Promise<void> {
    if (this.#missedPolls !== undefined) this.#missedPolls++;
    if (this.isUnresponsive)
      this.#markUnavailable(
        new UiError('unreachable', 'The node does not answer: it is frozen, overloaded or cut off.'),
      );
    if (this.#missedPolls !== undefined || performance.now() < this.#notBeforeMs) return;
    this.#missedPolls = 0;
    try {
      const status = await this.#link.read<NodeStatus | null>('STATUS');
      if (!Array.isArray(status?.members)) throw new UiError('unreachable', 'This is not a node of Distributed.');
      this.status = status;
    } catch (error) {
      this.#markUnavailable(error as UiError);
      this.#link.close();
      this.data.close();
      if (this.error.code === 'denied') this.#notBeforeMs = performance.now() + deniedPauseMs;
    }
    this.#missedPolls = undefined;
  }

  async measure(): Promise<void> {
    if (!this.status || this.#isMeasuring) return;
    this.#isMeasuring = true;
    try {
      const now = { metrics: await this.#link.read<Metrics>('METRICS'), atMs: performance.now() };
      if (this.#lastReading)
        this.#sample = sampleOf(this.#lastReading.metrics, now.metrics, now.atMs - this.#lastReading.atMs);
      this.#lastReading = now;
      this.metricsProblem = undefined;
    } catch (error) {
      this.metricsProblem = messageOf(error);
    }
    this.#isMeasuring = false;
  }

  /** Returns the latest metrics sample and clears it. */
  takeSample(): NodeSample | undefined {
    const sample = this.#sample;
    this.#sample = undefined;
    return sample;
  }

  close(): void {
    this.#link.close();
    this.data.close();
  }

  #markUnavailable(error: UiError): void {
    this.status = undefined;
    this.error = error;
    // Forget the last metrics, because the node may restart, which resets its counters.
    this.#lastReading = undefined;
  }
}

/** Sums the command counters, excluding the probes' STATUS and METRICS, so that an idle cluster shows 0. */
function commandsOf({ distributed_commands_total: counts = {} }: Metrics): number {
  return Object.entries(counts).reduce(
    (sum, [name, n]) => (name === 'status' || name === 'metrics' ? sum : sum + n),
    0,
  );
}

const meanMs = (before: Histogram, now: Histogram): number | null =>
  now.count > before.count ? (1_000 * (now.sum - before.sum)) / (now.count - before.count) : null;

function cachesOf(metrics: Metrics): CacheSample[] {
  return Object.entries(metrics.distributed_cache_keys ?? {}).map(([label, keys]) => {
    const cacheMetric = (name: string): number => metrics[`distributed_cache_${name}`]![label]!;
    const [hits, misses, evictions] = [
      cacheMetric('hits_total'),
      cacheMetric('misses_total'),
      cacheMetric('evictions_total'),
    ];
    return { label, keys, bytes: cacheMetric('bytes'), hits, misses, evictions };
  });
}

function sampleOf(before: Metrics, now: Metrics, elapsedMs: number): NodeSample {
  return {
    caches: cachesOf(now),
    commandsPerSecond: Math.round((1_000 * (commandsOf(now) - commandsOf(before))) / elapsedMs),
    commitMs: meanMs(before.distributed_commit_seconds, now.distributed_commit_seconds),
    readMs: meanMs(before.distributed_read_seconds, now.distributed_read_seconds),
    memoryBytes: now.distributed_memory_logical_bytes,
    diskBytes: now.distributed_log_bytes + (now.distributed_snapshot_bytes ?? 0),
    reservationMs: 1_000 * (now.distributed_reservation_age_seconds ?? 0),
  };
}

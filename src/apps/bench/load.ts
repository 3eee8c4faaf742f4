/**
 * The load generator. It runs in processes of its own (load-process.ts), so that its CPU use is visible and does not
 * count as that of the cluster.
 *
 * It is a closed loop: each connection writes `pipeline` requests at once, waits for as many replies, and starts again.
 * With a rate it is an open loop (open-loop.ts). It uses little CPU time, because it shares the machine with the nodes.
 * It creates all requests before the measurement starts. All connections read into one buffer. It looks for the ends of
 * replies only, and creates strings only for errors. Latency is the time from the write of a round, or from when it was
 * due, to the arrival of the chunk that completes the reply.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Address } from '../../client/address.js';
import { respRequest } from '../../shared/protocol/resp-client.js';
import { Connection } from './connection.js';
import { LoadStats, type Round } from './load-stats.js';
import { OpenLoop, pace } from './open-loop.js';
import { type LoadProtocol, requestOf } from './protocols/protocol.js';
import { type LoadScript, scriptLoad, scriptRequest } from './scripts.js';
import { type Histogram, Xorshift32 } from './statistics.js';
import { Values } from './workload.js';

export interface LoadOptions {
  readonly targets: readonly Address[];
  /** The protocol that the clients speak. Default: the line protocol. */
  readonly protocol?: LoadProtocol;
  /** Number of connections, distributed evenly over the targets. */
  readonly clients: number;
  /** Requests in flight on each connection. */
  readonly pipeline: number;
  /** Fixed request rate per second (open loop). Default: each connection sends when it has its replies. */
  readonly rate?: number;
  /** Share of GETs, 0 … 1; the rest are SETs. */
  readonly readRatio: number;
  /** Whether each request is an HSET that sets a single field. Needs RESP. */
  readonly hashes?: boolean;
  /** A script that each request runs, in place of GETs and SETs. Needs RESP. */
  readonly script?: LoadScript;
  /** URL of a module whose `runLoad` replaces the default `runLoad` in the load processes. */
  readonly module?: string;
  readonly seconds: number;
  readonly valueSize: number;
  readonly keys: number;
  /** Key prefix, which scripts ignore. Default: `bench:`. */
  readonly prefix?: string;
  /** Seconds of the same load before the measurement starts. */
  readonly warmupSeconds: number;
  /** Whether to set every key first, so that reads find a value. */
  readonly preload: boolean;
}

/** What the clients send, without for how long. */
type Requests = Omit<LoadOptions, 'seconds' | 'warmupSeconds'>;

export type LoadResult = ReturnType<typeof resultOf>;

const READ_BUFFER_BYTES = 256 * 1024;
const REQUEST_BYTES = 32 * 1024 * 1024;
const MAX_ROUNDS = 16_384;
const PRELOAD_BYTES = 64 * 1024;
const PRELOAD_PIPELINE = 64;
/** Maximum number of connections opened concurrently. More could overflow a server's listen backlog. */
const CONCURRENT_OPENS = 100;
/** How long an open loop waits for outstanding replies after its last scheduled request. */
const DRAIN_MS = 5_000;

/**
 * Creates rounds (groups of pipelined requests) with random keys. All connections cycle through the same list, each
 * from its own starting point.
 */
function makeRounds(options: Requests): Round[] {
  const { pipeline, valueSize, keys, readRatio, script } = options;
  const values = new Values(valueSize, 12);
  const requestBytes = requestFor(options, 0, values.next()).length;
  const count = Math.max(16, Math.min(MAX_ROUNDS, Math.floor(REQUEST_BYTES / (requestBytes * pipeline))));
  const random = new Xorshift32(11);
  return Array.from({ length: count }, () => {
    let gets = 0;
    const requests: Buffer[] = [];
    for (let i = 0; i < pipeline; i++) {
      const key = random.below(keys);
      const isGet = random.below(1_000_000) < readRatio * 1_000_000;
      if (isGet) gets++;
      const value = isGet ? undefined : values.next();
      requests.push(script ? scriptRequest(script, keys, value) : requestFor(options, key, value));
    }
    return { bytes: Buffer.concat(requests), count: pipeline, gets };
  });
}

function requestFor(options: Requests, key: number, value: string | undefined): Buffer {
  const { protocol = 'line', hashes, prefix = 'bench:' } = options;
  const name = `${prefix}${String(key).padStart(8, '0')}`;
  if (hashes) return Buffer.from(respRequest(['HSET', `${name}:hash`, 'field', value ?? '']), 'latin1');
  return requestOf(protocol, name, value);
}

async function preload(connection: Connection, options: Requests, signal?: AbortSignal): Promise<void> {
  const values = new Values(options.valueSize, 12);
  const batchSize = Math.max(1, Math.min(PRELOAD_PIPELINE, Math.floor(PRELOAD_BYTES / options.valueSize)));
  let key = 0;
  await connection.run(() => {
    if (key >= options.keys || signal?.aborted) return undefined;
    const requests: Buffer[] = [];
    for (; requests.length < batchSize && key < options.keys; key++) {
      requests.push(requestFor(options, key, values.next()));
    }
    return { bytes: Buffer.concat(requests), count: requests.length, gets: 0 };
  });
}

async function openConnections(options: Requests, stats: LoadStats): Promise<Connection[]> {
  const buffer = Buffer.allocUnsafeSlow(READ_BUFFER_BYTES);
  const connections = Array.from({ length: options.clients }, () => new Connection(stats, options.protocol));
  for (let i = 0; i < connections.length; i += CONCURRENT_OPENS) {
    const batch = connections.slice(i, i + CONCURRENT_OPENS);
    await Promise.all(batch.map((c, j) => c.open(options.targets[(i + j) % options.targets.length]!, buffer)));
  }
  return connections;
}

/** Connects the clients, and makes their requests. */
async function prepare(options: Requests, signal?: AbortSignal) {
  const stats = new LoadStats();
  const connections = await openConnections(options, stats);
  if (options.preload) await preload(connections[0]!, options, signal);
  if (options.script) {
    const loads = [{ bytes: scriptLoad(options.script), count: 1, gets: 0 }];
    await connections[0]!.run(() => loads.pop());
  }
  const rounds = makeRounds(options);
  const roundSources = connections.map((_, i) => {
    let at = Math.floor((i * rounds.length) / connections.length);
    return () => rounds[at++ % rounds.length]!;
  });
  const close = (): void => {
    for (const connection of connections) connection.close();
  };
  return { stats, connections, roundSources, close };
}

/**
 * Runs the load and resolves with the measurements. Rejects if a connection cannot be opened. `ready` is called when
 * everything is prepared, and the load begins when its promise resolves. `signal` ends a closed loop early.
 */
export async function runLoad(
  options: LoadOptions,
  ready?: () => Promise<void>,
  signal?: AbortSignal,
): Promise<LoadResult> {
  const { stats, connections, roundSources, close } = await prepare(options, signal);
  await ready?.();
  const usage = await (options.rate === undefined
    ? closedLoad(options, stats, connections, roundSources, signal)
    : openLoad(options, stats, connections, roundSources));
  close();
  return resultOf(stats, usage);
}

export type ClosedLoad = Awaited<ReturnType<typeof openClosedLoad>>;

/** A closed loop in this process, for many short runs. A run lasts until its last reply, and rejects after an error. */
export async function openClosedLoad(options: Requests) {
  const { stats, connections, roundSources, close } = await prepare(options);
  const run = async (seconds: number) => {
    const before = stats.sets + stats.gets;
    const startedAtMs = performance.now();
    await closedLoad({ warmupSeconds: 0, seconds }, stats, connections, roundSources);
    if (stats.errors > 0) throw new Error(`${stats.errors} requests failed: ${[...stats.firstErrors].join('; ')}`);
    return { opsPerSecond: ((stats.sets + stats.gets - before) * 1000) / (performance.now() - startedAtMs) };
  };
  return { run, close };
}

interface Usage {
  readonly seconds: number;
  readonly cpu: number;
}

async function closedLoad(
  { warmupSeconds, seconds }: Pick<LoadOptions, 'warmupSeconds' | 'seconds'>,
  stats: LoadStats,
  connections: readonly Connection[],
  roundSources: readonly (() => Round)[],
  signal?: AbortSignal,
): Promise<Usage> {
  let stopping = false;
  const clientLoops = connections.map((connection, i) =>
    connection.run(() => (stopping ? undefined : roundSources[i]!())),
  );
  await sleep(warmupSeconds, signal);
  stats.measuring = true;
  const usage = await usageFor(seconds, signal);
  stats.measuring = false;
  stopping = true;
  await Promise.all(clientLoops);
  return usage;
}

async function openLoad(
  { rate = 1, warmupSeconds, seconds }: LoadOptions,
  stats: LoadStats,
  connections: readonly Connection[],
  roundSources: readonly (() => Round)[],
): Promise<Usage> {
  const start = performance.now();
  const end = start + (warmupSeconds + seconds) * 1000;
  const loop = new OpenLoop(rate, start, end);
  stats.measuring = true;
  stats.measureFrom = start + warmupSeconds * 1000;
  connections.forEach((connection, i) => {
    connection.follow(loop, roundSources[i]!);
  });
  const stop = pace(rate, start, () => loop.wake(performance.now()));
  await sleep(warmupSeconds);
  const { cpu } = await usageFor(seconds);
  const isAnswered = () => loop.nextDue > end && connections.every(({ waitingSince }) => waitingSince === undefined);
  while (!isAnswered() && performance.now() < end + DRAIN_MS) await sleep(0.005);
  stop();
  for (const { waitingSince } of connections) if (waitingSince !== undefined) stats.recordTimeout(waitingSince);
  for (let due = loop.skipNext(end); due !== undefined; due = loop.skipNext(end)) stats.recordTimeout(due);
  // Extend the duration to the last reply, so that late replies do not inflate the throughput.
  return { seconds: Math.max(seconds, (stats.lastReplyAt - stats.measureFrom) / 1000), cpu };
}

/** Starts measuring this process's CPU use. The returned function gives the use since the start. */
export function startUsage(): () => Usage {
  const [cpuBefore, startedAtMs] = [process.cpuUsage(), performance.now()];
  return () => {
    const seconds = (performance.now() - startedAtMs) / 1000;
    const cpuUsed = process.cpuUsage(cpuBefore);
    return { seconds, cpu: (cpuUsed.user + cpuUsed.system) / 1e6 / seconds };
  };
}

async function usageFor(seconds: number, signal?: AbortSignal): Promise<Usage> {
  const usage = startUsage();
  await sleep(seconds, signal);
  return usage();
}

/** Sleeps, but resolves early if `signal` aborts. */
function sleep(seconds: number, signal?: AbortSignal): Promise<void> {
  return delay(seconds * 1000, undefined, { signal }).catch(() => {});
}

/** The percentiles that reports show. */
export function latencySummary(histogram: Histogram) {
  return {
    p50: histogram.quantile(0.5),
    p90: histogram.quantile(0.9),
    p99: histogram.quantile(0.99),
    p999: histogram.quantile(0.999),
    max: histogram.max,
    mean: histogram.mean,
  };
}

export function resultOf(stats: LoadStats, { seconds, cpu }: Usage) {
  const { histogram } = stats;
  return {
    /** Successful replies during the measurement. */
    operations: stats.operations,
    seconds,
    /**
     * Number of ERR and UNKNOWN replies, and of replies lost with a connection. It includes the time before and after
     * the measurement.
     */
    errors: stats.errors,
    /** The first three different errors. */
    firstErrors: [...stats.firstErrors],
    micros: latencySummary(histogram),
    /** All latencies in microseconds. */
    latencies: histogram.buckets,
    /** CPU time of the load generator during the measurement, as a fraction of one core. */
    cpu,
    /** All requests that were answered, including warm-up and preload. */
    sent: { sets: stats.sets, gets: stats.gets },
  };
}

/**
 * Clients in this process that send a given number of writes, or write at a fixed rate until told to stop. A load
 * process would begin as cold as a new server, and measures only for a given time.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { Connection } from '../../../src/apps/bench/connection.js';
import { LoadStats, type Round } from '../../../src/apps/bench/load-stats.js';
import { OpenLoop, pace } from '../../../src/apps/bench/open-loop.js';
import { type LoadProtocol, requestOf } from '../../../src/apps/bench/protocols/protocol.js';
import { Values } from '../../../src/apps/bench/workload.js';
import type { Address } from '../../../src/client/address.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { type Fleet, type ServiceName, serviceNames } from '../fleet.js';
import { grpc } from '../grpc.js';
import { DEFAULT_VALUE } from '../plan.js';
import { programVersion } from '../programs.js';
import type { Medians } from '../results.js';
import { figure, spreadText } from '../text.js';

export interface Writes {
  readonly protocol: LoadProtocol;
  next(): Round;
}

/** The rate per second, and latencies in milliseconds. */
export type Figures = Record<'rate' | 'p50' | 'p99' | 'max', number>;

const keys = 10_000;
const readBuffer = Buffer.allocUnsafeSlow(65_536);
/** The pacing thread needs this long to start, so no request is due earlier. */
const pacerStartMs = 200;

/** Our nodes, the baseline if there is one, and etcd if it is installed. */
export const besideEtcd = (fleet: Fleet) =>
  fleet
    .withBaseline(programVersion('etcd') === undefined ? ['three'] : ['three', 'etcd'])
    .map((server) => ({ server, title: serviceNames[server] }));

export const protocolFor = (server: ServiceName): LoadProtocol => (server === 'etcd' ? grpc : 'line');

/** Small writes, encoded in advance. etcd has no hashes, so it gets a put for either command. */
export function smallWrites(server: ServiceName, command: 'SET' | 'HSET'): Writes {
  const protocol = command === 'HSET' && server !== 'etcd' ? 'resp' : protocolFor(server);
  const values = new Values(DEFAULT_VALUE, 12);
  const rounds = Array.from({ length: keys }, (_, n) => {
    const bytes =
      protocol === 'resp'
        ? Buffer.from(respRequest(['HSET', `hash:${n}`, 'field', values.next()]), 'latin1')
        : requestOf(protocol, `key:${n}`, values.next());
    return { bytes, count: 1, gets: 0 };
  });
  let sent = 0;
  return { protocol, next: () => rounds[sent++ % keys]! };
}

/** Runs `load` on new connections, spread over the targets. Throws if a request has failed. */
async function withConnections(
  targets: readonly Address[],
  clients: number,
  protocol: LoadProtocol,
  load: (connections: readonly Connection[], stats: LoadStats) => Promise<void>,
): Promise<Figures> {
  const stats = new LoadStats();
  const connections = Array.from({ length: clients }, () => new Connection(stats, protocol));
  try {
    await Promise.all(connections.map((one, i) => one.open(targets[i % targets.length]!, readBuffer)));
    await load(connections, stats);
  } finally {
    for (const connection of connections) connection.close();
  }
  if (stats.errors > 0) throw new Error(`${stats.errors} requests failed: ${[...stats.firstErrors].join('; ')}`);
  const { histogram, operations, lastReplyAt, measureFrom } = stats;
  return {
    rate: (1_000 * operations) / (lastReplyAt - measureFrom),
    p50: histogram.quantile(0.5) / 1_000,
    p99: histogram.quantile(0.99) / 1_000,
    max: histogram.max / 1_000,
  };
}

function beginMeasuring(stats: LoadStats): void {
  stats.measuring = true;
  stats.measureFrom = performance.now();
}

/** Each client sends when it has its reply, as long as `shouldSend` allows. It gets the number of earlier requests. */
export const writeWhile = (
  targets: readonly Address[],
  clients: number,
  writes: Writes,
  shouldSend: (sent: number) => boolean,
): Promise<Figures> =>
  withConnections(targets, clients, writes.protocol, async (connections, stats) => {
    let sent = 0;
    beginMeasuring(stats);
    await Promise.all(connections.map((one) => one.run(() => (shouldSend(sent++) ? writes.next() : undefined))));
  });

/**
 * Writes at a fixed rate while `period` runs, and measures the requests that are due after it has called `begin`. Their
 * latency counts from when they were due.
 */
export const writeAtRate = (
  targets: readonly Address[],
  clients: number,
  writes: Writes,
  rate: number,
  period: (begin: () => void) => Promise<unknown>,
): Promise<Figures> =>
  withConnections(targets, clients, writes.protocol, async (connections, stats) => {
    const start = performance.now() + pacerStartMs;
    const loop = new OpenLoop(rate, start, Number.POSITIVE_INFINITY);
    for (const connection of connections) connection.follow(loop, writes.next);
    const stop = pace(rate, start, () => loop.wake(performance.now()));
    try {
      await sleep(pacerStartMs);
      await period(() => beginMeasuring(stats));
      const end = performance.now();
      const isPending = () => loop.nextDue < end || connections.some(({ waitingSince = end }) => waitingSince < end);
      while (isPending() && stats.errors === 0) await sleep(1);
    } finally {
      stop();
    }
  });

export const latencyText = (medians: Medians<keyof Figures>): string =>
  `p50 ${figure(medians.p50)} ms, p99 ${figure(medians.p99)} ms${spreadText(medians.spread.p99)}, ` +
  `max ${figure(medians.max)} ms`;

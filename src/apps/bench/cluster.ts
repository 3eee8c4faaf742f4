/**
 * `distributed bench cluster`: measures a cluster with closed-loop clients, and on request, with the same clients on
 * the same machine, a bare Node.js server or a second cluster with TLS and a user.
 *
 * ## Concept
 *
 * The clients run in a process of their own (load.ts), which reports its own CPU use. If that is close to 100 % of a
 * core, the benchmark has measured the clients and not the cluster. With `baseline` or `secure`, it measures the
 * cluster and the comparison target (bare-server.ts, local-cluster.ts) in turn, twice each, so that a disturbance of
 * the machine affects both. The reported ratio is that of their medians.
 *
 * ## The counters
 *
 * The kernel of each node counts the commands that it has parsed, encoded, applied and read. After the load, these
 * numbers must equal the number of commands served. This proves that the kernel does all the work of the hot path.
 * Other clients of the cluster make the numbers differ.
 */
import type { Address } from '../../client/address.js';
import { Connection } from '../../client/connection.js';
import { loginFor } from '../../client/login.js';
import { defaultTls } from '../../client/tls.js';
import type { LoadOptions, LoadResult } from './load.js';
import { runLoadProcesses } from './load-process.js';
import { freePorts, type NodeCounters, startBare, startCluster, statusOf } from './local-cluster.js';
import { type Machine, machine, machineLine } from './machine.js';
import { formatCompact, median, progress, table } from './statistics.js';
import type { nodeStores } from './store-nodes.js';

export interface BenchClusterOptions
  extends Pick<LoadOptions, 'clients' | 'pipeline' | 'readRatio' | 'seconds' | 'valueSize' | 'keys'> {
  /** Also measure a bare Node.js server, in turn with the cluster. */
  readonly baseline?: boolean;
  /** Also measure a cluster with TLS and a user, alternating with the plain cluster. Only for local clusters. */
  readonly secure?: boolean;
  /** The store of local nodes. */
  readonly store?: (typeof nodeStores)[number];
  /** Print the report as JSON. */
  readonly json?: boolean;
}

/** Confines the benchmark to its own keys, for a cluster that holds other data. */
export interface OwnKeys {
  /** A key prefix that no existing key has. */
  readonly prefix: string;
  /** Ends the benchmark early, without a report. */
  readonly signal: AbortSignal;
  /** Called at the end if keys may have been written. Unless the load has failed, no write is in flight any more. */
  cleanUp(): Promise<void>;
}

interface ClusterRun extends Omit<LoadResult, 'latencies'> {
  readonly target: 'cluster' | 'bare' | 'secure';
  readonly opsPerSecond: number;
}

/**
 * The increase of the kernel counters, summed over the nodes (`appliedByNode`: for each node), beside the number of
 * commands served.
 */
interface CountersCheck {
  readonly commands: { readonly sets: number; readonly gets: number };
  readonly counters: NodeCounters;
  readonly appliedByNode: readonly number[];
  readonly equal: boolean;
}

interface ClusterReport extends Omit<BenchClusterOptions, 'seconds'> {
  readonly machine: Machine;
  readonly runs: readonly ClusterRun[];
  /** Throughput of the cluster divided by that of the bare server; null without a baseline. */
  readonly ratio: number | null;
  /** Throughput of the cluster with TLS and a user, divided by the plain cluster's; null if not measured. */
  readonly secureRatio: number | null;
  /** Null if a node did not answer at the end. */
  readonly counters: CountersCheck | null;
}

const WARMUP_SECONDS = 1;
/** Longer first warm-up: a new cluster's code is not JIT-compiled yet, and TLS adds more code. */
const FIRST_WARMUP_SECONDS = 5;
const SETTLE_MS = 10_000;

/**
 * Measures and prints the report. Without any node in `addresses`, starts three local ones, and stops them at the end.
 * Rejects if a node cannot be reached, but first prints what it has measured.
 */
export async function benchCluster(
  addresses: readonly Address[],
  options: BenchClusterOptions,
  ownKeys?: OwnKeys,
): Promise<void> {
  const { clients, pipeline, readRatio, seconds, valueSize, keys, baseline, secure, store = 'wasm', json } = options;
  const settings = { clients, pipeline, readRatio, valueSize, keys };
  const load = { ...settings, seconds, warmupSeconds: WARMUP_SECONDS, ...(ownKeys && { prefix: ownKeys.prefix }) };
  const signal = ownKeys?.signal;
  let mayHaveWritten = false;
  const flags = ['--store', store];
  if (addresses.length === 0) progress('starting three local nodes');
  const localCluster = addresses.length === 0 ? await startCluster({ flags }) : undefined;
  if (secure) progress('starting three local nodes with TLS');
  const secureCluster = secure ? await startCluster({ tls: true, user: true, flags }) : undefined;
  const bareServer = baseline ? await startBare(await freePorts(1)) : undefined;
  const runs: ClusterRun[] = [];
  let counters: CountersCheck | null = null;
  try {
    const tls = defaultTls();
    await Promise.all(addresses.map((address) => Connection.checkedLogin(address)));
    const targets = (localCluster?.targets ?? addresses).map((target) => ({ ...target, tls, ...loginFor(target) }));
    const checkCounters = await watchCounters(targets);
    mayHaveWritten = true;
    for (let round = 0; round < (bareServer || secureCluster ? 2 : 1); round++) {
      const isFirst = round === 0;
      const warmupSeconds = secureCluster && isFirst ? FIRST_WARMUP_SECONDS : WARMUP_SECONDS;
      const clusterLoad = { ...load, warmupSeconds, preload: readRatio > 0 && isFirst };
      runs.push(await measure('cluster', { ...clusterLoad, targets }, signal));
      if (secureCluster) runs.push(await measure('secure', { ...clusterLoad, targets: secureCluster.targets }));
      if (bareServer)
        runs.push(await measure('bare', { ...load, targets: bareServer.targets, preload: false }, signal));
    }
    counters = await checkCounters(
      runs.filter((run) => run.target === 'cluster'),
      clients,
    );
  } catch (error) {
    if (!signal?.aborted) throw error;
  } finally {
    const [ratio, secureRatio] = [ratioOf(runs, 'cluster', 'bare'), ratioOf(runs, 'secure', 'cluster')];
    const report = { machine: machine(), ...settings, runs, ratio, secureRatio, counters };
    if (runs.length > 0 && !signal?.aborted)
      process.stdout.write(json ? `${JSON.stringify(report)}\n` : formatClusterReport(report));
    if (mayHaveWritten) await ownKeys?.cleanUp();
    await bareServer?.stop();
    await secureCluster?.stop();
    await localCluster?.stop();
  }
}

async function measure(target: ClusterRun['target'], options: LoadOptions, signal?: AbortSignal): Promise<ClusterRun> {
  signal?.throwIfAborted();
  const { latencies: _, ...result } = await runLoadProcesses(options, 1, undefined, signal).catch((error: Error) => {
    throw new Error(`bench cluster: ${error.message}`);
  });
  signal?.throwIfAborted();
  const run = { target, opsPerSecond: Math.round(result.operations / result.seconds), ...result };
  progress(`${target}: ${formatCompact(run.opsPerSecond)}/s`);
  return run;
}

/** Returns a function that compares the increase of the kernel counters with the number of commands served. */
async function watchCounters(targets: readonly Address[]) {
  const { statuses: before } = await settledStatuses(targets);
  return async (runs: readonly ClusterRun[], clients: number): Promise<CountersCheck> => {
    const { statuses, asked } = await settledStatuses(targets);
    const increase = (name: keyof NodeCounters) => statuses.map((s, i) => s.counters[name] - before[i]!.counters[name]);
    const total = (name: keyof NodeCounters) => increase(name).reduce((a, b) => a + b, 0);
    const sets = runs.reduce((sum, run) => sum + run.sent.sets, 0);
    const gets = runs.reduce((sum, run) => sum + run.sent.gets, 0);
    const logins = targets[0]!.user === undefined ? 0 : asked + runs.length * clients;
    const counters = {
      // The nodes have also parsed the STATUS lines of this check, and an AUTH on each connection.
      parsed: total('parsed') - asked - logins,
      encoded: total('encoded'),
      checked: total('checked'),
      applied: total('applied'),
      reads: total('reads'),
    };
    const appliedByNode = increase('applied');
    const equal =
      counters.parsed === sets + gets &&
      counters.encoded === sets &&
      counters.reads === gets &&
      appliedByNode.every((applied) => applied === sets);
    return { commands: { sets, gets }, counters, appliedByNode, equal };
  };
}

/**
 * Waits until all nodes have applied the same index, at most SETTLE_MS, and returns their statuses. `asked` is the
 * number of STATUS lines that this took.
 */
async function settledStatuses(targets: readonly Address[]) {
  const deadline = performance.now() + SETTLE_MS;
  for (let asked = targets.length; ; asked += targets.length) {
    const statuses = await Promise.all(targets.map(statusOf));
    const areAllApplied = statuses.every((s) => s.applied === statuses[0]!.applied && s.applied === s.commit);
    if (areAllApplied || performance.now() > deadline) return { statuses, asked };
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

/** Ratio of the median throughputs of two targets; null if either was not measured. */
function ratioOf(runs: readonly ClusterRun[], one: ClusterRun['target'], other: ClusterRun['target']): number | null {
  const rate = (target: ClusterRun['target']) =>
    median(runs.filter((run) => run.target === target).map((run) => run.opsPerSecond));
  const [a, b] = [rate(one), rate(other)];
  return a === 0 || b === 0 ? null : Number((a / b).toFixed(3));
}

function formatClusterReport(report: ClusterReport): string {
  const { clients, pipeline, readRatio, valueSize, counters } = report;
  const rows = [['', 'ops/s', 'p50 ms', 'p90', 'p99', 'p99.9', 'max', 'errors', 'clients use of a core']];
  for (const run of report.runs) {
    const { p50, p90, p99, p999, max } = run.micros;
    const latencies = [p50, p90, p99, p999, max].map((micros) => (micros / 1000).toFixed(2));
    const cpu = `${Math.round(run.cpu * 100)} %`;
    rows.push([run.target, String(run.opsPerSecond), ...latencies, String(run.errors), cpu]);
  }
  const errors = [...new Set(report.runs.flatMap((run) => run.firstErrors))].map((text) => `error: ${text}\n`);
  const reads = readRatio > 0 ? `, ${Math.round(readRatio * 100)} % reads` : '';
  return [
    `${machineLine(report.machine)}\n`,
    `${clients} clients, ${pipeline} in flight on each, values of ${valueSize} bytes${reads}\n\n`,
    table(rows),
    ...errors,
    report.ratio === null ? '' : `cluster : bare server = ${report.ratio}\n`,
    report.secureRatio === null ? '' : `with TLS and a user : without = ${report.secureRatio}\n`,
    counters ? countersLine(counters) : '',
  ].join('');
}

function countersLine({ commands, counters, appliedByNode, equal }: CountersCheck): string {
  const servedText = `${commands.sets} writes, ${commands.gets} reads`;
  if (equal) return `kernel counters: exactly the commands served (${servedText}; warm-up included)\n`;
  const { parsed, encoded, reads } = counters;
  const countersText = `parsed ${parsed}, encoded ${encoded}, read ${reads}, applied ${appliedByNode.join(' and ')}`;
  return `kernel counters: ${countersText}, but the commands served were ${servedText} (other clients, or lost replies?)\n`;
}

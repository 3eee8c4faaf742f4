/**
 * Measures the rows of a plan. In each round every server of a row is measured once, so that a disturbance of the
 * machine affects all of them.
 */

import type { LoadOptions } from '../../src/apps/bench/load.js';
import { runLoadProcesses, startLoad } from '../../src/apps/bench/load-process.js';
import type { Service } from '../../src/apps/bench/program.js';
import { formatCompact, progress } from '../../src/apps/bench/statistics.js';
import { cpuMicros, residentMebibytes } from './cpu.js';
import { type Fleet, protocolOf, type ServiceName, serviceNames } from './fleet.js';
import { grpcOptions } from './grpc.js';
import { type BackgroundLoad, DEFAULT_VALUE, type Row, type Section, type Work, workText } from './plan.js';
import { isQueueLoad, queueOptions } from './queues.js';
import type { Cell, Measurement, RowResult, SectionResult } from './results.js';

interface MeasureOptions {
  readonly rounds: number;
  readonly seconds: number;
  /** Processes of the load generator. */
  readonly loadProcesses: number;
}

const MAX_KEYS = 10_000;
/** Caps the total size of the values, far below a node's memory limit. */
const MAX_DATA = 128 * 2 ** 20;
const WARM_UP_SECONDS = 0.5;
/** V8 has optimised a code path after this many requests. */
const WARM_REQUESTS = 25_000;
/** The most warm-up runs, for a server too slow to reach `WARM_REQUESTS`. */
const MAX_WARM_UPS = 6;
/** The commands for which each running server has been warmed up. */
const warmed = new WeakMap<Service, Set<string>>();
/** The request rate of idle connections, per second. */
const NEARLY_NEVER = 0.001;
/** Longer than any measurement: the background load is stopped with the measurement. */
const BACKGROUND_SECONDS = 86_400;
/** A pause after each measurement, in which the servers finish their background work. */
const REST_MS = 300;

export async function measureSections(
  sections: readonly Section[],
  fleet: Fleet,
  options: MeasureOptions,
): Promise<readonly SectionResult[]> {
  const results: SectionResult[] = [];
  for (const [i, section] of sections.entries()) {
    progress(`\n${section.title}`);
    const rows: RowResult[] = [];
    for (const row of section.rows) rows.push(await measureRow(row, fleet, options));
    results.push({ ...section, rows });
    const needed = sections.slice(i + 1).flatMap((later) => later.rows.flatMap((row) => row.servers));
    await fleet.stopAllExcept(new Set(fleet.withBaseline(needed)));
  }
  return results;
}

async function measureRow(
  { servers: planned, ...row }: Row,
  fleet: Fleet,
  options: MeasureOptions,
): Promise<RowResult> {
  const servers = fleet.withBaseline(planned);
  const runs = new Map<ServiceName, Measurement[]>(servers.map((server) => [server, []]));
  const missing = new Map<ServiceName, string>();
  for (let round = 0; round < options.rounds; round++) {
    for (const server of servers) {
      if (missing.has(server)) continue;
      try {
        const run = await measure(server, row.work, fleet, options, round === 0);
        runs.get(server)!.push(run);
        progress(`  ${workText(row.work)}: ${serviceNames[server]}: ${formatCompact(run.perSecond)}/s`);
      } catch (error) {
        missing.set(server, (error as Error).message);
        progress(`  ${workText(row.work)}: ${serviceNames[server]}: ${(error as Error).message}`);
      }
    }
  }
  const cells = servers.map((server): Cell => {
    const why = missing.get(server);
    return { server, runs: runs.get(server)!, ...(why === undefined ? {} : { missing: why }) };
  });
  return { ...row, cells };
}

async function measure(
  server: ServiceName,
  work: Work,
  fleet: Fleet,
  options: MeasureOptions,
  isFirstRound: boolean,
): Promise<Measurement> {
  const { service } = await fleet.get(server);
  await warmUp(server, service, options, work);
  const load = loadOf(server, service, work, options);
  const endBackground = work.beside && (await startBackground(work.beside, load));
  const preload = (work.command === 'GET' || work.command === 'script of 100,000 GETs') && isFirstRound;
  let before: number | undefined;
  const result = await runLoadProcesses({ ...load, preload }, options.loadProcesses, () => {
    before = cpuMicros(service.pids);
  });
  const after = cpuMicros(service.pids);
  const mebibytes = residentMebibytes(service.pids) ?? null;
  endBackground?.();
  await new Promise((resolve) => setTimeout(resolve, REST_MS));
  const commands = result.sent.sets + result.sent.gets - (preload ? load.keys : 0);
  return {
    perSecond: Math.round((result.operations / result.seconds) * 10) / 10,
    latencies: result.latencies,
    errors: result.errors,
    firstErrors: result.firstErrors,
    // The commands of a background load are not counted.
    cpuPerCommand:
      before === undefined || after === undefined || commands === 0 || endBackground
        ? null
        : (after - before) / commands,
    mebibytes,
    loadCpu: result.cpu,
  };
}

/** Starts the other clients, and resolves when all of them are connected. Returns a function that ends them. */
function startBackground({ clients, pipeline, script }: BackgroundLoad, load: LoadOptions): Promise<() => void> {
  const { rate: _, ...closedLoop } = load;
  return startLoad({
    ...closedLoop,
    clients,
    pipeline: Math.max(1, pipeline),
    ...(pipeline === 0 ? { rate: NEARLY_NEVER } : {}),
    ...(script ? { script } : {}),
    seconds: BACKGROUND_SECONDS,
  });
}

export function loadOf(
  server: ServiceName,
  { targets }: Service,
  work: Work,
  options: Pick<MeasureOptions, 'seconds'>,
): LoadOptions {
  const { clients, pipeline = 1, valueSize = DEFAULT_VALUE, rate, protocol = protocolOf(server), command } = work;
  const keys = Math.max(1, Math.min(MAX_KEYS, Math.floor(MAX_DATA / valueSize)));
  return {
    targets,
    ...(server === 'etcd' ? grpcOptions : { protocol }),
    clients,
    pipeline,
    valueSize,
    ...(rate === undefined ? {} : { rate }),
    readRatio: command === 'GET' ? 1 : 0,
    ...(command === 'GET' || command === 'SET'
      ? {}
      : isQueueLoad(command)
        ? queueOptions(command, server === 'postgres')
        : { script: command }),
    keys: command === 'script of 100,000 GETs' ? 100_000 : keys,
    seconds: options.seconds,
    warmupSeconds: WARM_UP_SECONDS,
    preload: false,
  };
}

/** Warms up a server with high concurrency, because a row with one client would send too few requests. */
async function warmUp(server: ServiceName, service: Service, options: MeasureOptions, { command, protocol }: Work) {
  // The worker's load adds its jobs too, so it warms up the scripts of all rows.
  const work: Work = isQueueLoad(command)
    ? { command: 'BullMQ process', clients: 1, pipeline: 100 }
    : { command: command === 'script of 100,000 GETs' ? 'counter script' : command, clients: 100 };
  const [done, name] = [warmed.get(service) ?? new Set<string>(), `${work.command} ${protocol}`];
  if (done.has(name)) return;
  warmed.set(service, done.add(name));
  const load = loadOf(server, service, { ...work, ...(protocol && { protocol }) }, options);
  for (let runs = 0, requests = 0; runs < MAX_WARM_UPS && (runs < 2 || requests < WARM_REQUESTS); runs++)
    requests += (await runLoadProcesses(load, options.loadProcesses)).operations;
}

/**
 * `distributed bench store`: compares the two stores on the same bytes, beside the least that a JavaScript program can
 * do (bare-map.ts).
 *
 * ## Concept
 *
 * Each store runs in a process of its own (store-child.ts), started with `--expose-gc` and filled with the same keys.
 * First the benchmark runs every operation once, without timing, and compares replies and state hashes; a difference is
 * an error. Then it measures every row (operation and batch size) in five rounds (rounds.ts), after one that warms up.
 * A ratio is the median of the rounds' ratios. Last, it measures real nodes with each store (store-nodes.ts).
 *
 * ## What is measured
 *
 * - opsPerSecond: commands per second of CPU time, including that of the garbage collector's threads. It is the median
 *   of five rounds, and `spread` tells how much they differ. The clock is read once for about 64 commands, or once for
 *   each larger batch; for `encode`, once for every batch.
 * - p99Micros: the 99th percentile of the time for one call. One call is one batch, and these calls are timed one by
 *   one.
 * - maxPauseMs: the longest time between two readings of the clock. It includes garbage collection between calls.
 * - bytesPerKey: the memory that filling an empty store took, divided by the number of keys. It counts heap and
 *   external memory as V8 reports them after a collection, and the pages of the kernel's memory, which V8 does not
 *   count.
 *
 * `set`, `get`, `delete` and `mixed` are batches of plain operations; `mixed` is half reads and half writes. `txn`
 * consists of COMMITs that each check two keys and write them. `encode` is feed, ingest and seal of `SET` lines: it
 * turns a client's bytes into the bytes of an entry.
 */
import { type ChildProcess, fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { HEAP_LIMIT_BYTES } from '../../core/store/resident.js';
import { formatBytes, MIB } from '../../shared/base/sizes.js';
import { machine } from './machine.js';
import { ProgressBar } from './progress-bar.js';
import { MAX_PASSES, measureRounds, ROUNDS, rateOf, type Turn } from './rounds.js';
import { formatCompact, median, progress, spread } from './statistics.js';
import type { CheckResult, FillResult, Measurement, Request, StoreKind } from './store-child.js';
import { nodeStores, nodeWorkOf, onNodes } from './store-nodes.js';
import {
  formatChart,
  formatTable,
  type NodeRow,
  noiseWarning,
  type Paint,
  type Rate,
  type StoreReport,
  type StoreRow,
} from './store-report.js';
import { type BenchOperation, benchOperations, type DataShape, dataBytes, fittingBatch } from './workload.js';

export const batches = [1, 16, 128] as const;
const TURN_SECONDS = 0.1;
/** A round of real nodes is this many times as long as one of a store. */
const NODE_ROUND_FACTOR = 5;
/** New nodes get faster for several seconds, while V8 compiles, so their first row has a longer warm-up. */
const NEW_NODE_ROUNDS = 12;
const DEFAULT_KEYS = 200_000;
/** If the default number of keys would take more than `MAX_DEFAULT_BYTES`, the values take `REDUCED_BYTES` in all. */
const MAX_DEFAULT_BYTES = 2_048 * MIB;
const REDUCED_BYTES = 256 * MIB;
const smallerDataHint = 'pass fewer --keys, or a smaller --value-size';

export interface BenchStoreOptions {
  /** The default depends on the size of the values. */
  readonly keys?: number;
  readonly valueSize: number;
  /** How long each store is measured in one round, for each operation and batch size. */
  readonly seconds?: number;
  /** Operations to measure. */
  readonly only?: readonly BenchOperation[];
  /** Print the report as JSON instead of a table. */
  readonly json?: boolean;
  /** Measure everything and print the table, even on a terminal. */
  readonly full?: boolean;
}

/** What to measure, and how to report progress. */
interface Plan extends Required<Pick<BenchStoreOptions, 'keys' | 'valueSize' | 'seconds' | 'only'>> {
  readonly kinds: readonly StoreKind[];
  readonly batches: readonly number[];
  readonly log?: (text: string) => void;
  /** Called after each planned round, with its length in rounds of a store. */
  readonly onRound?: (length: number) => void;
}

const fullPlan = { kinds: ['wasm', 'js', 'map'], only: benchOperations, batches, seconds: 0.3, log: progress } as const;
/** Takes about a minute. */
const shortPlan = {
  kinds: ['wasm', 'js'],
  only: ['set', 'get', 'txn', 'encode'],
  batches: [1, 128],
  seconds: 0.1,
} as const;

/** A child process that handles requests one at a time. */
export class Worker {
  readonly kind: StoreKind;
  readonly #child: ChildProcess;

  constructor(kind: StoreKind, program = fileURLToPath(new URL('./store-child.js', import.meta.url))) {
    this.kind = kind;
    this.#child = fork(program, {
      execArgv: ['--expose-gc', '--max-old-space-size=8192'],
      stdio: ['ignore', 'inherit', 'inherit', 'ipc'],
    });
  }

  ask<T>(request: Request): Promise<T> {
    return new Promise((resolve, reject) => {
      const onExit = (): void => {
        const { signalCode, exitCode } = this.#child;
        reject(new Error(`bench store: the ${this.kind} process ended (${signalCode ?? exitCode})`));
      };
      if (this.#child.signalCode !== null || this.#child.exitCode !== null) onExit();
      this.#child.once('exit', onExit);
      this.#child.once('message', (answer: { result?: T; error?: string }) => {
        this.#child.off('exit', onExit);
        if (answer.error === undefined) resolve(answer.result as T);
        else reject(new Error(answer.error));
      });
      // Sending fails only if the child has ended, which `onExit` reports.
      this.#child.send(request, () => {});
    });
  }

  stop(): void {
    this.#child.kill();
  }
}

/** Measures and prints the report. Rejects if the stores' replies differ. */
export async function benchStore(flags: BenchStoreOptions, paint: Paint): Promise<void> {
  const options = { ...flags, ...shapeOf(flags) };
  if (options.json || options.full || !process.stdout.isTTY) {
    const report = await measure({ ...fullPlan, ...options });
    process.stdout.write(options.json ? `${JSON.stringify(report)}\n` : formatTable(report));
    const warning = options.json && noiseWarning(report);
    if (warning) progress(warning);
    return;
  }
  const plan = { ...shortPlan, ...options };
  const storeRounds = plan.only.flatMap((op) => batchesOf(op, plan)).length * (ROUNDS + 1);
  const nodeRows = nodeWorkOf(plan.only, plan).length;
  const nodeRounds = nodeRows && NEW_NODE_ROUNDS + nodeRows * (ROUNDS + 1);
  const bar = new ProgressBar(storeRounds + nodeRounds * NODE_ROUND_FACTOR);
  const report = await measure({ ...plan, onRound: (length) => bar.step(length) }).finally(() => bar.clear());
  process.stdout.write(formatChart(report, paint));
}

/** Chooses the number of keys. Throws if the data cannot fit into a store. */
export function shapeOf({ keys, valueSize }: BenchStoreOptions): DataShape {
  const shape = { keys: keys ?? DEFAULT_KEYS, valueSize };
  const bytes = dataBytes(shape);
  if (keys === undefined && bytes > MAX_DEFAULT_BYTES)
    return { keys: Math.floor(REDUCED_BYTES / valueSize), valueSize };
  if (bytes <= HEAP_LIMIT_BYTES) return shape;
  const problem = `the data would take ${formatBytes(bytes)}, and a store holds ${formatBytes(HEAP_LIMIT_BYTES)}`;
  throw new Error(`bench store: ${problem}; ${smallerDataHint}`);
}

/** The planned batch sizes of an operation, reduced to what fits. */
const batchesOf = (operation: BenchOperation, plan: Plan): number[] => [
  ...new Set(plan.batches.map((batch) => fittingBatch(operation, plan, batch))),
];

async function measure(plan: Plan): Promise<StoreReport> {
  return { machine: machine(), ...(await measureStores(plan)), nodes: await measureNodes(plan) };
}

async function measureStores(plan: Plan): Promise<Pick<StoreReport, 'results' | 'loads'>> {
  const { keys, valueSize, only } = plan;
  const workers = plan.kinds.map((kind) => new Worker(kind));
  try {
    const loads = await load(workers, plan);
    await check(workers, plan);
    const results: StoreRow[] = [];
    for (const op of only) {
      for (const batch of batchesOf(op, plan)) {
        const measurements = await measureRow(workers, op, batch, plan);
        results.push(...measurements.map((rounds, i) => summarise(loads[i]!, { op, batch, keys, valueSize }, rounds)));
      }
    }
    return { results, loads };
  } finally {
    for (const worker of workers) worker.stop();
  }
}

/** The stores work at the same time, so the request must not be a measurement. */
const askAll = <T>(workers: readonly Worker[], request: Request): Promise<T[]> =>
  Promise.all(workers.map((worker) => worker.ask<T>(request)));

async function load(workers: readonly Worker[], { keys, valueSize, log }: Plan) {
  const loads: ({ store: StoreKind } & FillResult)[] = [];
  for (const worker of workers) {
    const fillResult = await worker
      .ask<FillResult>({ type: 'load', kind: worker.kind, shape: { keys, valueSize } })
      .catch(({ message }: Error) => {
        throw new Error(`cannot fill the ${worker.kind} store (${message}); ${smallerDataHint}`);
      });
    log?.(`${worker.kind}: filled with ${keys} keys, ${formatCompact(fillResult.opsPerSecond)}/s`);
    loads.push({ store: worker.kind, ...fillResult });
  }
  return loads;
}

/** Runs all operations without timing. All stores must return the same bytes, and end in the same state. */
async function check(workers: readonly Worker[], plan: Plan): Promise<void> {
  for (const operation of plan.only) {
    for (const batch of batchesOf(operation, plan)) {
      const answers = await askAll<CheckResult>(workers, { type: 'check', operation, batch });
      const [wasm, js, map] = answers as [CheckResult, CheckResult, CheckResult?];
      const rowLabel = `${operation} in batches of ${batch}`;
      if (wasm.results !== js.results) throw new Error(`bench store: ${rowLabel}: the stores' results differ`);
      if (wasm.state !== js.state) throw new Error(`bench store: ${rowLabel}: the stores' state hashes differ`);
      if (map && operation !== 'encode' && wasm.results !== map.results) {
        throw new Error(`bench store: ${rowLabel}: the bare map's results differ from the stores'`);
      }
    }
    plan.log?.(`${operation}: results are the same, byte for byte`);
  }
}

/** Rounds shorter than a turn are for a quick look. They are always noisy, and are not prolonged. */
const roundsOf = ({ seconds }: Plan, turnsPerRound: number) => ({
  turnsPerRound,
  maxPasses: seconds < TURN_SECONDS ? 1 : MAX_PASSES,
});

async function measureRow(workers: readonly Worker[], operation: BenchOperation, batch: number, plan: Plan) {
  await askAll(workers, { type: 'prepare', operation, batch });
  const turns = Math.ceil(plan.seconds / TURN_SECONDS);
  const request: Request = { type: 'measure', seconds: plan.seconds / turns };
  for (const worker of workers) await worker.ask({ ...request, seconds: plan.seconds });
  plan.onRound?.(1);
  const candidates = workers.map((worker) => () => worker.ask<Measurement>(request));
  return measureRounds(candidates, roundsOf(plan, turns), reporter(`${operation} in batches of ${batch}`, 1, plan));
}

async function measureNodes(plan: Plan): Promise<NodeRow[]> {
  const rows: NodeRow[] = [];
  const seconds = plan.seconds * NODE_ROUND_FACTOR;
  await onNodes(nodeWorkOf(plan.only, plan), plan, async (work, runs) => {
    const candidates = runs.map((run) => () => run(seconds));
    for (let n = rows.length === 0 ? NEW_NODE_ROUNDS : 0; n >= 0; n--) {
      for (const takeTurn of candidates) await takeTurn();
      plan.onRound?.(NODE_ROUND_FACTOR);
    }
    const title = `${work.op} on nodes, ${work.clients} clients with ${work.pipeline} in flight`;
    const all = await measureRounds(candidates, roundsOf(plan, 1), reporter(title, NODE_ROUND_FACTOR, plan));
    rows.push(...all.map((rounds, i) => ({ store: nodeStores[i]!, ...work, ...rateIn(rounds) })));
  });
  return rows;
}

function reporter(title: string, length: number, { kinds, log, onRound }: Plan) {
  return (rates: number[], n: number): void => {
    const figures = rates.map((rate, i) => `${kinds[i]} ${formatCompact(rate)}/s`).join(', ');
    log?.(`${title}, ${n > ROUNDS ? `${n}, for the noise` : `${n} of ${ROUNDS}`}: ${figures}`);
    if (n <= ROUNDS) onRound?.(length);
  };
}

function rateIn(rounds: readonly Turn[][]): Rate {
  const rates = rounds.map(rateOf);
  return { opsPerSecond: Math.round(median(rates)), spread: round(spread(rates), 3), rounds: rates.map(Math.round) };
}

function summarise(
  fillResult: { store: StoreKind } & FillResult,
  work: Pick<StoreRow, 'op' | 'batch' | 'keys' | 'valueSize'>,
  rounds: readonly Measurement[][],
): StoreRow {
  const turns = rounds.flat();
  return {
    store: fillResult.store,
    ...work,
    ...rateIn(rounds),
    p99Micros: round(median(turns.map((turn) => turn.p99Micros)), 2),
    bytesPerKey: Math.round(fillResult.bytesPerKey),
    maxPauseMs: round(Math.max(...turns.map((turn) => turn.maxPauseMs)), 2),
  };
}

function round(value: number, digits: number): number {
  return Number(value.toFixed(digits));
}

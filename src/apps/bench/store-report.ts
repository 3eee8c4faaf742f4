/** The results of `bench store`, as a chart for a terminal or as the full table. */
import { type Machine, machineLine } from './machine.js';
import { MAX_SPREAD } from './rounds.js';
import { formatCompact, median, spread, table } from './statistics.js';
import type { FillResult, StoreKind } from './store-child.js';
import type { NodeWork } from './store-nodes.js';
import type { BenchOperation } from './workload.js';

export interface Rate {
  readonly opsPerSecond: number;
  /** (largest − smallest) / median of the rounds' throughput. */
  readonly spread: number;
  /** The throughput in each round. */
  readonly rounds: readonly number[];
}

export interface NodeRow extends NodeWork, Rate {
  readonly store: StoreKind;
}

export interface StoreRow extends Rate {
  readonly store: StoreKind;
  readonly op: BenchOperation;
  readonly batch: number;
  readonly keys: number;
  readonly valueSize: number;
  readonly p99Micros: number;
  readonly bytesPerKey: number;
  readonly maxPauseMs: number;
}

export interface StoreReport {
  readonly machine: Machine;
  readonly results: readonly StoreRow[];
  /** Measurements of filling the empty stores. */
  readonly loads: readonly ({ readonly store: StoreKind } & FillResult)[];
  /** Measurements of three real nodes with each store. */
  readonly nodes: readonly NodeRow[];
}

export type Paint = (style: 'bold' | 'dim' | 'green', text: string) => string;

const BAR_COLUMNS = 26;
const nodesDiffer =
  'A node gains less than its store, because sockets, Raft and the disk take the\nsame time with either.';

const titles: Readonly<Record<BenchOperation, string>> = {
  set: 'Hash table: SET',
  get: 'Hash table: GET',
  delete: 'Hash table: DEL',
  mixed: 'Hash table: half SET, half GET',
  txn: 'Conflict checks: a commit of two keys',
  encode: 'Log encoding: from a SET line to a log entry',
};

const legend = `Legend:
  wasm, js, map  the WebAssembly store, the same in TypeScript, and a bare Map
  mixed          half set, half get
  txn            a commit that checks two keys for conflicts, and writes them
  encode         from a SET line to a log entry
  batch          commands in one call
  /s             commands a second of CPU time; the median of five rounds
  ±              the whole range of those rounds, relative to the median
  wasm:js        how many times as fast wasm was as js: the median of the rounds' ratios, which
                 may differ from the quotient of the rates; ? if a rate is too noisy
  p99 us         99th percentile of a call in microseconds, for wasm, js and map
  longest ms     the longest pause in milliseconds, for wasm, js and map
`;

/** The results of the two stores, for each kind of work. */
function pairsOf<Row extends StoreRow | NodeRow>(rows: readonly Row[]): [wasm: Row, js: Row][] {
  return rows.flatMap((row, i) => (row.store === 'wasm' ? [[row, rows[i + 1]!]] : []));
}

const isNoisy = (rows: readonly Rate[]): boolean => rows.some((row) => row.spread > MAX_SPREAD);

/** Says how many measurements are too noisy; undefined if none is. */
export function noiseWarning(report: StoreReport): string | undefined {
  const pairs = pairsOf([...report.results, ...report.nodes]);
  const noisyCount = pairs.filter(isNoisy).length;
  if (noisyCount === 0) return undefined;
  return (
    `Too noisy: ${noisyCount} of ${pairs.length} measurements, whose rounds span over ${percent(MAX_SPREAD)} of the median.\n` +
    'Run it again on an idle machine, or with more --seconds.'
  );
}

function conclusion(report: StoreReport): string {
  const lines = [`The store alone: ${comparison(pairsOf(report.results))}`];
  if (report.nodes.length > 0) lines.push(`Real nodes: ${comparison(pairsOf(report.nodes))}`, nodesDiffer);
  const warning = noiseWarning(report);
  if (warning) lines.push('That leaves out the measurements marked with ?.', warning);
  return lines.join('\n');
}

/** Compares the stores by the steady measurements alone, and not at all if most are noisy. */
function comparison(pairs: readonly [Rate, Rate][]): string {
  const factors = pairs.filter((pair) => !isNoisy(pair)).map(([wasm, js]) => median(ratios(wasm, js)));
  if (factors.length < pairs.length / 2) return 'this run allows no conclusion.';
  const range = (values: number[]) =>
    [...new Set([Math.min(...values), Math.max(...values)].map((value) => Number(value.toPrecision(2))))].join(' to ');
  const slowerCount = factors.filter((factor) => factor < 1).length;
  if (slowerCount === factors.length)
    return `TypeScript was ${range(factors.map((factor) => 1 / factor))} times as fast as WebAssembly.`;
  const exceptions = slowerCount === 0 ? '' : `\nIt was slower in ${slowerCount} of ${factors.length} measurements.`;
  return `WebAssembly was ${range(factors)} times as fast as TypeScript.${exceptions}`;
}

const byOperation = <Row extends StoreRow | NodeRow>(rows: readonly Row[]) =>
  [...new Set(rows.map(({ op }) => op))].map((op) => [op, rows.filter((row) => row.op === op)] as const);

/** Fits 80 columns. The bars of one operation share a scale. */
export function formatChart(report: StoreReport, paint: Paint): string {
  const { keys, valueSize } = report.results[0]!;
  const machine = machineLine(report.machine);
  const lines = [
    machine.length > 80 ? machine.replace(/, (?=[\d.]+ GiB)/, ',\n') : machine,
    `${keys.toLocaleString('en-US')} keys, values of ${valueSize} bytes. Both stores gave the same results.`,
    'Commands a second of CPU time: the median of five rounds, ± half their range.',
    "A ratio is the median of the rounds' ratios, not the quotient of the rates.",
  ];
  const addBars = <Row extends StoreRow | NodeRow>(title: string, rows: Row[], labelOf: (row: Row) => string) => {
    const fastest = Math.max(
      ...pairsOf(rows)
        .flat()
        .map((row) => row.opsPerSecond),
    );
    const bar = (row: Rate) =>
      '█'.repeat(Math.max(1, Math.round((BAR_COLUMNS * row.opsPerSecond) / fastest))).padEnd(BAR_COLUMNS);
    const rate = (row: Rate) => `${formatCompact(row.opsPerSecond).padStart(6)} ±${percent(row.spread / 2)}`;
    lines.push('', paint('bold', title));
    for (const [wasm, js] of pairsOf(rows)) {
      const label = `  ${labelOf(wasm)}`.padEnd(18);
      lines.push(
        `${label}WebAssembly ${paint('green', bar(wasm))} ${rate(wasm).padEnd(12)} ${paint('bold', ratio(wasm, js))}`,
        `${' '.repeat(label.length)}TypeScript  ${paint('dim', bar(js))} ${rate(js)}`,
      );
    }
  };
  for (const [op, rows] of byOperation(report.results))
    addBars(titles[op], rows, ({ batch }) => (batch === 1 ? 'one at a time' : `batches of ${batch}`));
  for (const [op, rows] of byOperation(report.nodes))
    addBars(`Three real nodes: ${op.toUpperCase()}s a second of elapsed time`, rows, ({ clients, pipeline }) =>
      pipeline === 1 ? `${clients} clients` : `${clients} clients × ${pipeline}`,
    );
  return `${lines.join('\n')}\n\n${paint('bold', conclusion(report))}\n`;
}

export function formatTable(report: StoreReport): string {
  const head = ['op', 'batch', 'wasm/s', '±', 'js/s', '±', 'map/s', '±', 'wasm:js', '±', 'wasm:map', 'js:map'];
  const rows: string[][] = [[...head, 'p99 us', 'js', 'map', 'longest ms', 'js', 'map']];
  for (let i = 0; i < report.results.length; i += report.loads.length) {
    const [wasm, js, map] = report.results.slice(i, i + report.loads.length) as [StoreRow, StoreRow, StoreRow];
    const all = [wasm, js, map];
    rows.push([
      wasm.op,
      String(wasm.batch),
      ...all.flatMap((row) => [formatCompact(row.opsPerSecond), percent(row.spread)]),
      ratio(wasm, js),
      percent(spread(ratios(wasm, js))),
      ratio(wasm, map),
      ratio(js, map),
      ...all.map((row) => row.p99Micros.toFixed(1)),
      ...all.map((row) => row.maxPauseMs.toFixed(1)),
    ]);
  }
  const [first] = report.results;
  const size = first ? `${first.keys} keys, values of ${first.valueSize} bytes; commands a second of CPU time\n` : '';
  return [
    `${machineLine(report.machine)}\n`,
    size,
    '\n',
    table(rows),
    '\n',
    ...report.loads.map((l) => `${memoryLine(l)}\n`),
    report.nodes.length > 0 ? `\nThree real nodes; commands a second of elapsed time\n\n${nodeTable(report)}` : '',
    `\n${legend}\n${conclusion(report)}\n`,
  ].join('');
}

function nodeTable({ nodes }: StoreReport): string {
  const rows = pairsOf(nodes).map(([wasm, js]) => [
    `${wasm.clients} clients, ${wasm.pipeline} in flight: ${wasm.op}`,
    ...[wasm, js].flatMap((row) => [formatCompact(row.opsPerSecond), percent(row.spread)]),
    ratio(wasm, js),
  ]);
  return table([['', 'wasm/s', '±', 'js/s', '±', 'wasm:js'], ...rows]);
}

function memoryLine(l: { store: StoreKind } & FillResult): string {
  const pause = `longest pause while filling ${l.maxPauseMs.toFixed(1)} ms`;
  const rate = `filled at ${formatCompact(l.opsPerSecond)}/s`;
  return `${l.store.padEnd(4)}  ${Math.round(l.bytesPerKey)} bytes a key, ${rate}, ${pause}`;
}

function ratios(a: Rate, b: Rate): number[] {
  return a.rounds.map((rate, i) => rate / b.rounds[i]!);
}

function ratio(a: Rate, b: Rate): string {
  if (b.opsPerSecond === 0) return '-';
  return `${median(ratios(a, b)).toPrecision(3)}x${isNoisy([a, b]) ? '?' : ''}`;
}

function percent(fraction: number): string {
  return `${Math.round(fraction * 100)}%`;
}

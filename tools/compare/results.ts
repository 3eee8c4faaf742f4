/** The results of a comparison. The tables and the documentation are made from this alone. */
import type { Machine } from '../../src/apps/bench/machine.js';
import { type Buckets, Histogram, median } from '../../src/apps/bench/statistics.js';
import { type ServiceName, serviceNames } from './fleet.js';
import type { Row, Section } from './plan.js';

/** One measurement of one server. */
export interface Measurement {
  readonly perSecond: number;
  /** Latencies in microseconds. */
  readonly latencies: Buckets;
  readonly errors: number;
  readonly firstErrors: readonly string[];
  /** CPU time of all processes of the server, in microseconds a command; null if it is not known. */
  readonly cpuPerCommand: number | null;
  /** Memory of all processes of the server at the end; null if it is not known. */
  readonly mebibytes: number | null;
  /** CPU use of the busiest process of the load generator, as a fraction of a core. */
  readonly loadCpu: number;
}

export interface Cell {
  readonly server: ServiceName;
  readonly runs: readonly Measurement[];
  /** Why there are no figures. */
  readonly missing?: string;
}

export interface RowResult extends Omit<Row, 'servers'> {
  readonly cells: readonly Cell[];
}

export interface SectionResult extends Omit<Section, 'rows'> {
  readonly rows: readonly RowResult[];
}

/** Rows of cells; the first row has the headings. */
export type Table = readonly (readonly string[])[];

export interface ScenarioResult {
  readonly title: string;
  readonly tables: readonly Table[];
  /** Why there are no tables. */
  readonly missing?: string;
}

export interface Report {
  readonly machine: Machine;
  /** The versions of the programs, by name. */
  readonly versions: Readonly<Record<string, string>>;
  readonly rounds: number;
  readonly seconds: number;
  readonly loadProcesses: number;
  readonly sections: readonly SectionResult[];
  readonly scenarios?: readonly ScenarioResult[];
}

/** Removes the baseline's columns, because the documentation describes only this build. */
export function withoutBaseline({ sections, scenarios = [], ...rest }: Report): Report {
  const filterRow = (row: RowResult) => ({ ...row, cells: row.cells.filter(({ server }) => server !== 'baseline') });
  const filterTable = (table: Table) =>
    table.map((row) => row.filter((_, i) => table[0]![i] !== serviceNames.baseline));
  return {
    ...rest,
    sections: sections.map((section) => ({ ...section, rows: section.rows.map(filterRow) })),
    scenarios: scenarios.map((scenario) => ({ ...scenario, tables: scenario.tables.map(filterTable) })),
  };
}

/** Half the range of the values, relative to their median. Undefined for a single value or a median of 0. */
export const spreadOf = (values: readonly number[]): number | undefined =>
  values.length < 2 || median(values) === 0
    ? undefined
    : (Math.max(...values) - Math.min(...values)) / 2 / median(values);

export type Medians<Name extends string> = Record<Name, number> & { readonly spread: Record<Name, number | undefined> };

/** The figures of one cell over its runs. */
export type Summary = NonNullable<ReturnType<typeof summaryOf>>;

/** At this fraction of a core, the load generator itself is the bottleneck. */
const LOAD_CPU_LIMIT = 0.9;

function latenciesOf(cell: Cell): Histogram {
  const histogram = new Histogram();
  for (const { latencies } of cell.runs) {
    const sum = latencies.reduce((total, [micros, count]) => total + micros * count, 0);
    histogram.merge(latencies, sum, latencies.at(-1)?.[0] ?? 0);
  }
  return histogram;
}

/** Summarises a cell's runs. Returns undefined if the server was not measured. */
export function summaryOf(cell: Cell) {
  if (cell.runs.length === 0) return undefined;
  const speeds = cell.runs.map((run) => run.perSecond);
  const histogram = latenciesOf(cell);
  const millis = (quantile: number) => histogram.quantile(quantile) / 1000;
  const medianOfKnown = (of: (run: Measurement) => number | null) => {
    const values = cell.runs.flatMap((run) => of(run) ?? []);
    return values.length === 0 ? null : median(values);
  };
  return {
    perSecond: median(speeds),
    spread: spreadOf(speeds),
    /** Latencies of all runs together, in milliseconds. */
    millis: { p50: millis(0.5), p99: millis(0.99), p999: millis(0.999) },
    cpuPerCommand: medianOfKnown((run) => run.cpuPerCommand),
    mebibytes: medianOfKnown((run) => run.mebibytes),
    errors: cell.runs.reduce((sum, run) => sum + run.errors, 0),
    /** Whether the load generator was CPU-bound, so the server may be faster than measured. */
    isLoadLimited: cell.runs.some((run) => run.loadCpu >= LOAD_CPU_LIMIT),
  };
}

/** The speed of the row's first server divided by that of each other one, by server. */
export function ratiosOf(row: RowResult): ReadonlyMap<ServiceName, number> {
  const [first, ...others] = row.cells.map((cell) => ({ server: cell.server, summary: summaryOf(cell) }));
  const ratios = new Map<ServiceName, number>();
  for (const { server, summary } of others) {
    if (first?.summary && summary && summary.perSecond > 0)
      ratios.set(server, first.summary.perSecond / summary.perSecond);
  }
  return ratios;
}

/** A report as text: tables for the terminal, and sections of Markdown for docs/benchmarks.md. */
import { machineLine } from '../../src/apps/bench/machine.js';
import { table } from '../../src/apps/bench/statistics.js';
import { type ServiceName, serviceNames } from './fleet.js';
import { workText } from './plan.js';
import {
  type Cell,
  type Medians,
  type Report,
  type RowResult,
  ratiosOf,
  type SectionResult,
  type Summary,
  summaryOf,
} from './results.js';

/** Formats a number with thousands separators, or with two significant digits below 100. */
export const figure = (value: number): string =>
  value.toLocaleString('en', value >= 100 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 2 });

const rounded = (value: number): number => Number(value.toPrecision(3));

export const rateText = (perSecond: number): string => `${figure(rounded(perSecond))}/s`;

/** Formats a spread such as ` ±4 %`. Empty for a single measurement. */
export const spreadText = (spread: number | undefined): string =>
  spread === undefined ? '' : ` ±${Math.round(100 * spread)} %`;

const speedText = ({ perSecond, spread }: Pick<Summary, 'perSecond' | 'spread'>): string =>
  rateText(perSecond) + spreadText(spread);

/** Formats a scenario's median rate with its spread. */
export const medianRateText = <Name extends string>(medians: Medians<Name>, name: Name): string =>
  speedText({ perSecond: medians[name], spread: medians.spread[name] });

const versionsText = ({ versions }: Report): string =>
  Object.entries(versions)
    .map(([name, version]) => `${name} ${version}`)
    .join(', ');

const measuredScenarios = ({ scenarios = [] }: Report) => scenarios.filter(({ tables }) => tables.length > 0);

// ── For the terminal ─────────────────────────────────────────────────────────────────────────────────────────────────

export function terminalText(report: Report): string {
  const { machine, rounds, seconds } = report;
  const head = `${machineLine(machine)}\n${versionsText(report)}\n${rounds} x ${seconds} s for each figure\n`;
  return [
    head,
    ...report.sections.map((section) => `\n${section.title}\n${sectionTable(section)}`),
    ...measuredScenarios(report).map(({ title, tables }) => `\n${title}\n${tables.map(table).join('\n')}`),
    notes(report),
  ].join('');
}

function sectionTable({ rows }: SectionResult): string {
  const lines = [['', 'a second', 'ratio', 'p50 ms', 'p99', 'p99.9', 'CPU µs a command', 'MiB', 'errors']];
  for (const row of rows) {
    const ratios = ratiosOf(row);
    lines.push([(/^\d+$/.test(row.name) ? `${row.name}  ` : '') + workText(row.work)]);
    for (const cell of row.cells) lines.push(cellLine(cell, ratios.get(cell.server)));
  }
  return table(lines);
}

const figureOrDash = (value: number | null): string => (value === null ? '–' : figure(value));

/** Speed, latencies, CPU time, memory and errors; empty if the server was not measured. */
function figuresOf(cell: Cell): readonly string[] {
  const summary = summaryOf(cell);
  if (!summary) return [];
  const { millis, cpuPerCommand, mebibytes, errors } = summary;
  const times = [millis.p50, millis.p99, millis.p999].map(figure);
  const speed = speedText(summary) + (summary.isLoadLimited ? ' *' : '');
  return [speed, ...times, figureOrDash(cpuPerCommand), figureOrDash(mebibytes), `${errors}`];
}

function cellLine(cell: Cell, ratio: number | undefined): string[] {
  const [speed = '–', ...others] = figuresOf(cell);
  return [`   ${serviceNames[cell.server]}`, speed, ratio?.toFixed(2) ?? '', ...others];
}

/** Footnotes for a report: missing results, errors, and results limited by the load generator. */
function notesOf({ sections, scenarios = [] }: Report): readonly string[] {
  const cells = sections.flatMap(({ rows }) => rows.flatMap((row) => row.cells));
  const missing = cells.flatMap(({ server, missing }) => (missing ? [`${serviceNames[server]}: ${missing}`] : []));
  const errors = cells.flatMap(({ server, runs }) =>
    runs.flatMap(({ firstErrors }) => firstErrors.map((text) => `${serviceNames[server]} replied: ${text}`)),
  );
  const limited = cells.some((cell) => summaryOf(cell)?.isLoadLimited)
    ? ['* The load generator had no CPU time left: the server may be faster.']
    : [];
  const failed = scenarios.flatMap(({ title, missing }) => (missing ? [`${title}: ${missing}`] : []));
  const noProcNote =
    cells.length > 0 && cells.every((cell) => (summaryOf(cell)?.mebibytes ?? null) === null)
      ? ['This system does not tell CPU time and memory of other processes (Linux does, in /proc).']
      : [];
  return [...new Set([...limited, ...noProcNote, ...missing, ...failed, ...errors])];
}

const notes = (report: Report): string =>
  notesOf(report)
    .map((note, i) => `${i === 0 ? '\n' : ''}${note}\n`)
    .join('');

// ── For the documentation ────────────────────────────────────────────────────────────────────────────────────────────

const marks = ['<!-- bench:compare -->', '<!-- /bench:compare -->'] as const;

/** Puts a text between the marks of a page. Throws if the page has none. */
export function replaceMarkedSection(page: string, text: string): string {
  const [start, end] = marks.map((mark) => page.indexOf(mark)) as [number, number];
  if (start < 0 || end < start) throw new Error(`the page has no ${marks.join(' and ')}`);
  return `${page.slice(0, start + marks[0].length)}\n${text}${page.slice(end)}`;
}

const methodText = ({ rounds, seconds }: Report): string =>
  `${rounds} measurement${rounds === 1 ? '' : 's'} of ${seconds} s`;

export function markdown(report: Report): string {
  const { machine } = report;
  const notes = notesOf(report);
  return [
    `${machineLine(machine)}; ${versionsText(report)}. Each figure is the median of ${methodText(report)}, taken alternately after a warm-up, ± half their range.\n`,
    ...report.sections.map((section) => `\n## ${section.title}\n\n${markdownTable(section)}`),
    ...measuredScenarios(report).map(({ title, tables }) => `\n## ${title}\n\n${tables.map(markdownOf).join('\n')}`),
    notes.length > 0 ? `\n${notes.map((note) => `- ${escapeCell(note)}\n`).join('')}` : '',
    '\n',
  ].join('');
}

const headlineColumns: readonly ServiceName[] = ['three', 'etcd', 'postgres', 'redisDisk'];
const headlines: readonly (readonly [row: string, title: string, servers: readonly ServiceName[]])[] = [
  ['1', 'SET, 100 clients', ['three', 'etcd']],
  ['4', 'linearizable GET, 100 clients', ['three', 'etcd']],
  ['queues-0', 'BullMQ, adding jobs', ['three', 'postgres', 'redisDisk']],
  ['queues-2', 'BullMQ, working on jobs', ['three', 'postgres', 'redisDisk']],
];

/** The rows of the README that come from scenarios, in the order of `headlineColumns`. */
function scenarioHeadlines({ scenarios = [] }: Report): (string | undefined)[][] {
  const rows = scenarios.flatMap(({ tables }) => tables[0] ?? []);
  const rowOf = (start: string) => rows.find(([title]) => title!.startsWith(start));
  const commitsOf = (server: ServiceName, client: string) => rowOf(`${serviceNames[server]}, ${client}`)?.[1];
  const callsOf = (start: string) => [rowOf(start)?.[1], '', rowOf(start)?.[2], ''];
  return [
    [
      'transactions',
      commitsOf('three', 'db.transaction'),
      '',
      commitsOf('postgres', 'SELECT'),
      commitsOf('redisDisk', 'WATCH'),
    ],
    ['table inserts', ...callsOf('an insert')],
    ['table pages', ...callsOf('a page')],
  ];
}

/** The table for the README, with a column for each server. Undefined if the report lacks one of its figures. */
export function headline(report: Report): string | undefined {
  const rows = report.sections.flatMap((section) => section.rows);
  const figureOf = (name: string, server: ServiceName): string | undefined => {
    const cell = rows.find((row) => row.name === name)?.cells.find((one) => one.server === server);
    const summary = cell && summaryOf(cell);
    return summary && speedText(summary);
  };
  const names = headlineColumns.map((server) => serviceNames[server] + (server === 'three' ? ', 3 nodes' : ''));
  const lines = headlines.map(([name, title, servers]) => [
    title,
    ...headlineColumns.map((server) => (servers.includes(server) ? figureOf(name, server) : '')),
  ]);
  const all = [['workload', ...names], ...lines, ...scenarioHeadlines(report)];
  return all.flat().includes(undefined) ? undefined : markdownOf(all as string[][]);
}

function markdownOf(rows: readonly (readonly string[])[]): string {
  const [head, ...body] = rows.map((cells) => `| ${cells.map(escapeCell).join(' | ')} |\n`);
  return `${head}|${'---|'.repeat(rows[0]!.length)}\n${body.join('')}`;
}

function markdownTable(section: SectionResult): string {
  const servers = [...new Set(section.rows.flatMap(({ cells }) => cells.map(({ server }) => server)))];
  const isPairs = section.rows.some(({ cells }) => cells.length < servers.length);
  return markdownOf(isPairs ? pairs(section.rows) : columns(section.rows, servers));
}

/** Builds one table row per pair of compared servers. */
function pairs(rows: readonly RowResult[]): readonly string[][] {
  const first = serviceNames[rows[0]!.cells[0]!.server];
  const lines = rows.flatMap((row) => {
    const [own, ...others] = row.cells;
    return others.map((other) => [
      workText(row.work),
      cellText(own!),
      `${serviceNames[other.server]}: ${cellText(other)}`,
      ratiosOf(row).get(other.server)?.toFixed(2) ?? '',
    ]);
  });
  return [['', first, 'beside it', 'ratio'], ...lines];
}

function columns(rows: readonly RowResult[], servers: readonly ServiceName[]): readonly string[][] {
  return [
    ['', ...servers.map((name) => serviceNames[name])],
    ...rows.map((row) => [workText(row.work), ...row.cells.map(cellText)]),
  ];
}

function cellText(cell: Cell): string {
  const summary = summaryOf(cell);
  if (!summary) return '–';
  const { millis, isLoadLimited } = summary;
  return `${speedText(summary)}${isLoadLimited ? ' *' : ''}, p50 ${figure(millis.p50)} ms, p99 ${figure(millis.p99)} ms`;
}

const escapeCell = (text: string): string => text.replaceAll('|', '\\|').replace(/\s+/g, ' ').replace(/^\*/, '\\*');

/** Renders a report as one self-contained HTML page with plots, in the reader's colour scheme. */
import { machineLine } from '../../src/bench/machine.js';
import { barChart, escapeHtml, type Line, lineChart, type Tick } from './chart.js';
import { type ServiceName, serviceNames } from './fleet.js';
import { bytesText, workText } from './plan.js';
import {
  type Cell,
  latenciesOf,
  type Report,
  type RowResult,
  type ScenarioResult,
  type SectionResult,
  type Summary,
  summaryOf,
} from './results.js';
import { figure, figuresOf, measuredScenarios, methodText, notesOf, speedText, versionsText } from './text.js';

/** Each server's colour in the light and dark themes. The colours also differ in brightness. */
const colours: Readonly<Record<ServiceName, readonly [light: string, dark: string]>> = {
  three: ['#0060c8', '#58a6ff'],
  one: ['#7a4fd0', '#b392f0'],
  five: ['#00838f', '#4dd0e1'],
  encrypted: ['#7a4fd0', '#b392f0'],
  baseline: ['#8a6d1a', '#e3c567'],
  postgres: ['#0f766e', '#5eead4'],
  etcd: ['#d1690a', '#ffa657'],
  redisDisk: ['#c62828', '#ff7b72'],
  redisMemory: ['#c62828', '#ff7b72'],
  bare: ['#6b7280', '#9aa4b2'],
  bareEncrypted: ['#374151', '#d1d5db'],
};

const css = `
:root { color-scheme: light dark; --text: #1f2328; --soft: #59636e; --line: #d8dee4; --page: #fff; ${colourVariables(0)} }
@media (prefers-color-scheme: dark) {
  :root { --text: #e6edf3; --soft: #9198a1; --line: #30363d; --page: #0d1117; ${colourVariables(1)} }
}
body { font: 15px/1.5 system-ui, sans-serif; color: var(--text); background: var(--page); max-width: 1020px;
  margin: 2rem auto; padding: 0 1rem; }
h2 { margin-top: 2.5rem; } h3 { font-size: 1rem; margin: 0 0 .25rem; } p, figcaption { color: var(--soft); }
.plots { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 420px), 1fr)); gap: 1.5rem; }
figure { margin: 0; max-width: 500px; } figcaption { font-size: .85rem; }
svg { width: 100%; font-size: 12px; fill: var(--text); } .end { text-anchor: end; } .middle { text-anchor: middle; }
.grid { stroke: var(--line); } polyline { fill: none !important; stroke-width: 2; } .dashed { stroke-dasharray: 5 4; }
.key span { display: inline-block; margin-right: 1.2rem; } .key i { display: inline-block; width: .8rem; height: .8rem;
  border-radius: 2px; margin-right: .4rem; vertical-align: -1px; }
.wide { overflow-x: auto; } table { border-collapse: collapse; font-size: .9rem; font-variant-numeric: tabular-nums; }
th, td { padding: .25rem .8rem .25rem 0; border-bottom: 1px solid var(--line); text-align: right; white-space: nowrap; }
th:first-child, td:first-child { text-align: left; }
${Object.keys(colours)
  .map((name) => `.${name} { fill: var(--${name}); stroke: var(--${name}); background: var(--${name}); }`)
  .join('\n')}
`;

function colourVariables(scheme: 0 | 1): string {
  return Object.entries(colours)
    .map(([name, pair]) => `--${name}: ${pair[scheme]};`)
    .join(' ');
}

export function htmlPage(report: Report): string {
  const { machine } = report;
  const about = `${machineLine(machine)}; ${versionsText(report)}; ${methodText(report)} for each figure`;
  const notes = notesOf(report).map((note) => `<li>${escapeHtml(note)}</li>`);
  return `<!doctype html>
<html lang="en"><head><meta charset="utf-8"><meta name="viewport" content="width=device-width">
<title>Distributed beside etcd and Redis</title><style>${css}</style></head><body>
<h1>Distributed beside etcd and Redis</h1>
<p>${escapeHtml(about)}. All servers, their disks and the load generator share this machine.</p>
${notes.length > 0 ? `<ul>${notes.join('')}</ul>` : ''}
${[...report.sections.map(sectionHtml), ...measuredScenarios(report).map(scenarioHtml)].join('\n')}
</body></html>
`;
}

function sectionHtml(section: SectionResult): string {
  const servers = [...new Set(section.rows.flatMap(({ cells }) => cells.map(({ server }) => server)))];
  const key = servers.map((name) => `<span><i class="${name}"></i>${escapeHtml(serviceNames[name])}</span>`);
  const plots = section.xAxis === undefined ? section.rows.map(rowPlots) : sweepPlots(section, servers);
  return `<h2>${escapeHtml(section.title)}</h2><p class="key">${key.join('')}</p>
<div class="plots">${plots.join('')}</div>
<div class="wide">${figures(section)}</div>`;
}

function scenarioHtml({ title, tables }: ScenarioResult): string {
  const html = tables.map((rows) => rows.map((cells, i) => tableRow(cells, i === 0 ? 'th' : 'td')).join(''));
  return `<h2>${escapeHtml(title)}</h2>${html.map((rows) => `<div class="wide"><table>${rows}</table></div>`).join('<br>')}`;
}

const tableRow = (cells: readonly string[], tag: 'th' | 'td'): string =>
  `<tr>${cells.map((text) => `<${tag}>${escapeHtml(text)}</${tag}>`).join('')}</tr>`;

const plot = (title: string, caption: string, ...drawings: readonly string[]): string =>
  `<figure><h3>${escapeHtml(title)}</h3>${drawings.join('')}<figcaption>${escapeHtml(caption)}</figcaption></figure>`;

const millisText = (value: number): string => (value < 1000 ? `${figure(value)} ms` : `${figure(value / 1000)} s`);

/** The quantiles shown in a latency plot. */
const quantiles = [0.5, 0.75, 0.9, 0.95, 0.99, 0.995, 0.999, 0.9995, 0.9999];
const quantileTicks = [0.5, 0.9, 0.99, 0.999, 0.9999].map((q): Tick => ({ at: rarity(q), text: `${q * 100} %` }));

/** Maps a quantile to its axis position: 2 for the median, 10 for p90, 100 for p99. */
function rarity(quantile: number): number {
  return 1 / (1 - quantile);
}

/** Speeds as bars, and latencies by percentile. */
function rowPlots(row: RowResult): string {
  const bars = row.cells.map((cell) => {
    const summary = summaryOf(cell);
    const text = summary ? speedText(summary) : 'not measured';
    return { name: serviceNames[cell.server], style: cell.server, value: summary?.perSecond ?? 0, text };
  });
  const lines = row.cells.map((cell): Line => {
    const histogram = latenciesOf(cell);
    const known = quantiles.filter((quantile) => rarity(quantile) * 10 <= histogram.count);
    const points = known.map((quantile) => [rarity(quantile), histogram.quantile(quantile) / 1000] as const);
    return { name: serviceNames[cell.server], style: cell.server, points };
  });
  const title = workText(row.work);
  const latencies = lineChart({
    title: `${title}: latency`,
    xAxis: 'share of the requests that take at most so long',
    xTicks: quantileTicks,
    lines,
    format: millisText,
  });
  return plot(title, 'Requests a second, and their latency.', barChart(`${title}: requests a second`, bars), latencies);
}

/** Plots throughput and latency against the parameter that the section varies. */
function sweepPlots(
  { rows, title, xAxis = '', name }: SectionResult,
  servers: readonly ServiceName[],
): readonly string[] {
  const tickText = (x: number) => (name === 'sizes' ? bytesText(x) : x.toLocaleString('en'));
  const xTicks = rows.map(({ x = 1 }): Tick => ({ at: x, text: tickText(x) }));
  const lines = (value: (summary: Summary) => number, isDashed = false) =>
    servers.map((server): Line => {
      const points = rows.flatMap(({ x = 1, cells }) => {
        const cell = cells.find((one) => one.server === server);
        const summary = cell && summaryOf(cell);
        return summary ? [[x, value(summary)] as const] : [];
      });
      return { name: serviceNames[server], style: server, points, isDashed };
    });
  const latencies = [...lines(({ millis }) => millis.p50), ...lines(({ millis }) => millis.p99, true)];
  return [
    plot(
      'Requests a second',
      'Both axes are logarithmic.',
      lineChart({ title: `${title}: speed`, xAxis, xTicks, lines: lines((s) => s.perSecond), format: figure }),
    ),
    plot(
      'Latency',
      'Median, and dashed the 99th percentile.',
      lineChart({ title: `${title}: latency`, xAxis, xTicks, lines: latencies, format: millisText }),
    ),
  ];
}

function figures({ rows }: SectionResult): string {
  const head = ['', 'a second', 'p50 ms', 'p99 ms', 'p99.9 ms', 'CPU µs a command', 'MiB', 'errors'];
  const body = rows.flatMap((row) => row.cells.map((cell) => cellRow(row, cell)));
  return `<table>${tableRow(head, 'th')}${body.join('')}</table>`;
}

function cellRow(row: RowResult, cell: Cell): string {
  return tableRow([`${workText(row.work)}: ${serviceNames[cell.server]}`, ...figuresOf(cell)], 'td');
}

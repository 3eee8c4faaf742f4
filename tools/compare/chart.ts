/** Plots as SVG texts, which need no library and no network. Their colours are classes of the page. */

export const escapeHtml = (text: string): string =>
  text.replace(/[&<>"']/g, (character) => `&#${character.charCodeAt(0)};`);

export interface Tick {
  readonly at: number;
  readonly text: string;
}

export interface Line {
  readonly name: string;
  /** The CSS class that sets the colour. */
  readonly style: string;
  readonly points: readonly (readonly [x: number, y: number])[];
  readonly isDashed?: boolean;
}

export interface LineChart {
  readonly title: string;
  readonly xAxis: string;
  readonly xTicks: readonly Tick[];
  readonly lines: readonly Line[];
  /** Formats a value on the vertical axis. */
  readonly format: (value: number) => string;
}

const [WIDTH, HEIGHT] = [460, 250];
const [LEFT, RIGHT, TOP, BOTTOM] = [58, 14, 12, 42];

/** Maps a positive range to coordinates on a logarithmic scale. */
function logScale(low: number, high: number, from: number, to: number): (value: number) => number {
  const [a, b] = [Math.log(low), Math.log(high)];
  return (value) => (b === a ? (from + to) / 2 : from + ((Math.log(value) - a) / (b - a)) * (to - from));
}

/** Round numbers (1, 2 and 5 times powers of ten, or those powers alone) that enclose the range. */
export function roundTicks(low: number, high: number): readonly number[] {
  const steps = high / low > 300 ? [1] : [1, 2, 5];
  const ticks: number[] = [];
  for (let power = Math.floor(Math.log10(low)) - 1; ticks.length === 0 || ticks.at(-1)! < high; power++) {
    for (const step of steps) {
      const tick = Number(`${step}e${power}`);
      if (ticks.length > 0 && ticks.at(-1)! >= high) break;
      if (tick <= low) ticks.length = 0;
      ticks.push(tick);
    }
  }
  return ticks;
}

const at = (value: number): string => value.toFixed(1);

/** Draws a line chart with two logarithmic axes. */
export function lineChart({ title, xAxis, xTicks, lines, format }: LineChart): string {
  const ys = lines.flatMap(({ points }) => points.map(([, y]) => y)).filter((y) => y > 0);
  if (ys.length === 0) return '';
  const yTicks = roundTicks(Math.min(...ys), Math.max(...ys));
  const x = logScale(xTicks[0]!.at, xTicks.at(-1)!.at, LEFT + 12, WIDTH - RIGHT - 12);
  const y = logScale(yTicks[0]!, yTicks.at(-1)!, HEIGHT - BOTTOM, TOP);
  const grid = yTicks.map(
    (tick) =>
      `<line class="grid" x1="${LEFT}" x2="${WIDTH - RIGHT}" y1="${at(y(tick))}" y2="${at(y(tick))}"/>` +
      `<text class="end" x="${LEFT - 6}" y="${at(y(tick) + 4)}">${escapeHtml(format(tick))}</text>`,
  );
  const labels = xTicks.map(
    (tick) => `<text class="middle" x="${at(x(tick.at))}" y="${HEIGHT - BOTTOM + 18}">${escapeHtml(tick.text)}</text>`,
  );
  const drawn = lines.map((line) => drawLine(line, x, y, format));
  const axis = `<text class="middle" x="${(LEFT + WIDTH - RIGHT) / 2}" y="${HEIGHT - 6}">${escapeHtml(xAxis)}</text>`;
  return svg(title, HEIGHT, [...grid, ...labels, axis, ...drawn]);
}

function drawLine(
  { name, style, points, isDashed }: Line,
  x: (value: number) => number,
  y: (value: number) => number,
  format: (value: number) => string,
): string {
  const places = points.filter(([, value]) => value > 0).map(([a, b]) => [at(x(a)), at(y(b)), b] as const);
  const path = places.map(([a, b]) => `${a},${b}`).join(' ');
  const dots = places.map(
    ([a, b, value]) =>
      `<circle class="${style}" cx="${a}" cy="${b}" r="3"><title>${escapeHtml(`${name}: ${format(value)}`)}</title></circle>`,
  );
  return `<polyline class="${style}${isDashed ? ' dashed' : ''}" points="${path}"/>${dots.join('')}`;
}

export interface Bar {
  readonly name: string;
  readonly style: string;
  readonly value: number;
  /** The label after the bar. */
  readonly text: string;
}

const [BAR, GAP, NAME, TEXT] = [18, 8, 180, 146];

/** Horizontal bars from 0. */
export function barChart(title: string, bars: readonly Bar[]): string {
  const maximum = Math.max(...bars.map(({ value }) => value), 1);
  const drawn = bars.map(({ name, style, value, text }, i) => {
    const y = GAP + i * (BAR + GAP);
    const width = (value / maximum) * (WIDTH - NAME - TEXT);
    return (
      `<text class="end" x="${NAME - 8}" y="${y + 13}">${escapeHtml(name)}</text>` +
      `<rect class="${style}" x="${NAME}" y="${y}" width="${at(width)}" height="${BAR}" rx="2"/>` +
      `<text x="${at(NAME + width + 6)}" y="${y + 13}">${escapeHtml(text)}</text>`
    );
  });
  return svg(title, GAP + bars.length * (BAR + GAP), drawn);
}

function svg(title: string, height: number, parts: readonly string[]): string {
  return `<svg viewBox="0 0 ${WIDTH} ${height}" role="img" aria-label="${escapeHtml(title)}">${parts.join('')}</svg>`;
}

/**
 * Judges the benchmarks of test/timings/. A slow machine misses targets with any version, so a missed target fails only
 * if a released program does clearly better on the same machine. Lower figures are better.
 */

/** The baseline stays at this release, so that small losses cannot add up over several releases. */
export const baselineRelease = '0.9';
const rounds = 5;
const maxRatio = 1.25;

/** A benchmark may report one name several times; the worst figure counts. */
function worstOf(benchmark, what) {
  const figures = benchmark?.figures.filter((one) => one.what === what).map(({ figure }) => figure) ?? [];
  return figures.length > 0 ? Math.max(...figures) : undefined;
}

/** Undefined unless every round has the figure. */
function medianOf(runs, what) {
  const figures = runs.map((run) => worstOf(run, what));
  return figures.includes(undefined) ? undefined : figures.sort((a, b) => a - b)[Math.floor(runs.length / 2)];
}

function failureOf({ what, target, median, baseline }) {
  if (median < target || median <= maxRatio * baseline) return [];
  if (median === undefined || baseline === undefined)
    return `${what}: misses its target, and cannot be compared with ${baselineRelease}`;
  return `${what}: misses its target, and is ${Math.round(100 * (median / baseline - 1))} % worse than ${baselineRelease}`;
}

/**
 * A benchmark is `{ title, hasPassed, figures }`, and a figure `{ what, figure, target }`. `rerun(benchmark,
 * isBaseline)` measures it again. Returns the `missed` targets, and a text for each of the `failures`.
 */
export async function judge(benchmarks, rerun) {
  const missed = [];
  const failures = benchmarks.length > 0 ? [] : ['no benchmark ran'];
  for (const benchmark of benchmarks) {
    const misses = benchmark.figures.filter(({ figure, target }) => figure >= target);
    const own = [];
    const released = [];
    while (misses.length > 0 && own.length < rounds) {
      released.push(await rerun(benchmark, true));
      own.push(await rerun(benchmark, false));
    }
    if (![benchmark, ...own].every((run) => run?.hasPassed)) failures.push(`${benchmark.title}: ended with an error`);
    for (const [what, target] of new Map(misses.map((one) => [one.what, one.target]))) {
      const first = worstOf(benchmark, what);
      missed.push({ what, target, first, median: medianOf(own, what), baseline: medianOf(released, what) });
    }
  }
  return { missed, failures: [...failures, ...missed.flatMap(failureOf)] };
}

const cell = (figure) => figure?.toLocaleString('en-US', { maximumSignificantDigits: 4 }) ?? 'none';

/** The lines of a Markdown table after an empty line, or none if no target was missed. */
export function missedTable(missed) {
  if (missed.length === 0) return [];
  const rows = missed.map(
    ({ what, target, first, median, baseline }) =>
      `| ${[what, ...[target, first, median, baseline].map(cell)].join(' | ')} |`,
  );
  const header = `| missed target | limit | first run | median of ${rounds} more | median of ${baselineRelease} |`;
  return ['', header, '|---|--:|--:|--:|--:|', ...rows];
}

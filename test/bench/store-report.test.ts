import { expect, it } from 'vitest';
import { formatChart, type StoreRow } from '../../src/bench/store-report.js';
import { uncoloured } from '../../src/cli/display/style.js';

const cpu = 'Intel(R) Xeon(R) Platinum 8375C CPU @ 2.90GHz';
const machine = { cpu, cores: 128, memoryGiB: 503.5, node: 'v20.20.2', platform: 'linux x64' };

/** The chart of a run in which TypeScript does a million commands a second, and WebAssembly `factors` times that. */
function chartOf(factors: number[]): string {
  const row = (store: StoreRow['store'], batch: number, rate: number): StoreRow => ({
    ...{ store, op: 'set', batch, keys: 200_000, valueSize: 100, p99Micros: 1, bytesPerKey: 1, maxPauseMs: 1 },
    ...{ opsPerSecond: rate, spread: 0.2, rounds: [0.9 * rate, rate, 1.1 * rate] },
  });
  const results = factors.flatMap((factor, i) => [row('wasm', 128 ** i, factor * 1e6), row('js', 128 ** i, 1e6)]);
  return formatChart({ machine, results, loads: [] }, uncoloured);
}

it.each([
  [[3, 13], [6, 2, 26, 2], 'WebAssembly was 3 to 13 times as fast as TypeScript.'],
  [[2, 2], [26, 13, 26, 13], 'WebAssembly was 2 times as fast as TypeScript.'],
  [[0.5, 0.2], [13, 26, 5, 26], 'TypeScript was 2 to 5 times as fast as WebAssembly.'],
  [
    [0.5, 2],
    [7, 13, 26, 13],
    'WebAssembly was 0.5 to 2 times as fast as TypeScript.\nIt was slower in 1 of 2 measurements.',
  ],
])('the bars and the conclusion follow from the ratios %j', (factors, bars, conclusion) => {
  const chart = chartOf(factors);
  expect(chart.match(/█+/g)!.map((bar) => bar.length)).toEqual(bars);
  expect(chart.split('\n\n').at(-1)).toBe(`${conclusion}\n`);
  expect(chart).toContain('1.00 M ±10%');
  expect(chart.split('\n').filter((line) => line.length > 80)).toEqual([]);
});

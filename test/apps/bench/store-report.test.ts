import { expect, it } from 'vitest';
import { formatChart, type NodeRow, type StoreRow } from '../../../src/apps/bench/store-report.js';
import { uncoloured } from '../../../src/cli/display/style.js';

const cpu = 'Intel(R) Xeon(R) Platinum 8375C CPU @ 2.90GHz';
const machine = { cpu, cores: 128, memoryGiB: 503.5, node: 'v20.20.2', platform: 'linux x64' };

/** The chart of a run in which TypeScript does a million commands a second, and WebAssembly `factors` times that. */
function chartOf(factors: number[], spreads: number[] = [], nodes: NodeRow[] = []): string {
  const row = (store: StoreRow['store'], batch: number, rate: number, spread = 0.2): StoreRow => ({
    ...{ store, op: 'set', batch, keys: 200_000, valueSize: 100, p99Micros: 1, bytesPerKey: 1, maxPauseMs: 1 },
    ...{ opsPerSecond: rate, spread, rounds: [0.9 * rate, rate, 1.1 * rate] },
  });
  const results = factors.flatMap((factor, i) => [
    row('wasm', 128 ** i, factor * 1e6, spreads[i]),
    row('js', 128 ** i, 1e6),
  ]);
  return formatChart({ machine, results, loads: [], nodes }, uncoloured);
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
  expect(chart.split('\n\n').at(-1)).toBe(`The store alone: ${conclusion}\n`);
  expect(chart).toContain('1.00 M ±10%');
  expect(chart.split('\n').filter((line) => line.length > 80)).toEqual([]);
});

it('concludes separately for real nodes, and says why they differ', () => {
  const row = (store: NodeRow['store'], rate: number): NodeRow => ({
    ...{ store, op: 'set', clients: 50, pipeline: 32 },
    ...{ opsPerSecond: rate, spread: 0.1, rounds: [rate, rate, rate] },
  });
  const chart = chartOf([3, 13], [], [row('wasm', 3e5), row('js', 2e5)]);
  expect(chart).toMatch(/Three real nodes: SETs.*\n {2}50 clients × 32 WebAssembly █{26} +300 k ±5% +1\.50x\n/);
  expect(chart).toMatch(/alone: WebAssembly was 3 to 13 times.*\nReal nodes: WebAssembly was 1.5 times.*\n.*because/);
  expect(chart.split('\n').filter((line) => line.length > 80)).toEqual([]);
});

it('says how a ratio is computed', () => {
  expect(chartOf([2])).toContain("A ratio is the median of the rounds' ratios");
});

it('marks a noisy measurement, and leaves it out of the conclusion', () => {
  const chart = chartOf([3, 17], [0.2, 1.72]);
  expect(chart).toMatch(/ 3\.00x\n.*±86% +17\.0x\?\n/s);
  expect(chart).toMatch(/WebAssembly was 3 times as fast .*Too noisy: 1 of 2 measurements.*idle machine/s);
  expect(chart.split('\n').filter((line) => line.length > 80)).toEqual([]);
});

it('draws no conclusion if most measurements are noisy', () => {
  const chart = chartOf([3, 17, 5], [0.6, 1.72, 0.1]);
  expect(chart).toContain('this run allows no conclusion.');
  expect(chart).toContain('Too noisy: 2 of 3 measurements');
  expect(chart).not.toContain('times as fast');
});

/** When a missed timing target fails a release. */
import { expect, it } from 'vitest';
import { judge } from '../../tools/timings-verdict.mjs';

/** A benchmark without a figure has ended with an error. */
const benchmark = (...figures: readonly number[]) => ({
  title: 'a',
  hasPassed: figures.length > 0,
  figures: figures.map((figure) => ({ what: 'ms', figure, target: 100 })),
});

async function verdictOf(first: readonly number[], own: number[], baseline: number[]) {
  let order = '';
  const verdict = await judge([benchmark(...first)], async (_: unknown, isBaseline: boolean) => {
    order += isBaseline ? 'b' : 'o';
    return benchmark(...(isBaseline ? baseline : own).splice(0, 1));
  });
  return { ...verdict, order };
}

const five = (figure: number): number[] => Array(5).fill(figure);
const incomparable = 'ms: misses its target, and cannot be compared with 0.9';

it('a benchmark that meets its target runs once', async () => {
  expect(await verdictOf([99], [], [])).toEqual({ missed: [], failures: [], order: '' });
});

it('a missed target gets the medians of five alternating rounds', async () => {
  expect(await verdictOf([1, 130, 120], [900, 110, 90, 1_000, 105], [1, 2, 300, 100, 200])).toEqual({
    missed: [{ what: 'ms', target: 100, first: 130, median: 110, baseline: 100 }],
    failures: [],
    order: 'bobobobobo',
  });
});

it.each([
  ['is 25 % worse', five(125), five(100), []],
  ['is 26 % worse', five(126), five(100), ['ms: misses its target, and is 26 % worse than 0.9']],
  ['meets its target in the rounds', five(99), five(10), []],
  ['lacks a round of the baseline', five(100), [100, 100, 100, 100], [incomparable]],
  ['breaks in a round', [1, 1, 1, 1], five(100), ['a: ended with an error', incomparable]],
])('judges a benchmark that has missed its target and %s', async (_, own, baseline, failures) => {
  expect(await verdictOf([100], own, baseline)).toMatchObject({ missed: [{ first: 100 }], failures });
});

it('a broken benchmark fails, and so does a run without benchmarks', async () => {
  expect((await verdictOf([], [], [])).failures).toEqual(['a: ended with an error']);
  expect((await judge([], benchmark)).failures).toEqual(['no benchmark ran']);
});

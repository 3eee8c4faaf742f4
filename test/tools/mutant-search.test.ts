import { expect, it } from 'vitest';
import { measure, search } from '../../tools/mutant-search.mjs';
import { testVerdict } from '../../tools/planted-tests.mjs';

type Failures = Readonly<Record<number, readonly string[]>>;

const failing = (failures: Failures) => (seeds: readonly number[]) =>
  seeds.map((seed) => ({ seed, checker: failures[seed]?.[0], message: failures[seed]?.[1] ?? '' }));

/** Seed 7 fails without the mutant too. */
const runsWith = (failures: Failures) => ({
  mutated: failing(failures),
  original: (seed: number) => failing({ 7: ['liveness'] })([seed])[0],
});

it.each<[string, object, Failures, number | undefined]>([
  ['its checker counts', {}, { 3: ['replies'] }, 3],
  ['an anomaly of its checker counts', { checkers: ['serializability'] }, { 3: ['serializability: G1a'] }, 3],
  ['another checker is passed over', {}, { 3: ['liveness'], 5: ['replies'] }, 5],
  ['the tenth seed counts', {}, { 10: ['replies'] }, 10],
  ['a scenario that needs more seeds has gone blind', {}, { 11: ['replies'] }, undefined],
  ['a seed that fails without the mutant does not count', {}, { 7: ['replies'] }, undefined],
  ['a crash does not count', { checkers: ['node'] }, { 3: ['node', 'a gap'] }, undefined],
  ['a crash in a reply does not count', {}, { 3: ['replies', 'ERR internal error'] }, undefined],
  ['a declared crash counts', { crash: 'gap' }, { 2: ['node', 'other'], 3: ['node', 'a gap'] }, 3],
  [
    'a missing method never counts',
    { crash: '.' },
    { 3: ['node', 'a.b is not a function'], 4: ['replies'] },
    undefined,
  ],
])('in the search for a catching seed, %s', async (_, mutant, failures, seed) => {
  const verdict = await search({ checkers: ['replies'], ...mutant }, runsWith(failures));
  expect([verdict.isCaught, verdict.seed]).toEqual([seed !== undefined, seed]);
});

it('a test that fails for a missing method has not caught its fault', () => {
  const isCaught = (detail: string) => testVerdict({ result: 'passed' }, { result: 'failed', detail }).isCaught;
  expect(['expected 1 to be 2', 'TypeError: a.b is not a function'].map(isCaught)).toEqual([true, false]);
});

it('a measured rate counts only the expected failures, and must reach one half', async () => {
  const rate = (failures: Failures) => measure({ checkers: ['replies'] }, runsWith(failures), [1, 2, 3, 4]);
  expect(await rate({ 1: ['replies'], 4: ['replies'] })).toEqual({
    isCaught: true,
    caughtBy: 'replies',
    detail: '2 of 4 seeds failed as expected (replies)',
  });
  expect((await rate({ 1: ['replies'], 4: ['liveness'] })).isCaught).toBe(false);
});

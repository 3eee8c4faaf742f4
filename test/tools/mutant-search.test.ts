import { expect, it } from 'vitest';
import { search, withSeed } from '../../tools/mutant-search.mjs';
import { testVerdict } from '../../tools/plant.mjs';

type Failures = Readonly<Record<number, readonly string[]>>;

const failing = (failures: Failures) => (seeds: readonly number[]) =>
  seeds.map((seed) => ({ seed, checker: failures[seed]?.[0], message: failures[seed]?.[1] ?? '' }));

it.each<[string, object, Failures, number | undefined]>([
  ['its checker counts', {}, { 3: ['replies'] }, 3],
  ['an anomaly of its checker counts', { checkers: ['serializability'] }, { 3: ['serializability: G1a'] }, 3],
  ['another checker is passed over', {}, { 3: ['liveness'], 5: ['replies'] }, 5],
  ['the recorded seed comes first', { seed: 9 }, { 3: ['replies'], 9: ['replies'] }, 9],
  ['an outdated seed leads to a search', { seed: 9 }, { 3: ['replies'] }, 3],
  ['a seed that fails without the mutant does not count', {}, { 13: ['replies'] }, undefined],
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
  const runs = { mutated: failing(failures), original: failing({ 13: ['liveness'] }) };
  const verdict = await search({ checkers: ['replies'], ...mutant }, runs);
  expect([verdict.isCaught, verdict.seed]).toEqual([seed !== undefined, seed]);
});

it('a test that fails for a missing method has not caught its fault', () => {
  const isCaught = (detail: string) => testVerdict({ result: 'passed' }, { result: 'failed', detail }).isCaught;
  expect(['expected 1 to be 2', 'TypeError: a.b is not a function'].map(isCaught)).toEqual([true, false]);
});

it('recording a seed changes only that field of that mutant', () => {
  const list = (seed?: number) =>
    JSON.stringify(
      [
        { name: 'a "b"', seed, edits: [] },
        { name: 'a', edits: [] },
      ],
      null,
      2,
    );
  for (const before of [undefined, 5]) expect(withSeed(list(before), 'a "b"', 7)).toBe(list(7));
});

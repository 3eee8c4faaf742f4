import { expect, it } from 'vitest';
import { MAX_PASSES, measureRounds, rateOf } from '../../../src/apps/bench/rounds.js';

/** The rates of the rounds of a steady candidate and of another one, and the number of turns that each took. */
async function measure(rateOfTurn: (turn: number) => number) {
  let turns = 0;
  const candidates = [async () => ({ opsPerSecond: 100 }), async () => ({ opsPerSecond: rateOfTurn(turns++) })];
  const rounds = await measureRounds(candidates, { turnsPerRound: 1, maxPasses: MAX_PASSES }, () => {});
  return { turns, rates: rounds.map((own) => own.map(rateOf)) };
}

it('takes five rounds if they agree', async () => {
  expect(await measure((turn) => 10 + turn)).toEqual({ turns: 5, rates: [Array(5).fill(100), [10, 11, 12, 13, 14]] });
});

it('lengthens the rounds of all candidates if one is noisy, and drops no slow turn', async () => {
  const measured = await measure((turn) => (turn === 2 ? 2 : 10));
  expect(measured).toEqual({ turns: 10, rates: [Array(5).fill(100), [10, 6, 10, 10, 10]] });
});

it('gives up after four times as long, with the noise in its result', async () => {
  expect(await measure((turn) => (turn % 20 < 4 ? 1 : 10))).toMatchObject({
    turns: 20,
    rates: { 1: [1, 10, 10, 10, 10] },
  });
});

/**
 * Measures several candidates in five rounds. The speed of a shared machine changes from second to second, so within a
 * round the candidates take short turns.
 *
 * A full garbage collection of a large heap takes about as long as a turn, so a round with one is much slower than the
 * others. Dropping that round would hide a real cost. Instead, a noisy measurement goes on, and all of its turns are
 * divided into five longer rounds.
 */
import { spread } from './statistics.js';

export const ROUNDS = 5;
/** A rate is too noisy to compare if the range of its rounds exceeds this share of their median. */
export const MAX_SPREAD = 0.5;
/** A noisy measurement takes up to this many times its planned turns. */
export const MAX_PASSES = 4;

export interface Turn {
  readonly opsPerSecond: number;
}

/** The mean, because a median would leave out the turns with a garbage collection. */
export const rateOf = (turns: readonly Turn[]): number =>
  turns.reduce((sum, turn) => sum + turn.opsPerSecond, 0) / turns.length;

/**
 * Resolves with each candidate's five rounds, as lists of turns. `onRound` gets the rates of each round as it is
 * measured, and its number, which exceeds five while a noisy measurement goes on.
 */
export async function measureRounds<T extends Turn>(
  candidates: readonly (() => Promise<T>)[],
  { turnsPerRound, maxPasses }: { readonly turnsPerRound: number; readonly maxPasses: number },
  onRound: (rates: number[], round: number) => void,
): Promise<T[][][]> {
  const turns: T[][] = candidates.map(() => []);
  for (let round = 1; ; round++) {
    for (let n = 0; n < turnsPerRound; n++)
      for (const [i, takeTurn] of candidates.entries()) turns[i]!.push(await takeTurn());
    onRound(
      turns.map((own) => rateOf(own.slice(-turnsPerRound))),
      round,
    );
    if (round % ROUNDS !== 0) continue;
    const length = turns[0]!.length / ROUNDS;
    const rounds = turns.map((own) =>
      Array.from({ length: ROUNDS }, (_, n) => own.slice(n * length, (n + 1) * length)),
    );
    if (round === ROUNDS * maxPasses || rounds.every((own) => spread(own.map(rateOf)) <= MAX_SPREAD)) return rounds;
  }
}

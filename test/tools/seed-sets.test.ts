/** Which seeds each set has, and what makes it fail. The simulation is replaced by its reports. */
import { expect, it, onTestFinished, vi } from 'vitest';
import { seedSets } from '../../tools/ci/seed-sets.mjs';
import { gateSeeds, workloads } from '../../tools/sim/coverage.js';
import { scenarios } from '../../tools/sim/scenarios.js';

const counters = [
  ...workloads.flatMap(({ minimums }) => Object.keys(minimums)),
  ...Object.values(scenarios).flatMap(({ reaches, faults }) => [...reaches, ...faults]),
];
const counts = Object.fromEntries(counters.map((counter) => [counter, 1e9]));
const range = (first: number, length: number) => Array.from({ length }, (_, i) => first + i);

/** `change` alters the report of a seed, which by default reaches every minimum in a simulated minute. */
async function run(
  set: keyof typeof seedSets,
  change = (_seed: number, _isRepeat: boolean, _name: string): object => ({}),
  maxRuns = 100,
) {
  const ran: string[] = [];
  async function* simulate(seeds: readonly number[], { flags }: { flags: readonly string[] }) {
    for (const seed of seeds) {
      const name = [seed, ...flags].join(' ');
      const isRepeat = ran.includes(name);
      ran.push(name);
      yield {
        seed,
        scenario: flags[1],
        simulatedMs: 60_000,
        traceHash: 'a',
        faults: {},
        counts,
        ...change(seed, isRepeat, name),
      };
    }
  }
  const { reports: _, ...verdict } = await seedSets[set](simulate, 5_000, () => ran.length < maxRuns);
  const seeds = [...new Set(ran.map((name) => Number.parseInt(name, 10)))].sort((a, b) => a - b);
  return { ...verdict, seeds, runs: ran.length };
}

it.each([
  ['coverage', range(1, 240), 246],
  ['scenarios', range(5_000, 10), 10 * Object.keys(scenarios).length],
] as const)('the set %s has its seeds, and names one that fails', async (set, seeds, runs) => {
  expect(await run(set)).toEqual({ failures: [], seeds, runs });
  const { failures } = await run(set, (seed) => (seed === seeds[4] ? { checker: 'locks', message: 'two' } : {}));
  expect(failures[0]).toMatch(new RegExp(`^npm run sim -- --seed ${seeds[4]}( --scenario \\S+)?: locks: two$`));
});

function printedLines(): string[] {
  const lines: string[] = [];
  const log = vi.spyOn(console, 'log').mockImplementation((line) => void lines.push(line));
  onTestFinished(() => log.mockRestore());
  return lines;
}

it('a scenario fails only if most of its fresh seeds miss a counter, and most of the seeds 1 to 10', async () => {
  const lines = printedLines();
  const missing = (fresh: number, fixed: number) =>
    run('scenarios', (seed, _, name) =>
      name.endsWith(' arenas') && [...range(5_000, fresh), ...range(1, fixed)].includes(seed)
        ? { counts: { ...counts, 'mixed commits': 0 } }
        : {},
    );
  expect(await missing(5, 10)).toMatchObject({ failures: [], seeds: range(5_000, 10) });
  expect(lines).toEqual([]);
  expect(await missing(6, 5)).toMatchObject({ failures: [], seeds: [...range(1, 10), ...range(5_000, 10)] });
  expect(lines).toEqual([expect.stringMatching(/^fresh seeds have missed .* arenas .*: mixed commits$/)]);
  expect((await missing(6, 6)).failures).toEqual([
    `npm run sim -- --seeds ${range(1, 10)} --scenario arenas: most runs have not reached: mixed commits`,
  ]);
});

it('20 fixed seeds decide if fresh seeds miss half of a minimum rate, and their checkers count too', async () => {
  const lines = printedLines();
  const fixed = gateSeeds();
  const low = { counts: { ...counts, elections: 0 } };
  const withFixed = (report: object) => run('fresh', (seed) => (fixed.includes(seed) ? report : low), 0);
  expect(await run('fresh', undefined, 0)).toMatchObject({ failures: [], runs: 100 });
  expect(await withFixed({})).toMatchObject({ failures: [], runs: 120 });
  expect(lines).toEqual([expect.stringContaining('elections: 0 in 100 eligible seeds')]);
  expect((await withFixed(low)).failures).toEqual([expect.stringContaining('elections: 0 in 20 eligible seeds')]);
  expect((await withFixed({ checker: 'locks', message: 'two' })).failures[0]).toMatch(/--seed \d+: locks: two$/);
});

it('100 fresh seeds run without any time, also after a failure', async () => {
  const failing = (seed: number) => (seed === 5_004 ? { checker: 'locks', message: 'two' } : {});
  const failures = ['npm run sim -- --seed 5004: locks: two'];
  expect(await run('fresh', failing, 0)).toEqual({ failures, seeds: range(5_000, 100), runs: 100 });
});

it('further fresh seeds run until the time is over', async () => {
  const { seeds, runs } = await run('fresh', undefined, 150);
  // The other process may have begun a seed at that moment.
  expect([150, 151]).toContain(runs);
  expect(seeds).toHaveLength(runs);
});

it('fewer than 100 fresh seeds fail', async () => {
  async function* endingEarly([seed]: readonly number[]) {
    yield { seed };
  }
  const { failures } = await seedSets.fresh(endingEarly, 1, () => false);
  expect(failures).toEqual(['only 5 of at least 100 fresh seeds have run']);
});

it('the coverage set runs further seeds until a rare counter is reached, and fails if none reaches it', async () => {
  const refusedFrom = (first: number) => (seed: number) => ({ counts: { ...counts, refused: seed < first ? 0 : 1 } });
  expect(await run('coverage', refusedFrom(300))).toMatchObject({ failures: [], seeds: range(1, 320) });
  expect(await run('coverage', refusedFrom(721))).toMatchObject({
    failures: ['refused: 0 in all, expected at least 4'],
    seeds: range(1, 720),
  });
});

it('the coverage set takes a rare counter from the scenario that aims at it, whose failures count', async () => {
  const inScenario = (report: object) => (_seed: number, _isRepeat: boolean, name: string) =>
    name.endsWith('--scenario chains') ? report : { counts: { ...counts, 'chains interrupted': 0 } };
  const shortfall = 'chains interrupted: 0 in all, expected at least 4';
  expect(await run('coverage', inScenario({}))).toEqual({ failures: [], seeds: range(1, 240), runs: 266 });
  expect((await run('coverage', inScenario({ counts: {} }))).failures).toEqual([shortfall]);
  const { failures } = await run('coverage', inScenario({ checker: 'locks', message: 'two' }));
  expect(failures[0]).toBe('npm run sim -- --seed 1 --scenario chains: locks: two');
});

it('the coverage set fails if a repeated seed has another trace', async () => {
  const { failures } = await run('coverage', (seed, isRepeat) => (seed === 36 && isRepeat ? { traceHash: 'b' } : {}));
  expect(failures).toEqual(['seed 36 is not deterministic']);
});

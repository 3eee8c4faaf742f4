import { expect, it } from 'vitest';
import { main } from '../../../tools/sim/main.js';
import type { runPlan } from '../../../tools/sim/run.js';
import { scenarios } from '../../../tools/sim/scenarios.js';

const names = Object.keys(scenarios);

async function runMain(args: readonly string[], counts: Record<string, number>) {
  const run: typeof runPlan = async (plan) => ({ plan, simulatedMs: plan.ms, traceHash: '0', faults: {}, counts });
  const lines: string[] = [];
  return { code: await main(args, (line) => lines.push(line), run), lines };
}

it.each(names)('the scenario %s passes every checker, and reaches its counters', async (name) => {
  const lines: string[] = [];
  const code = await main(['--scenario', name, '--seed', '1', '--no-shrink'], (line) => lines.push(line));
  expect(code, lines.join('\n')).toBe(0);
});

it.each(names)('the scenario %s fails if any one of its counters stays at zero', async (name) => {
  const { reaches, faults } = scenarios[name]!;
  const reached = Object.fromEntries([...reaches, ...faults].map((counter) => [counter, 1]));
  const args = ['--scenario', name, '--seed', '1'];
  expect((await runMain(args, reached)).code).toBe(0);
  for (const counter of reaches) {
    const { code, lines } = await runMain(args, { ...reached, [counter]: 0 });
    expect([code, lines[0]]).toEqual([1, `${name}, seed 1 FAILED: coverage: the run has not reached: ${counter}`]);
    expect(lines.at(-1)).toMatch(new RegExp(`^replay: npm run sim -- --seed 1 .* --scenario ${name}$`));
  }
});

it('a scenario fails if it reaches its counters without any of its own faults', async () => {
  const counts = { acknowledged: 1, elections: 1, 'stopped by itself': 1 };
  const args = ['--scenario', 'registers', '--seed', '1'];
  expect((await runMain(args, counts)).lines[0]).toMatch(/FAILED: coverage: .*: any of its faults$/);
  expect((await runMain(args, { ...counts, 'kill of the leader': 1 })).code).toBe(0);
});

it('without arguments, the simulation runs every scenario and ten random seeds', async () => {
  const counters = Object.values(scenarios).flatMap(({ reaches, faults }) =>
    [...reaches, ...faults].map((counter) => [counter, 1]),
  );
  const { code, lines } = await runMain(['--json'], Object.fromEntries(counters));
  expect(lines.map((line) => JSON.parse(line)).map(({ scenario, seed }) => scenario ?? seed)).toEqual([
    ...names,
    ...[1, 2, 3, 4, 5, 6, 7, 8, 9, 10],
  ]);
  expect(code).toBe(0);
});

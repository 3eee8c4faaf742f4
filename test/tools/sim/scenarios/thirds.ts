/** Seed 1 of each scenario. Three files share them, so that no worker is left alone with all of them. */
import { expect, it } from 'vitest';
import { main } from '../../../../tools/sim/main.js';
import { scenarios } from '../../../../tools/sim/scenarios.js';

export function testThird(third: 0 | 1 | 2): void {
  const names = Object.keys(scenarios).filter((_, i) => i % 3 === third);
  it.each(names)('the scenario %s passes every checker, and reaches its counters', async (name) => {
    const lines: string[] = [];
    const code = await main(['--scenario', name, '--seed', '1', '--no-shrink'], (line) => lines.push(line));
    expect(code, lines.join('\n')).toBe(0);
  });
}

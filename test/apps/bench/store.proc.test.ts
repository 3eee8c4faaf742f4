/** `bench store` on a terminal. */
import { expect, it, onTestFinished } from 'vitest';
import { childrenOf, isRunning, PseudoTerminal } from '../../cli/pseudo-terminal.js';
import { hangMs, until } from '../../support/cluster.js';

function bench(flags: string, env = {}): PseudoTerminal {
  const terminal = new PseudoTerminal(`bench store --keys 1000 ${flags}`.split(' '), env);
  onTestFinished(() => terminal.kill());
  return terminal;
}

it('shows the time left, then only a chart of all parts, without colours under NO_COLOR', async () => {
  const terminal = bench('--seconds 0.002', { NO_COLOR: '1' });
  expect(await terminal.exited).toBe(0);
  // Eleven rows have a warm-up and five rounds each, and new nodes twelve more. The first step gives no estimate.
  expect(terminal.output.match(/about \d+ s left/g)).toHaveLength(11 * 6 + 12 - 1);
  expect(terminal.output).not.toContain('\x1b');
  expect(terminal.screen).toMatch(
    /Hash table: SET.*Hash table: GET.*Conflict checks.*Log encoding.*nodes: SETs.*nodes: GETs.*Real nodes: /s,
  );
  expect(terminal.screen).not.toMatch(/s left|of 5/);
});

it.each([
  ['', '\x1b[1mHash table: GET'],
  [' --full', 'Legend:'],
])('--only get%s prints %j', async (flag, text) => {
  const terminal = bench(`--seconds 0.002 --only get${flag}`);
  expect(await terminal.exited).toBe(0);
  expect(terminal.output).toContain(text);
});

it('leaves no process after Ctrl-C', async () => {
  const terminal = bench('--seconds 0.2');
  await until('it measures', hangMs, () => terminal.output.includes('s left'));
  const stores = childrenOf(terminal.child.pid!).flatMap(childrenOf);
  expect(stores).toHaveLength(2);
  terminal.type('\x03');
  expect(await terminal.exited).toBe(130);
  await until('the stores have ended', hangMs, () => !stores.some(isRunning));
});

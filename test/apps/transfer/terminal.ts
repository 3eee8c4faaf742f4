import { onTestFinished } from 'vitest';
import { PseudoTerminal } from '../../cli/pseudo-terminal.js';
import { hangMs, until } from '../../support/cluster.js';

/** Runs the program on a terminal, and types the answer if it asks. */
export async function runOnTerminal(args: readonly string[], answer: string) {
  const terminal = new PseudoTerminal(args);
  onTestFinished(() => terminal.kill());
  await until(
    'a question, or the end',
    hangMs,
    () => terminal.output.includes('[y/N]') || terminal.exitCode !== undefined,
  );
  terminal.type(`${answer}\n`);
  return { code: await terminal.exited, output: terminal.output };
}

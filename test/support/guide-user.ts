/** The users that the guides in docs/guides/ tell their readers to add. */
import { expect } from 'vitest';
import { runProgram } from './cluster.js';
import { read } from './sources.js';

/** Runs a `user add` line of a guide, by default its first, and returns the environment that logs in as that user. */
export async function addGuideUser(guide: string, address: string, at = 0): Promise<{ DISTRIBUTED_TOKEN: string }> {
  const line = read(`docs/guides/${guide}.md`).match(/(?<=distributed )user add [^`\n]+/g)![at]!;
  const args = line.match(/".*?"|\S+/g)!.map((arg) => arg.replace(/["']/g, ''));
  const added = await runProgram([...args, '--at', address], { input: 'a password\n' });
  expect(added.code, added.stderr).toBe(0);
  const token = await runProgram(['user', 'token', args[2]!, '--at', address]);
  expect(token.code, token.stderr).toBe(0);
  return { DISTRIBUTED_TOKEN: token.stdout.trim() };
}

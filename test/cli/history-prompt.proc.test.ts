/** The verbs of `distributed history` at the prompt, against a real node. */
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { Cluster, hangMs, runProgram, until } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { PseudoTerminal } from './pseudo-terminal.js';

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start({ size: 1, args: ['--no-warm-up'] });
});
afterAll(() => cluster?.stop());

const sent = async (text: string) => (await exchange(cluster.node(1).port, [text])).text;

async function prompt() {
  const terminal = new PseudoTerminal(['cli', cluster.node(1).address], { DISTRIBUTED_HISTORY: '' });
  onTestFinished(() => terminal.kill());
  await terminal.shows('>');
  /** Types a line, and returns the output up to the next prompt or question. */
  const ask = async (line: string): Promise<string> => {
    const start = terminal.screen.length;
    const output = () =>
      /\n(.*(?:^(?:\(\w+\))?(?:\[\d+\])?>|\[y\/N\]))$(?!\n)/ms.exec(terminal.screen.slice(start))?.[1];
    terminal.type(`${line}\r`);
    await until(`${line} has its reply`, hangMs, () => output() !== undefined);
    return output()!;
  };
  return { terminal, ask };
}

it('declares, reads and reverts a history by prefix, in the selected database', async () => {
  const { ask } = await prompt();
  await ask('SELECT 3');
  expect(await ask('history add config/')).toMatch(/^the changes of "config\/" in database 3 after revision/);
  await ask('SET config/a old');
  await ask('SET config/a new');
  const [, revision] = /^(\d+)\s.*config\/a\s+old\n.*config\/a\s+new\n/.exec(await ask('HISTORY LOG config/'))!;
  expect(await ask(`history diff config/ ${revision}`)).toMatch(/^changed.*\n- old\n\+ new\n/);
  expect(await ask(`revert config/ ${revision}`)).toMatch(/- new\n\+ old\nRestore 1 key .*\[y\/N\]$/);
  expect(await ask('n')).toContain('nothing was reverted');
  expect(await sent('SELECT 3\nGET config/a\n')).toBe('OK\n"new"\n');
  await ask(`revert config/ ${revision}`);
  const [, undo] = /^reverted 1 key .*\n\(to undo this: (history revert .*)\)/.exec(await ask('y'))!;
  expect(await sent('SELECT 3\nGET config/a\n')).toBe('OK\n"old"\n');
  await ask(`${undo} --yes`);
  expect(await sent('SELECT 3\nGET config/a\n')).toBe('OK\n"new"\n');
  expect(await ask(`HISTORY DIFF config/ config0 ${revision}`)).toContain('next: (nil)');
  expect(await ask(`REVERT config/ config0 ${revision}`)).toMatch(/^\(integer\) 1\n/);
  for (const period of ['2h ago', '2 hours ago'])
    expect(await ask(`revert config/ ${period}`)).toMatch(/^this history begins later/);
  expect(await ask('history diff config/ --since 1h')).toMatch(/^unknown option '--since'; history diff --help lists/);
  expect(await ask('history config/a')).toMatch(/^history takes add, list/);
});

it('runs as the user of a typed AUTH, and not beside an open transaction', async () => {
  await sent('ACL SETUSER ada on ">an example password" ~team/* +@all -@admin\n');
  const { ask } = await prompt();
  for (const prefix of ['team/', 'secret/']) await ask(`history add ${prefix}`);
  await ask('SET team/a old');
  const [revision] = /^\d+/.exec(await ask('history show team/a'))!;
  await ask('SET team/a new');
  await ask('BEGIN');
  expect(await ask(`history revert team/ ${revision} --yes`)).toMatch(/^ERR in-transaction/);
  await ask('ROLLBACK');
  await ask('AUTH ada "an example password"');
  await ask(`revert team/ ${revision} --yes`);
  expect(await ask('history show team/a --limit 1')).toMatch(/\sada\s+set\s+old\n/);
  expect(await ask('history show secret/a')).toMatch(/^this user /);
});

it('neither a pasted line nor Ctrl-C agrees to a question', async () => {
  const { terminal, ask } = await prompt();
  await ask('history add kept/');
  expect(await ask('history remove kept/\ry')).toMatch(/^Erase the history.*\[y\/N\]$/m);
  terminal.type('\x03');
  await terminal.shows('(nothing was erased)\n>');
  expect(await sent('HISTORY LIST\n')).toContain('kept/');
});

it('on a pipe, a verb gets the command for a shell', async () => {
  const { stderr } = await runProgram(['cli', cluster.node(1).address], { input: 'history add piped/\n' });
  expect(stderr).toMatch(/or in a shell: .* history add .*piped\//);
});

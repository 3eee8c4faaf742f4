/**
 * What happens to programs when their terminal closes: those that nohup started continue, and all others end. The test
 * closes a real terminal, and the shell in it then sends SIGHUP to its jobs.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import { freePort, removeDirectory, temporaryDirectory, until } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { FakeNode } from './fake-node.js';
import { PseudoTerminal } from './pseudo-terminal.js';

const ended: (() => unknown)[] = [];
afterEach(async () => {
  for (const end of ended.splice(0).reverse()) await end();
});

function folder(): string {
  const made = temporaryDirectory();
  ended.push(() => removeDirectory(made));
  return made;
}

const read = (path: string): string => (existsSync(path) ? readFileSync(path, 'utf8') : '');

const isAlive = (pid: number): boolean => {
  try {
    process.kill(pid, 0);
    return true;
  } catch {
    return false;
  }
};

/**
 * Runs the program in the background of a shell on a terminal. `how` gets the command, and returns the line to type.
 */
function background(args: readonly string[], here: string, how: (command: string) => string): PseudoTerminal {
  const pids = join(here, 'pids');
  // The pid of the job itself, and that of the shell.
  const terminal = new PseudoTerminal(args, {}, here, (command) => `${how(command)} & echo $! $$ > ${pids}`);
  ended.push(
    () => terminal.kill(),
    () => {
      const job = Number(read(pids).split(' ')[0]);
      if (job > 0 && isAlive(job)) process.kill(job, 'SIGKILL');
    },
  );
  return terminal;
}

/** The shell may write these after the job is ready. Until then they would read as 0, which means all of this group. */
const pidsIn = (here: string): Promise<{ job: number; shell: number }> =>
  until('the shell has written the pids', 20_000, () => {
    const found = /^(\d+) (\d+)\n$/.exec(read(join(here, 'pids')));
    return found !== null && { job: Number(found[1]), shell: Number(found[2]) };
  });

/** Closes the terminal. Resolves when its shell has ended, and has thereby sent the last SIGHUP. */
async function close(terminal: PseudoTerminal, here: string): Promise<void> {
  const { shell } = await pidsIn(here);
  await terminal.kill();
  await until('the shell has gone', 10_000, () => !isAlive(shell));
}

describe('when the terminal closes', () => {
  it.each(['', 'up'])('a program that nohup started continues: distributed %s', async (command) => {
    const here = folder();
    const port = await freePort();
    const args = command === 'up' ? ['up', '--ports', `${port}`] : ['--port', `${port}`];
    const log = join(here, 'log');
    const terminal = background([...args, '--data-dir', join(here, 'data')], here, (job) => `nohup ${job} > log 2>&1`);
    await until('it is ready', 20_000, () => read(log).includes(` ready on 127.0.0.1:${port}\n`));
    await close(terminal, here);
    // A program that was stopping would have closed its port by the second request.
    for (let i = 0; i < 3; i++) expect((await exchange(port, ['PING\n'])).text).toBe('PONG\n');
    const { job } = await pidsIn(here);
    process.kill(job, 'SIGTERM');
    await until('it has stopped', 15_000, () => !isAlive(job));
  });

  it('a CLI that nohup started continues its work', async () => {
    const here = folder();
    const node = await new FakeNode().start();
    ended.push(() => node.kill());
    node.script = (line) => (line === 'GET a' ? 'silent' : undefined);
    writeFileSync(join(here, 'script'), 'GET a\n');
    const terminal = background(['cli', node.address], here, (job) => `nohup ${job} < script > replies 2> log`);
    await until('it waits for an answer', 15_000, () => node.received.includes('GET a'));
    await close(terminal, here);
    node.kill();
    node.script = () => undefined;
    await node.start();
    await until('it has the answer', 15_000, () => read(join(here, 'replies')) === '(nil)\n');
  });

  it('a CLI that uses the terminal ends', async () => {
    const here = folder();
    const port = await freePort();
    const terminal = background(['--port', `${port}`, '--data-dir', join(here, 'data')], here, (job) => job);
    await until('it is ready', 20_000, () => terminal.screen.includes(` ready on 127.0.0.1:${port}`));
    const { job } = await pidsIn(here);
    await close(terminal, here);
    await until('it has ended', 15_000, () => !isAlive(job));
  });
});

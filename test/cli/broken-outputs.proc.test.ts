/** Each long-running command goes on working, and stops on request, after its outputs have vanished or blocked. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it, onTestFinished } from 'vitest';
import { start as startMigration } from '../apps/transfer/follow/servers.js';
import {
  Cluster,
  type Exit,
  freePort,
  hangMs,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { childrenOf, isRunning, PseudoTerminal } from './pseudo-terminal.js';

const script = fileURLToPath(new URL('break-outputs.py', import.meta.url));
const slow = { tags: ['slow'] };
const [ctrlS, ctrlQ] = ['\x13', '\x11'];

function newDirectory(): string {
  const directory = temporaryDirectory();
  onTestFinished(() => removeDirectory(directory));
  return directory;
}

async function oneNode() {
  const cluster = await Cluster.start({ size: 1 });
  onTestFinished(() => cluster.stop());
  return cluster.node(1);
}

const ask = (port: number, line: string): Promise<string> =>
  exchange(port, [`${line}\n`]).then(({ text }) => text.trim(), String);

async function stop(program: Program): Promise<Exit['code' | 'signal']> {
  program.signal('SIGTERM');
  const { code, signal } = await program.finish();
  return code ?? signal;
}

describe.each(['closed terminal', 'stopped terminal', 'closed pipe', 'full pipe', 'full file'])('a %s', (fault) => {
  /** Causes the fault when the program has printed `readyText`. */
  async function startAndBreak(args: readonly string[], readyText: string): Promise<Program> {
    const cwd = newDirectory();
    const program = new Program(args, { within: ['python3', script, fault, cwd], cwd, keepsInputOpen: true });
    onTestFinished(async () => void (await program.finish(0)));
    await until('the program is ready', hangMs, () => program.stdout.includes(readyText));
    program.child.stdin!.write('\n');
    await until('the outputs are broken', hangMs, () => program.stdout.endsWith('broken\n'));
    return program;
  }

  it('does not stop a node', async () => {
    const port = await freePort();
    const node = await startAndBreak(['--port', `${port}`], ' ready on ');
    // The audit trail logs each flush.
    for (let i = 0; i < 3; i++) expect(await ask(port, '*1\r\n$8\r\nFLUSHALL\r')).toBe('+OK');
    expect(await stop(node)).toBe(0);
  });

  it('does not keep up from restarting a node', slow, async () => {
    const port = await freePort();
    const up = await startAndBreak(['up', '--ports', `${port}`], ' ready on ');
    const pid = Number(/process_id:(\d+)/.exec(await ask(port, '*1\r\n$4\r\nINFO\r'))![1]);
    expect(childrenOf(up.pid)).toContain(pid);
    process.kill(pid, 'SIGKILL');
    await until('the node is back', hangMs, async () => !isRunning(pid) && (await ask(port, 'SET a 1')) === 'OK');
    expect(await stop(up)).toBe(0);
  });

  it('does not stop ui', slow, async () => {
    const { address } = await oneNode();
    const ui = await startAndBreak(['ui', '--at', address, '--port', `${await freePort()}`], 'web page at ');
    expect((await fetch(/http:\S+/.exec(ui.stdout)![0], { redirect: 'manual' })).status).toBeLessThan(400);
    expect(await stop(ui)).toBe(0);
  });

  it('does not stop backup follow', slow, async () => {
    const node = await oneNode();
    const archive = join(newDirectory(), 'archive');
    const args = ['backup', 'follow', archive, '--at', node.address, '--interval', '1s'];
    const follower = await startAndBreak(args, 'following');
    const list = async () => (await runProgram(['backup', 'list', archive])).stdout;
    await until('it has stored a base', hangMs, async () => (await list()).includes('1 base'));
    // The follower warns of another cluster.
    await node.kill();
    removeDirectory(node.directory);
    await node.start();
    await until('it follows again', hangMs, async () => (await list()).match(/^cluster /gm)?.length === 2);
    expect(await stop(follower)).toBe(0);
  });

  it('does not stop import --follow', slow, async () => {
    const { cluster, redis, migration } = await startMigration();
    const args = ['import', `redis://127.0.0.1:${redis.port}`, '--follow', '--at', cluster.node(1).address];
    const importer = await startAndBreak(args, 'now following');
    await redis.call('CLIENT', 'KILL', 'TYPE', 'replica');
    await migration.caughtUp(importer);
    expect(await stop(importer)).toBe('SIGTERM');
  });

  it('does not keep lock from passing a signal on', slow, async () => {
    const { address } = await oneNode();
    const command = ['sh', '-c', 'trap "exit 7" TERM; echo locked; sleep 600 & wait'];
    const lock = await startAndBreak(['lock', 'a', '--at', address, '--', ...command], 'locked');
    // It prints that it cannot be suspended.
    lock.signal('SIGTSTP');
    expect((await runProgram(['lock', 'a', '--at', address, '--wait', '0', '--', 'true'])).code).toBe(124);
    expect(await stop(lock)).toBe(7);
  });

  it('ends watch, unless it may take output again', slow, async () => {
    const { address, port } = await oneNode();
    await ask(port, 'SET a first');
    const watch = await startAndBreak(['watch', '', '--initial', '--at', address], 'first');
    await ask(port, 'SET a second');
    if (fault.startsWith('closed')) expect(await watch.finish()).toMatchObject({ code: 0 });
    else if (fault === 'full file') expect(await watch.finish()).toMatchObject({ code: 3 });
    else expect(await stop(watch)).toBe('SIGTERM');
  });
});

it('lock explains its exit code when a stopped terminal resumes', slow, async () => {
  const { address } = await oneNode();
  const holder = new Program(['lock', 'a', '--at', address, '--', 'sh', '-c', 'echo locked; exec sleep 600']);
  onTestFinished(async () => void (await holder.finish(0)));
  await until('the lock is held', hangMs, () => holder.stdout.includes('locked'));
  const terminal = new PseudoTerminal(['lock', 'a', '--at', address, '--', 'no-such-program']);
  onTestFinished(() => terminal.kill());
  await until('it waits', hangMs, () => terminal.output.includes('waiting for the lock'));
  terminal.type(ctrlS);
  await stop(holder);
  // Waiters get the lock in order, so the command on the terminal has failed by the end of this one.
  await runProgram(['lock', 'a', '--at', address, '--', 'true']);
  terminal.type(ctrlQ);
  expect([await terminal.exited, terminal.output]).toEqual([127, expect.stringContaining('not found')]);
});

it('up explains a failure after its start when a stopped terminal resumes', slow, async () => {
  const taken = await oneNode();
  const directory = newDirectory();
  const args = ['up', '--ports', `${await freePort()}`, '--data-dir', directory, '--ui', '--ui-port', `${taken.port}`];
  const terminal = new PseudoTerminal(
    args,
    {},
    undefined,
    (command) => `echo reads$?; read; exec ${command} </dev/null`,
  );
  onTestFinished(() => terminal.kill());
  await until('the shell waits for a line', hangMs, () => terminal.output.includes('reads0'));
  terminal.type(`${ctrlS}\n`);
  const nodes = () => childrenOf(terminal.child.pid!).flatMap(childrenOf);
  await until('the node has started', hangMs, () => existsSync(join(directory, 'node-1')));
  await until('the node has stopped', hangMs, () => nodes().length === 0);
  terminal.type(ctrlQ);
  expect([await terminal.exited, terminal.output]).toEqual([1, expect.stringContaining('in use')]);
});

it('import --follow restores the terminal if it is ended at its question', slow, async () => {
  const { cluster, redis, migration } = await startMigration();
  await redis.call('SET', 'a', 1);
  await stop(await migration.follow());
  const args = ['import', `redis://127.0.0.1:${redis.port}`, '--follow', '--replace', '--at', cluster.node(1).address];
  // Bash would restore the terminal itself.
  const inShell = (command: string) => `exec sh -c "${command}; stty -a"`;
  const terminal = new PseudoTerminal(args, {}, undefined, inShell);
  onTestFinished(() => terminal.kill());
  await until('it asks', hangMs, () => terminal.output.includes('[y/N]'));
  const [importer] = childrenOf(terminal.child.pid!).flatMap(childrenOf);
  process.kill(importer!, 'SIGTERM');
  await terminal.exited;
  expect(terminal.output).toMatch(/\sicanon .* echo /s);
});

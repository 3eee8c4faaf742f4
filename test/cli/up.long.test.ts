import { type ChildProcess, execFileSync, spawn } from 'node:child_process';
import { renameSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterEach, describe, expect, it } from 'vitest';
import {
  freePort,
  Program,
  program,
  removeDirectory,
  runProgram,
  type SpawnOptions,
  temporaryDirectory,
  until,
} from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { transcript } from '../support/transcript.js';
import { PseudoTerminal } from './pseudo-terminal.js';

const folders: string[] = [];
const ended: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const end of ended.splice(0)) await end();
  for (const folder of folders.splice(0)) {
    // The nodes of a supervisor that was killed stop by themselves, and write to the directory until then.
    await until('its nodes have ended', 20_000, () => nodesIn(join(folder, 'data')).length === 0);
    removeDirectory(folder);
  }
});

interface Place {
  readonly ports: readonly number[];
  readonly dataDir: string;
  readonly args: readonly string[];
}

async function place(): Promise<Place> {
  const ports = [await freePort(), await freePort(), await freePort()];
  folders.push(temporaryDirectory());
  const dataDir = join(folders.at(-1)!, 'data');
  return { ports, dataDir, args: ['up', '--ports', ports.join(','), '--data-dir', dataDir] };
}

function start(args: readonly string[], options: SpawnOptions = {}): Program {
  const up = new Program(args, options);
  ended.push(async () => {
    up.signal('SIGKILL');
    await up.exited;
  });
  return up;
}

async function ready(up: Program, ports: readonly number[]): Promise<void> {
  const all = () => ports.every((port) => up.stdout.includes(`:${port}\n`));
  await until('all ready lines', 30_000, () => up.exit !== undefined || all());
  expect(up.stdout.split('\n').sort()).toEqual([
    '',
    ...ports.map((port, i) => `node ${i + 1} ready on 127.0.0.1:${port}`),
  ]);
}

/** The pids of the nodes with data under the directory, or of the one with this id. */
function nodesIn(dataDir: string, id?: number): number[] {
  const out = execFileSync('ps', ['-eo', 'pid=,args='], { encoding: 'utf8' });
  return out
    .split('\n')
    .filter((line) => line.includes(` ${dataDir}/node-${id ?? ''}`) && line.includes(' --id '))
    .map((line) => Number(line.trim().split(' ')[0]));
}

const ask = async (port: number, lines: string): Promise<string> => (await exchange(port, [lines])).text;

function listens(port: number): Promise<boolean> {
  return new Promise((resolve) => {
    const server = createServer();
    server.once('error', () => resolve(true));
    server.listen({ port, host: '127.0.0.1', exclusive: true }, () => server.close(() => resolve(false)));
  });
}

async function expectNothingLeft({ ports, dataDir }: Place): Promise<void> {
  await until('no process is left', 15_000, () => nodesIn(dataDir).length === 0);
  // A process that ends loses its command line before it closes its sockets.
  for (const port of ports) await until(`port ${port} is free`, 15_000, async () => !(await listens(port)));
}

describe('distributed up', () => {
  it('serves from three processes; SIGTERM ends it with 0, and no process remains', async () => {
    const here = await place();
    const up = start(here.args);
    await ready(up, here.ports);
    expect(nodesIn(here.dataDir)).toHaveLength(3);
    await until('it serves', 15_000, async () => (await ask(here.ports[2]!, 'SET a b\nGET a\n')) === 'OK\n"b"\n');
    for (const port of here.ports) expect(await ask(port, 'GET a\n')).toBe('"b"\n');
    up.signal('SIGTERM');
    expect(await up.finish(30_000)).toEqual({ code: 0, signal: null });
    // A successful start and stop log no line.
    expect(up.stderr).not.toMatch(/ info |lost the link to node \d: closed/);
    await expectNothingLeft(here);
  });

  it('expands a former single node into a three-node cluster that keeps its data', async () => {
    const here = await place();
    const [port] = here.ports;
    const alone = start(['--port', `${port}`, '--data-dir', `${here.dataDir}/node-1`]);
    await until('it is ready', 20_000, () => alone.stdout.includes('ready'));
    await until('it takes writes', 10_000, async () => (await ask(port!, 'SET a 1\n')) === 'OK\n');
    alone.signal('SIGTERM');
    await alone.finish();
    const up = start(here.args);
    await ready(up, here.ports);
    await until(
      'three are members',
      10_000,
      async () => (await ask(here.ports[2]!, 'MEMBERS\n')).split('"voter":true').length === 4,
    );
    expect(await ask(here.ports[2]!, 'GET a\n')).toBe('"1"\n');
    up.signal('SIGTERM');
    expect((await up.finish()).code).toBe(0);
    await expectNothingLeft(here);
  });

  it('keeps a new cluster’s data apart from that of individually started nodes, and reuses an existing cluster', async () => {
    const here = await place();
    const cwd = folders.at(-1)!;
    const up = (): Program => start(['up', '--ports', here.ports.join(',')], { cwd });
    const stop = async (program: Program): Promise<void> => {
      program.signal('SIGTERM');
      await program.finish(30_000);
    };
    const asks = (line: string, reply: string) =>
      until(reply, 20_000, async () => (await ask(here.ports[0]!, `${line}\n`)) === `${reply}\n`);
    const first = up();
    await ready(first, here.ports);
    await asks('SET a up', 'OK');
    await stop(first);
    const alone = start(['--id', '1', '--port', `${here.ports[0]}`], { cwd });
    await until('it is ready', 20_000, () => alone.stdout.includes('ready'));
    await asks('GET a', '(nil)');
    await stop(alone);
    const again = up();
    await ready(again, here.ports);
    await asks('GET a', '"up"');
    await stop(again);

    // As earlier versions left it.
    removeDirectory(join(cwd, 'data', 'node-1'));
    for (const id of [1, 2, 3]) renameSync(join(cwd, 'data', 'up', `node-${id}`), join(cwd, 'data', `node-${id}`));
    removeDirectory(join(cwd, 'data', 'up'));
    const old = up();
    await ready(old, here.ports);
    await asks('GET a', '"up"');
    await stop(old);
    const waits = start(['--id', '1', '--port', `${here.ports[0]}`], { cwd });
    await until('it says what is there', 20_000, () =>
      waits.stderr.includes('belongs to a cluster with node 2, 3; it serves when a majority of its members runs; '),
    );
    await stop(waits);
  });

  it('leaves a node that was started by itself able to serve alone', async () => {
    const here = await place();
    const cwd = folders.at(-1)!;
    const [port] = here.ports;
    const run = async (args: readonly string[], ports: readonly number[], line: string, reply: string) => {
      const program = start(args, { cwd });
      await ready(program, ports);
      await until(reply, 20_000, async () => (await ask(port!, `${line}\n`)) === `${reply}\n`);
      program.signal('SIGTERM');
      await program.finish(30_000);
      return program;
    };
    const alone = ['--id', '1', '--port', `${port}`];
    await run(alone, [port!], 'SET a alone', 'OK');
    const up = await run(['up', '--ports', here.ports.join(',')], here.ports, 'GET a', '(nil)');
    expect(up.stderr).toContain('starting a new cluster in data/up, apart from data/node-1; ');
    await run(alone, [port!], 'GET a', '"alone"');
  });

  it('adds nodes when restarted with more ports, and names the missing members when restarted with fewer', async () => {
    const here = await place();
    const run = async (ports: readonly number[], served: (up: Program) => Promise<void>) => {
      const up = start(['up', '--ports', ports.join(','), '--data-dir', here.dataDir]);
      await ready(up, ports);
      await served(up);
      up.signal('SIGTERM');
      expect((await up.finish(30_000)).code).toBe(0);
    };
    const serves = (port: number) =>
      until('it serves', 15_000, async () => (await ask(port, 'SET a 1\n')) === 'OK\n').then(() => {});
    await run(here.ports, () => serves(here.ports[0]!));
    const more = [...here.ports, await freePort(), await freePort()];
    await run(more, async () => {
      const members = () => ask(more[4]!, 'MEMBERS\n');
      await until('five vote', 15_000, async () => (await members()).split('"voter":true').length === 6);
    });
    await run(here.ports, async (up) => {
      expect(up.stderr).toContain(
        `nodes 4, 5 have a data directory in ${here.dataDir}, but no port in --ports: not started, and counted when a majority is needed unless removed from the cluster; `,
      );
      await serves(here.ports[0]!);
    });
  });

  it('continues without node 1 if that node accepted writes on its own, and says how to bring the node back', async () => {
    const here = await place();
    const [port, second] = here.ports as [number, number, number];
    const folder = join(here.dataDir, 'node-1');
    const stop = async (program: Program) => {
      program.signal('SIGTERM');
      expect((await program.finish(30_000)).code).toBe(0);
    };
    const serves = (at: number, value: string) =>
      until('it serves', 15_000, async () => (await ask(at, `SET a ${value}\n`)) === 'OK\n');
    const first = start(here.args);
    await ready(first, here.ports);
    // A node that has not served yet may have no record of the bootstrap.
    for (const at of here.ports) await serves(at, 'old');
    await stop(first);
    renameSync(folder, `${folder}-lost`);
    const alone = start(['--port', `${port}`, '--data-dir', folder]);
    await serves(port, 'apart');
    await stop(alone);
    const told = `node 1 is not started again: to bring it back to the others, stop all, move ${folder} away`;
    for (let time = 1; time <= 2; time++) {
      const up = start(here.args);
      await until('it says so', 30_000, () => up.exit !== undefined || up.stderr.includes(told));
      await until('the others serve', 15_000, async () => (await ask(second, 'GET a\n')) === '"old"\n');
      expect(up.stderr).not.toContain('starting it again');
      await stop(up);
    }
    renameSync(folder, `${folder}-apart`);
    const up = start(here.args);
    await until('node 1 is back', 30_000, async () => (await ask(port, 'GET a\n')) === '"old"\n');
    await stop(up);
  });

  it("adds a new node to the majority's cluster, not to one that node 1 started on its own", async () => {
    const here = await place();
    const folder = join(here.dataDir, 'node-1');
    const stop = async (program: Program) => {
      program.signal('SIGTERM');
      expect((await program.finish(30_000)).code).toBe(0);
    };
    const serves = (at: number, value: string) =>
      until('it serves', 15_000, async () => (await ask(at, 'GET a\n')) === `${value}\n`);
    const first = start(here.args);
    await ready(first, here.ports);
    await until('it takes writes', 15_000, async () => (await ask(here.ports[0]!, 'SET a old\n')) === 'OK\n');
    // A node that has not served yet may have no record of the bootstrap.
    for (const port of here.ports) await serves(port, '"old"');
    await stop(first);
    removeDirectory(folder);
    const apart = start(['--port', `${here.ports[0]}`, '--data-dir', folder]);
    await until('it serves', 15_000, async () => (await ask(here.ports[0]!, 'COUNT\n')) === '(integer) 0\n');
    await stop(apart);
    const ports = [...here.ports, await freePort()];
    const up = start(['up', '--ports', ports.join(','), '--data-dir', here.dataDir]);
    for (const port of ports) await serves(port, '"old"');
    await until('four vote', 15_000, async () => {
      return (await ask(ports[3]!, 'MEMBERS\n')).split('"voter":true').length === 5;
    });
    await stop(up);
  });

  it('continues without a node that was removed, and whose directory is gone', async () => {
    const here = await place();
    const [port] = here.ports as [number, number, number];
    const stop = async (program: Program) => {
      program.signal('SIGTERM');
      expect((await program.finish(30_000)).code).toBe(0);
    };
    const alone = start(['up', '--ports', `${port}`, '--data-dir', here.dataDir]);
    await until('it serves', 30_000, async () => (await ask(port, 'SET a 1\n')) === 'OK\n');
    await stop(alone);
    const all = start(here.args);
    await ready(all, here.ports);
    expect((await runProgram(['cluster', 'remove', '3', '--at', `127.0.0.1:${port}`])).code).toBe(0);
    await stop(all);
    removeDirectory(join(here.dataDir, 'node-3'));
    const up = start(here.args);
    await until('it says so', 30_000, () => up.exit !== undefined || up.stderr.includes('node 3 is not started again'));
    await until('the others serve', 15_000, async () => (await ask(port, 'GET a\n')) === '"1"\n');
    await stop(up);
  });

  it('exits with 1 if none of the nodes is allowed to start', async () => {
    const here = await place();
    const args = ['up', '--ports', `${here.ports[0]}`, '--data-dir', here.dataDir];
    const first = start(args);
    await until('it serves', 30_000, async () => (await ask(here.ports[0]!, 'SET a 1\n')) === 'OK\n');
    first.signal('SIGTERM');
    await first.finish(30_000);
    writeFileSync(join(here.dataDir, 'node-1', 'stray'), 'node 1 stops: it was written to apart');
    const up = start(args);
    expect(await up.finish(30_000)).toEqual({ code: 1, signal: null });
    expect(up.stderr).toContain('node 1 cannot start: node 1 stops: it was written to apart\n');
    expect(up.stderr).toMatch(/\ndistributed: no node is left to be started\n$/);
  });

  it('restarts a node that was killed, and says so', async () => {
    const here = await place();
    const up = start(here.args);
    await ready(up, here.ports);
    await until('it serves', 15_000, async () => (await ask(here.ports[0]!, 'SET a 1\n')) === 'OK\n');
    const victim = nodesIn(here.dataDir, 2)[0]!;
    process.kill(victim, 'SIGKILL');
    await until('it says so', 10_000, () => /node 2 died \(SIGKILL\); starting it again/.test(up.stderr));
    for (const port of [here.ports[0]!, here.ports[2]!])
      await until(`port ${port} serves`, 10_000, async () => (await ask(port, 'GET a\n')) === '"1"\n');
    await until('it is back', 15_000, () => up.stderr.includes('node 2 is back'));
    await until('it serves again', 10_000, async () => (await ask(here.ports[1]!, 'GET a\n')) === '"1"\n');
    expect(nodesIn(here.dataDir, 2)[0]).not.toBe(victim);
  });

  it('leaves no node behind if it is killed with SIGKILL', async () => {
    const here = await place();
    const up = start(here.args);
    await ready(up, here.ports);
    up.signal('SIGKILL');
    await up.exited;
    await expectNothingLeft(here);
  });

  it('stops if its parent shell gets the signal that was meant to stop npm', async () => {
    const here = await place();
    const command = [process.execPath, program, ...here.args].map((word) => `'${word}'`).join(' ');
    // Not the last command, so that the shell stays as the parent.
    const shell = spawn('sh', ['-c', `${command}; exit 0`], {
      stdio: ['ignore', 'pipe', 'ignore'],
      env: { ...process.env, npm_lifecycle_event: 'start' },
    });
    ended.push(async () => shell.kill('SIGKILL'));
    let stdout = '';
    shell.stdout!.on('data', (text) => {
      stdout += String(text);
    });
    await until('three are ready', 30_000, () => stdout.match(/ready/g)?.length === 3);
    shell.kill('SIGTERM');
    await expectNothingLeft(here);
  });

  it('stops on a Ctrl-C that reaches the whole process group twice, as in a terminal under npm', async () => {
    const here = await place();
    const up = start(here.args);
    await ready(up, here.ports);
    up.signal('SIGINT');
    up.signal('SIGINT');
    expect(await up.finish(30_000)).toEqual({ code: 0, signal: null });
    await expectNothingLeft(here);
  });

  it('on a second Ctrl-C, kills the nodes that have not stopped', async () => {
    const here = await place();
    const up = start(here.args);
    await ready(up, here.ports);
    const pids = nodesIn(here.dataDir);
    for (const pid of pids) process.kill(pid, 'SIGSTOP');
    up.signal('SIGINT');
    // The second one counts only when it cannot be the echo of the first.
    await until('the second one counts', 10_000, () => {
      up.signal('SIGINT');
      return up.exit !== undefined;
    });
    expect(up.exit).toEqual({ code: 1, signal: null });
    // It has waited for them, so the next start finds its ports free.
    for (const pid of pids) expect(() => process.kill(pid, 0)).toThrow('ESRCH');
    await expectNothingLeft(here);
  });

  it('says in one line that ports are in use, and exits with 1', async () => {
    const here = await place();
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(here.ports[1], '127.0.0.1', resolve));
    ended.push(() => new Promise((resolve) => server.close(resolve)));
    const up = start(here.args);
    expect(await up.finish()).toEqual({ code: 1, signal: null });
    expect(up.stdout).toBe('');
    expect(up.stderr).toBe(
      `distributed: port ${here.ports[1]} is in use on 127.0.0.1; stop what listens there, or choose others with --ports\n`,
    );
  });

  it('says in one line why a node cannot start, and exits with 1', async () => {
    const here = await place();
    const first = start(here.args);
    await ready(first, here.ports);
    const other = await place();
    const up = start(['up', '--ports', other.ports.join(','), '--data-dir', here.dataDir]);
    expect(await up.finish(30_000)).toEqual({ code: 1, signal: null });
    expect(up.stderr.split('\n').filter((line) => line.startsWith('distributed: '))).toEqual([
      expect.stringMatching(/^distributed: node \d cannot start: /),
    ]);
    for (const port of other.ports) expect(await listens(port)).toBe(false);
    await until('the first is untouched', 10_000, async () => (await ask(here.ports[0]!, 'PING\n')) === 'PONG\n');
  });

  it('suggests the right flags if the existing cluster was created on other ports', async () => {
    const here = await place();
    const first = start(here.args);
    await ready(first, here.ports);
    // Nodes are ready before they have a leader, and until then the directories know no cluster.
    expect(await ask(here.ports[0]!, 'SET a 1\n')).toBe('OK\n');
    first.signal('SIGTERM');
    await first.finish(30_000);
    const other = await place();
    const moved = ['up', '--ports', other.ports.join(',')];
    const up = start([...moved, '--data-dir', here.dataDir]);
    expect(await up.finish(30_000)).toEqual({ code: 1, signal: null });
    expect(up.stderr).toMatch(
      /^distributed: node (\d) cannot start: the cluster knows node \1 at \S+, not at \S+; pass the ports from before with --ports, or another --data-dir for a new cluster$/m,
    );
    const fresh = start([...moved, '--data-dir', other.dataDir]);
    await ready(fresh, other.ports);
  });

  it('names the right flag on a terminal when an HTTP client calls the main port', async () => {
    const here = await place();
    const terminal = new PseudoTerminal(here.args, { DISTRIBUTED_HISTORY: '' });
    ended.push(() => terminal.kill());
    await terminal.shows('leaves and stops the nodes.\n>', 60_000);
    await ask(here.ports[0]!, 'GET / HTTP/1.1\r\n\r\n');
    await until('the remedy', 30_000, () => terminal.screen.replaceAll('\n', '').includes('--rest-port'));
  });

  it('starts the CLI on a terminal, and stops when the user exits the CLI', async () => {
    const here = await place();
    const terminal = new PseudoTerminal(here.args, { DISTRIBUTED_HISTORY: '' });
    ended.push(() => terminal.kill());
    await terminal.shows('leaves and stops the nodes.\n>', 30_000);
    let shown = '';
    for (const [line, reply] of transcript) {
      terminal.type(`${line}\r`);
      shown += `> ${line}\n${reply}\n`;
      await terminal.shows(`${shown}>`);
    }
    expect(terminal.screen).toContain(`nodes.\n${shown}>`);
    terminal.type('\x1a');
    await terminal.shows('(Ctrl-Z would leave the nodes running unattended; Ctrl-C or Ctrl-D stops all)\n>');
    terminal.type('BEGIN\r');
    await terminal.shows('> BEGIN\nOK\n>');
    terminal.type('\x03');
    await terminal.shows('(a transaction is open: ROLLBACK drops it; Ctrl-D leaves and stops the nodes)\n>');
    terminal.type('ROLLBACK\r');
    await terminal.shows('> ROLLBACK\nOK\n>');
    // Ctrl-C in a search of the history ends only that.
    terminal.type('\x12\x03PING\r');
    await terminal.shows('> PING\nPONG\n>');
    terminal.type('SET dropped');
    await until('it is typed', 5_000, () => terminal.screen.includes('> SET dropped'));
    terminal.type('\x03');
    await terminal.shows('^C\n>');
    terminal.type('\x04');
    expect(await terminal.exited).toBe(0);
    await expectNothingLeft(here);
  });

  it('explains on a terminal why the cluster is unavailable after most data directories are lost', async () => {
    const here = await place();
    const first = start(here.args);
    await ready(first, here.ports);
    await until('it serves', 15_000, async () => (await ask(here.ports[0]!, 'SET a 1\n')) === 'OK\n');
    first.signal('SIGTERM');
    await first.finish(30_000);
    for (const id of [2, 3]) removeDirectory(join(here.dataDir, `node-${id}`));
    const terminal = new PseudoTerminal(here.args, { DISTRIBUTED_HISTORY: '' });
    ended.push(() => terminal.kill());
    await until('it says so', 30_000, () =>
      terminal.output.includes('no leader: 1 of 3 voters are reachable, and 2 are'),
    );
    for (const id of [2, 3]) {
      const warning = new RegExp(`node ${id}: \\S+ warn  the data directory is new, but`);
      await until(`node ${id} says that its directory is new`, 30_000, () => warning.test(terminal.output));
    }
    expect(terminal.output).not.toMatch(/refused by|is ignored/);
    terminal.type('\x04');
    expect(await terminal.exited).toBe(0);
  });

  it('exits with 1 if the CLI drops commands on leaving', async () => {
    const here = await place();
    const terminal = new PseudoTerminal(here.args, { DISTRIBUTED_HISTORY: '' });
    ended.push(() => terminal.kill());
    await terminal.shows('leaves and stops the nodes.\n>', 30_000);
    terminal.type('BLPOP list 0\rSET a 1\r\x04\x04');
    expect(await terminal.exited).toBe(1);
    expect(terminal.screen).toContain('dropped 1 command');
    await expectNothingLeft(here);
  });

  it('exits when its terminal closes', async () => {
    const here = await place();
    const terminal = new PseudoTerminal(here.args, { DISTRIBUTED_HISTORY: '' });
    ended.push(() => terminal.kill());
    await terminal.shows('leaves and stops the nodes.\n>', 30_000);
    await terminal.kill();
    await expectNothingLeft(here);
  });
});

describe('a single node', () => {
  const nodes: ChildProcess[] = [];
  afterEach(() => {
    for (const node of nodes.splice(0)) node.kill('SIGKILL');
  });

  it('exits with 0 on SIGTERM and SIGINT, and prints only its ready line on stdout', async () => {
    for (const signal of ['SIGTERM', 'SIGINT'] as const) {
      const port = await freePort();
      folders.push(temporaryDirectory());
      const node = start(['--port', `${port}`, '--data-dir', folders.at(-1)!]);
      await until('it is ready', 20_000, () => node.exit !== undefined || node.stdout !== '');
      node.signal(signal);
      expect(await node.finish()).toEqual({ code: 0, signal: null });
      expect(node.stdout).toBe(`node 1 ready on 127.0.0.1:${port}\n`);
    }
  });

  it('logs plain lines with time and level to stderr, and no others', async () => {
    const port = await freePort();
    folders.push(temporaryDirectory());
    const node = start(['--port', `${port}`, '--data-dir', folders.at(-1)!, '--log-level', 'debug']);
    await until('it has logged', 20_000, () => node.stderr.includes('\n'));
    node.signal('SIGTERM');
    await node.finish();
    for (const line of node.stderr.trimEnd().split('\n'))
      expect(line).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]+Z (debug|info |warn |error) \S/);
  });

  it('says in one line that its port is in use, and exits with 1', async () => {
    const port = await freePort();
    const server = createServer();
    await new Promise<void>((resolve) => server.listen(port, '127.0.0.1', resolve));
    ended.push(() => new Promise((resolve) => server.close(resolve)));
    folders.push(temporaryDirectory());
    const node = start(['--port', `${port}`, '--data-dir', folders.at(-1)!]);
    expect(await node.finish()).toEqual({ code: 1, signal: null });
    expect(node.stderr).toMatch(new RegExp(`^distributed: port ${port} on 127\\.0\\.0\\.1 is in use.*\\n$`));
  });

  it('a new node 2 without --join tries to reach node 1 for 10 s, then exits with 1 and suggests --join', async () => {
    folders.push(temporaryDirectory());
    const place = ['--id', '2', '--port', `${await freePort()}`, '--data-dir', join(folders.at(-1)!, 'none')];
    const node = start([...place, '--first-node', `127.0.0.1:${await freePort()}`]);
    const began = performance.now();
    expect(await node.finish(30_000)).toEqual({ code: 1, signal: null });
    expect(performance.now() - began).toBeGreaterThan(9_500);
    expect(node.stderr).toMatch(/node 2 has neither --peers nor --join, so it asks 127\.0\.0\.1:/);
    expect(node.stderr).toMatch(/^distributed: .*connection refused|ECONNREFUSED.*; pass --join .*--peers.*\n$/m);
  });

  it('stops when the parent process on its IPC channel dies', async () => {
    // A parent of its own, which is killed with SIGKILL as soon as its child is ready.
    const script = `
      const { spawn } = require('node:child_process');
      const child = spawn(process.execPath, process.argv.slice(1), { stdio: ['ignore', 'inherit', 'inherit', 'ipc'], detached: true });
      child.once('exit', () => process.exit());
    `;
    const port = await freePort();
    folders.push(temporaryDirectory());
    const args = [program, '--port', `${port}`, '--data-dir', folders.at(-1)!];
    const parent = spawn(process.execPath, ['-e', script, ...args], { stdio: ['ignore', 'pipe', 'ignore'] });
    nodes.push(parent);
    let stdout = '';
    parent.stdout!.on('data', (text) => {
      stdout += String(text);
    });
    await until('its child is ready', 20_000, () => stdout.includes('ready'));
    parent.kill('SIGKILL');
    // The child holds the other end of this pipe until it ends.
    await until('its child has ended', 20_000, () => parent.stdout!.closed);
    expect(await listens(port)).toBe(false);
  });
});

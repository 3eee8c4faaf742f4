/** The program under a limit on file sizes, a stopped terminal, stray signals and an old processor. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { adviceFor } from '../../src/cli/shell/advice.js';
import { Cluster, freePort, hangMs, runProgram, until } from '../support/cluster.js';

async function oneNode(options: Parameters<typeof Cluster.start>[0] = {}) {
  const cluster = await Cluster.start({ size: 1, ...options });
  onTestFinished(() => cluster.stop());
  return { node: cluster.node(1), directory: cluster.directory };
}

it('a command fails if its last write to a file is cut short', async () => {
  const { node, directory } = await oneNode();
  await runProgram(['set', 'a', 'x'.repeat(3_000), '--at', node.address]);
  const within = ['bash', '-c', `ulimit -f 1; exec "$@" >'${join(directory, 'output')}'`, 'bash'];
  for (const args of [['export'], ['get', 'a']]) {
    const { code, stderr } = await runProgram([...args, '--at', node.address], { within });
    expect([code! > 0, stderr]).toEqual([true, expect.stringMatching(/^distributed: cannot write the output.*\n$/)]);
  }
});

it('SIGUSR1 opens no debugger', async () => {
  const { node } = await oneNode({ nodeArgs: [`--inspect-port=${await freePort()}`] });
  node.run!.signal('SIGUSR1');
  await runProgram(['set', 'a', 'b', '--at', node.address]);
  expect([(await node.terminate()).code, node.run!.stderr]).toEqual([0, expect.not.stringContaining('Debugger')]);
});

it('a node serves while its terminal takes no output', async () => {
  const script = `import os, sys, termios
master, terminal = os.openpty()
os.set_inheritable(master, True)
termios.tcflow(terminal, termios.TCOOFF)
os.dup2(terminal, 1)
os.dup2(terminal, 2)
os.execv(sys.argv[1], sys.argv[1:])`;
  const { node } = await oneNode({ idle: true, within: ['python3', '-c', script] });
  node.spawn();
  await until('it leads', hangMs, async () => (await node.status(1_000).catch(() => undefined))?.role === 'leader');
  expect([(await runProgram(['set', 'a', 'b', '--at', node.address])).code, (await node.terminate()).code]).toEqual([
    0, 0,
  ]);
});

it('a processor without SSE4.1 is named, and the data directory is not blamed', async () => {
  const { node } = await oneNode();
  await node.kill();
  for (const directory of [node.directory, `${node.directory}-new`]) {
    const args = ['--port', `${node.port}`, '--data-dir', directory];
    const { code, stderr } = await runProgram(args, { nodeArgs: ['--no-enable-sse4-1'] });
    expect([code, stderr.trim().split('\n').at(-1)]).toEqual([1, expect.stringMatching(/^[^/]*lacks SSE4.1[^/]*$/)]);
  }
});

it.each([
  ['DELETE a', 'ERR syntax unknown command', 'did you mean DEL?'],
  ['SET a 1;', 'OK', expect.stringMatching(/semicolon.* is stored/)],
  ['GET a;', '(nil)', expect.stringContaining('semicolon')],
  ['SET a "1;"', 'OK', undefined],
])('the advice after %s', (line, reply, advice) => expect(adviceFor(line, reply)).toEqual(advice));

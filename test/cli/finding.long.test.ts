/** How commands find their cluster without an address. Port 8080 is that of a network namespace of the test. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { adviceFor } from '../../src/cli/shell/advice.js';
import { Program, removeDirectory, runProgram, temporaryDirectory, until } from '../support/cluster.js';
import { networkOf, ownNetwork } from '../support/containers.js';

/** Starts a node on port 9000 in `cwd`, in a new network. `run` runs a command there, by default in `cwd`. */
async function machine() {
  const [cwd, elsewhere] = [temporaryDirectory(), temporaryDirectory()];
  onTestFinished(() => [cwd, elsewhere].forEach(removeDirectory));
  const start = async (...args: ConstructorParameters<typeof Program>): Promise<Program> => {
    const server = new Program(...args);
    onTestFinished(() => server.signal('SIGKILL'));
    await until('it leads', 60_000, () => server.stderr.includes('leader of term'));
    return server;
  };
  const here = await start(['--port', '9000'], { cwd, within: ownNetwork() });
  const usual = await start(['--port', '8080'], { cwd: elsewhere, within: networkOf(here.pid) });
  const within = networkOf(usual.pid);
  const run = async (line: string, options: Parameters<typeof runProgram>[1] = {}): Promise<string> => {
    const { stdout, stderr } = await runProgram(line.split(' '), { cwd, within, deadlineMs: 60_000, ...options });
    return (stdout + stderr).trim();
  };
  await run('set a here --at 127.0.0.1:9000');
  await run('set a usual --at 127.0.0.1:8080');
  return { cwd, elsewhere, here, run, serve: (...args: string[]) => start(args, { cwd, within }) };
}

it('cli and status take DISTRIBUTED_AT before all but their arguments, although a node listens on port 8080', async () => {
  const { elsewhere, run } = await machine();
  const env = { DISTRIBUTED_AT: '127.0.0.1:9000', DISTRIBUTED_PEERS: '1=127.0.0.1:8080' };
  const options = { cwd: elsewhere, env, input: 'GET a\n' };
  expect(await run('cli', { ...options, env: { DISTRIBUTED_AT: env.DISTRIBUTED_AT } })).toBe('"here"');
  expect(await run('cli', options)).toBe('"here"');
  expect(await run('status', options)).toContain('127.0.0.1:9000');
  expect(await run('cli 127.0.0.1:8080', options)).toBe('"usual"');
  expect(await run('cli 127.0.0.1:1', options)).toContain('no node answers');
  expect(await run('cli --data-dir data', options)).toBe('"usual"');
  expect(await run('status', { env: { DISTRIBUTED_AT: 'invalid' } })).toContain("'DISTRIBUTED_AT' is invalid");
  expect(await run('get a', { env: { DISTRIBUTED_PEERS: env.DISTRIBUTED_PEERS } })).toBe('usual');
});

it('all commands take the node in the current directory while it runs, and otherwise port 8080', async () => {
  const { here, run } = await machine();
  expect([await run('get a'), await run('cli', { input: 'GET a\n' })]).toEqual(['here', '"here"']);
  expect(await run('status')).toContain('127.0.0.1:9000');
  here.signal('SIGKILL');
  await here.exited;
  expect(await run('get a')).toBe('usual');
  expect(await run('status')).toContain('127.0.0.1:8080');
  expect(await run('get a --data-dir data')).toContain('no node runs on data');
});

it('a command refuses to choose between two clusters that run in the current directory', async () => {
  const { run, serve } = await machine();
  await serve('--port', '9001', '--data-dir', 'data/up/node-1');
  for (const line of ['del a', 'cluster status'])
    expect(await run(line)).toMatch(/node-1 and .*node-1 belong to different clusters/);
  expect(await run('get a --data-dir data/node-1')).toBe('here');
});

it('a client command is the local administrator only with --data-dir, or if it is not admitted otherwise', async () => {
  const { elsewhere, run } = await machine();
  const whoAmI = (line: string, cwd?: string) => run(line, { input: 'ACL WHOAMI\n', ...(cwd && { cwd }) });
  expect([await whoAmI('cli'), await whoAmI('cli', elsewhere)]).toEqual(['"default"', '"default"']);
  expect(await whoAmI('cli --data-dir data')).toBe('"@local"');
  for (const directory of ['data', join(elsewhere, 'data')])
    await run(`user rules --data-dir ${directory} default off`);
  expect([await whoAmI('cli'), await whoAmI('cli', elsewhere)]).toEqual(['"@local"', '"@local"']);
  expect(await run('get a --at 127.0.0.1:9000')).toContain('log in first');
  expect(await run('get a', { env: { DISTRIBUTED_PEERS: '1=127.0.0.1:9000' } })).toContain('log in first');
  expect(await run('get a', { cwd: join(elsewhere, 'data') })).toContain('log in first');
});

it.each([
  'du',
  'cache add pages/',
  'npx distributed backup save x',
])('the prompt explains that %s is a shell command', (line) => {
  expect(adviceFor(line, 'ERR syntax unknown command')).toMatch(
    /belongs in a shell.*: distributed (du$|cache add p|backup)/,
  );
});

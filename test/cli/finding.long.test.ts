/** How commands find their cluster without an address. Port 8080 is that of a network namespace of the test. */
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { adviceFor } from '../../src/cli/shell/advice.js';
import { Program, removeDirectory, runProgram, temporaryDirectory, until } from '../support/cluster.js';
import { networkOf, ownNetwork } from '../support/containers.js';

it('commands without --at choose between the node in the current directory, port 8080 and the environment variables', async () => {
  const [cwd, elsewhere] = [temporaryDirectory(), temporaryDirectory()];
  onTestFinished(() => [cwd, elsewhere].forEach(removeDirectory));
  const serve = async (...args: ConstructorParameters<typeof Program>): Promise<Program> => {
    const server = new Program(...args);
    onTestFinished(() => server.signal('SIGKILL'));
    await until('it is ready', 60_000, () => server.stdout.includes('ready'));
    return server;
  };
  const within = networkOf((await serve(['--port', '9000'], { cwd, within: ownNetwork() })).pid);
  const run = async (line: string, options: Parameters<typeof runProgram>[1] = {}): Promise<string> => {
    const { stdout, stderr } = await runProgram(line.split(' '), { cwd, within, deadlineMs: 60_000, ...options });
    return (stdout + stderr).trim();
  };
  const web = await serve(["http.createServer().listen(8080, () => console.log('ready'))"], { program: '-e', within });
  await run('set a here');
  const byVariable = { cwd: elsewhere, env: { DISTRIBUTED_AT: '127.0.0.1:9000' }, input: 'GET a\n' };
  expect(await run('cli', byVariable)).toBe('"here"');
  web.signal('SIGKILL');
  await web.exited;

  await serve(['--port', '8080'], { cwd: elsewhere, within });
  await run('set a usual');
  expect(await run('cli', byVariable)).toMatch(/^"usual"\n.*using the cluster at 127.0.0.1:8080, not DISTRIBUTED_AT/);
  expect(await run('cli', { ...byVariable, env: { DISTRIBUTED_AT: 'localhost:8080' } })).toBe('"usual"');
  expect(await run('status', { env: { DISTRIBUTED_AT: 'invalid' } })).toMatch(/at 127.0.0.1:9000, not DISTRIBUTED_AT/);
  const byPeers = {
    input: 'GET a\n',
    env: { DISTRIBUTED_AT: '127.0.0.1:8080', DISTRIBUTED_PEERS: '1=127.0.0.1:9000' },
  };
  expect(await run('cli', byPeers)).toMatch(
    /^"here"\n.*at 127.0.0.1:9000, not DISTRIBUTED_AT, because DISTRIBUTED_PEERS/,
  );
  expect(await run('status')).toContain('127.0.0.1:9000');
  expect(await run('get a --data-dir data', { env: { DISTRIBUTED_AT: '127.0.0.1:8080' } })).toBe('here');

  const input = 'ACL SETUSER root on >secret ~* &* +@all\nACL SETUSER default off\n';
  expect(await run(`cli --data-dir ${join(elsewhere, 'data')}`, { input })).toBe('OK\nOK');
  expect(await run('get a')).toContain('log in first');
  expect(await run('get a', { cwd: elsewhere })).toBe('usual');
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

import { readFileSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { freePort, Program, removeDirectory, runProgram, temporaryDirectory, until } from '../support/cluster.js';

const documented = readFileSync('docs/reference/configuration.md', 'utf8').match(/DISTRIBUTED_[A-Z_]+/g)!;
const allEmpty = Object.fromEntries(documented.map((name) => [name, '']));

it('a node and a client take every empty variable as unset, and warn of those that matter', async () => {
  const cwd = temporaryDirectory();
  const port = await freePort();
  const node = new Program(['--id', '1', '--port', `${port}`, '--data-dir', 'data', '--peers', `1=127.0.0.1:${port}`], {
    cwd,
    env: allEmpty,
  });
  onTestFinished(async () => {
    node.signal('SIGKILL');
    await node.exited;
    removeDirectory(cwd);
  });
  await until('it is ready', 20_000, () => node.exit !== undefined || node.stdout.includes('ready'));
  expect(node.exit, node.stderr).toBeUndefined();
  await until('it warns', 20_000, () => / warn .*DISTRIBUTED_TLS_CERT.* are empty, so TLS is off; /.test(node.stderr));
  await until('it warns of the others', 20_000, () => node.stderr.includes('DISTRIBUTED_MAX_DATA_VERSION is empty'));
  expect(node.stderr).toMatch(/_HOST is empty, so this node listens on 127/);
  expect(node.stderr).not.toContain('DISTRIBUTED_PORT');

  const set = await runProgram(['set', '--at', `127.0.0.1:${port}`, '--ttl', '7d', '--', 'k', '-p9Xk'], {
    env: allEmpty,
  });
  expect(set.stderr.trimEnd().split('\n')).toEqual([
    expect.stringMatching(/DISTRIBUTED_TLS_CA.* are empty, so only a rediss:\/\/ address uses TLS; /),
    expect.stringMatching(/DISTRIBUTED_TOKEN are empty, so this command names no user; /),
  ]);
  expect(set.code).toBe(0);
  const get = await runProgram(['get', 'k', '--at', `127.0.0.1:${port}`], { env: { DISTRIBUTED_TIMEOUT: '' } });
  expect(get).toMatchObject({ code: 0, stdout: '-p9Xk', stderr: '' });
});

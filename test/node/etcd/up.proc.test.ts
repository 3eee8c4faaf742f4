/** `distributed up --etcd`. */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { expect, it, onTestFinished } from 'vitest';
import {
  freePort,
  hangMs,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';
import { shell } from '../../system/deploy/programs.js';
import { installed } from './support/programs.js';

/** One node, because only single ports can be claimed. */
async function oneNode() {
  const directory = temporaryDirectory();
  onTestFinished(() => removeDirectory(directory));
  const port = await freePort();
  const etcdPort = await freePort();
  const args = ['up', '--data-dir', directory, '--ports', `${port}`];
  const env = { PATH: installed('etcd'), ETCDCTL_ENDPOINTS: `127.0.0.1:${etcdPort}` };
  async function start(): Promise<Program> {
    const up = new Program([...args, '--etcd-port', `${etcdPort}`]);
    onTestFinished(() => stop(up));
    await until('the endpoints are printed', hangMs, () => up.exit ?? up.stdout.includes("etcd's API"));
    expect(up.stdout, up.stderr).toContain(`etcd's API on 127.0.0.1:${etcdPort}\n`);
    return up;
  }
  return {
    args,
    etcdPort,
    start,
    etcdctl: (line: string) =>
      shell(`etcdctl ${line}`, { cwd: directory, env: { ...env, PATH: `${env.PATH}:/usr/bin` } }),
    async cli(line: string): Promise<string> {
      const { code, stdout, stderr } = await runProgram([...line.split(' '), '--at', `127.0.0.1:${port}`]);
      expect(code, stderr).toBe(0);
      return stdout;
    },
  };
}

async function stop(up: Program): Promise<void> {
  up.signal('SIGTERM');
  await up.finish();
}

it('serves etcdctl at once, and keeps the limits of its history at the next start', async () => {
  const { start, etcdctl, cli, etcdPort } = await oneNode();
  const up = await start();
  expect(await etcdctl('put a 1')).toBe('OK\n');
  expect(await cli('get a')).toBe('1');
  expect(await etcdctl('member list')).toContain(`http://127.0.0.1:${etcdPort}`);
  await cli('history add --all --keep 7d');
  await stop(up);
  expect((await start()).stderr).not.toContain('history');
  expect(await cli('history list')).toMatch(/^all keys +kept +7d /m);
  expect(await etcdctl('get a')).toBe('a\n1\n');
});

it('serves other keys beside a kept history and a cache', async () => {
  const { start, etcdctl, cli } = await oneNode();
  const first = await start();
  await cli('history add config/ --keep 90d');
  await cli('cache add pages/');
  await stop(first);
  await start();
  expect(await etcdctl('put /service/a 1')).toBe('OK\n');
  await expect(etcdctl('put pages/a 1')).rejects.toThrow('history add');
});

it('says that it serves only the declared prefixes once the history of all keys is removed', async () => {
  const { start, etcdctl, cli } = await oneNode();
  const first = await start();
  await cli('history remove --all --yes');
  await cli('history add config/');
  await stop(first);
  const second = await start();
  await until('the notice', hangMs, () => /history add --at \S+ --all/.test(second.stderr));
  await expect(etcdctl('put /service/a 1')).rejects.toThrow('history add');
  await cli('history add /service/');
  expect(await etcdctl('put /service/a 1')).toBe('OK\n');
});

it('names the flag if a port is taken', async () => {
  const { args, etcdPort } = await oneNode();
  const other = createServer().listen(etcdPort, '127.0.0.1');
  onTestFinished(() => void other.close());
  await once(other, 'listening');
  const stderr = expect.stringMatching(new RegExp(`port ${etcdPort} is in use.*--etcd-port`));
  expect(await runProgram([...args, '--etcd-port', `${etcdPort}`])).toMatchObject({ code: 1, stderr });
});

it.each([
  [['--etcd', '--ports', '9001,9002,2381'], 2_381],
  [['--etcd-port', '65534'], 65_536],
])('counts its ports from the first, and refuses %j', async (flags, port) => {
  const stderr = expect.stringContaining(`cannot have ${port};`);
  expect(await runProgram(['up', ...flags])).toMatchObject({ code: 2, stderr });
});

/** `distributed --ephemeral`, on real processes. */
import { readdirSync } from 'node:fs';
import { expect, it, onTestFinished } from 'vitest';
import { freePort, Program, removeDirectory, runProgram, temporaryDirectory, until } from '../../support/cluster.js';
import { redis } from './support.js';

function launch(args: readonly string[], env = {}) {
  const cwd = temporaryDirectory();
  const node = new Program(args, { cwd, env });
  onTestFinished(async () => {
    await node.finish(0);
    removeDirectory(cwd);
  });
  return { node, cwd };
}

async function ephemeral(args: readonly string[] = [], env = {}) {
  const { node, cwd } = launch(['--ephemeral', '--port', '0', ...args], env);
  await until('it is ready', 120_000, () => node.exit !== undefined || node.stdout.endsWith('\n'));
  expect(node.stdout, node.stderr).toMatch(/^node \d ready on /);
  const address = node.stdout.trim().split(' ').at(-1)!;
  return { node, cwd, address, url: `redis://${address}` };
}

it('--ephemeral serves at once, warns that data is not kept, and writes no file even if DISTRIBUTED_DATA_DIR is set', async () => {
  const env = { DISTRIBUTED_DATA_DIR: 'data', DISTRIBUTED_PEERS: `1=127.0.0.1:${await freePort()}` };
  const server = await ephemeral(['--id', '2', '--first-node', `127.0.0.1:${await freePort()}`], env);
  expect(await redis(server, 'EVAL', "return redis.call('RPUSH', 'list', 'x')", '0')).toBe('1');
  server.node.signal('SIGTERM');
  expect((await server.node.finish(60_000)).code).toBe(0);
  expect(server.node.stderr).toContain('nothing is kept');
  expect(readdirSync(server.cwd)).toEqual([]);
});

it('an ephemeral node refuses joins, peer connections and invitations', async () => {
  const server = await ephemeral();
  const [reason, port] = ['forms no cluster with other nodes', await freePort()];
  const joining = launch(['--id', '2', '--port', `${port}`, '--join', server.address]).node;
  expect([(await joining.finish(120_000)).code, joining.stderr]).toEqual([1, expect.stringContaining(reason)]);
  const peer = launch(['--id', '2', '--port', `${port}`, '--peers', `1=${server.address},2=127.0.0.1:${port}`]).node;
  await expect.poll(() => peer.stderr, { timeout: 120_000 }).toContain(reason);
  const add = await runProgram(['cluster', 'add', '2', `127.0.0.1:${port}`, '--at', server.address], {
    deadlineMs: 120_000,
  });
  expect([add.code, add.stderr]).toEqual([1, expect.stringContaining(reason)]);
  expect(await redis(server, 'INCR', 'n')).toBe('1');
});

it.each([
  '--peers 1=ADDRESS',
  '--join ADDRESS',
  '--data-dir data',
  '--moved',
])('--ephemeral cannot be combined with %s', async (flag) => {
  const args = flag.replace('ADDRESS', `127.0.0.1:${await freePort()}`).split(' ');
  const { node } = launch(['--ephemeral', '--port', '0', ...args]);
  expect((await node.finish(120_000)).code).toBe(2);
  expect(node.stderr).toBe(`distributed: --ephemeral keeps nothing and runs alone; leave out ${args[0]}\n`);
});

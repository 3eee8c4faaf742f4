/** docs/operating/caches.md on real nodes: its program, its commands, and what an operator sees. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, it, onTestFinished } from 'vitest';
import { startTestServer } from '../../../../dist/testing/test-server/test-server.js';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { RespConnection } from '../../../redis/play.js';
import { Cluster, freePort, NodePlace, runProgram, until } from '../../../support/cluster.js';
import { assertPackages } from '../../../support/packages.js';
import { read, root } from '../../../support/sources.js';

const run = promisify(execFile);
type At = { readonly address: string };
const cli = ({ address }: At, ...args: string[]) => runProgram([...args, '--at', address], { deadlineMs: 60_000 });
const cachesAt = async (at: At) =>
  JSON.parse((await cli(at, 'cache', 'list', '--json')).stdout).caches as { prefix: string; evictions: number }[];
const prefixesAt = async (at: At) => (await cachesAt(at)).map(({ prefix }) => prefix);

async function redis({ port }: NodePlace, ...args: string[]): Promise<string> {
  const connection = new RespConnection(port);
  connection.send(respRequest(args));
  return connection.reply().finally(() => connection.close());
}

async function started(size: number, ...args: string[]): Promise<Cluster> {
  const cluster = await Cluster.start({ size, args });
  onTestFinished(() => cluster.stop());
  return cluster;
}

it("the guide's example fills a cache, and no memory warning appears until non-cache data fills the memory", async () => {
  assertPackages('test/redis');
  const node = (await started(1, '--memory-limit', '8MiB')).node(1);
  expect(await cli(node, 'cache', 'add', 'pages/')).toMatchObject({
    code: 0,
    stderr: expect.stringContaining('job queues'),
  });
  const program = /^```js\n(.*?)^```/ms
    .exec(read('docs/operating/caches.md'))![1]!
    .replace('127.0.0.1:8080', node.address);
  const { stdout } = await run(process.execPath, ['--input-type=module', '-e', program], {
    cwd: join(root, 'test/redis'),
  });
  expect(stdout).toBe('logged in\n');

  const { evictions } = (await cachesAt(node))[0]!;
  expect(await redis(node, 'DBSIZE')).toBe(`:${1_001 - evictions}\r\n`);
  expect(await redis(node, 'INFO')).toMatch(new RegExp(`policy:noeviction.*evicted_keys:${evictions}\r`, 's'));
  const client = await node.connect();
  const metrics = async () => JSON.parse(await client.ask('METRICS'));
  expect(await metrics()).toMatchObject({ distributed_evicted_keys_total: evictions, distributed_memory_evictable: 1 });
  expect((await runProgram(['status', node.address])).stderr + node.run!.stderr).not.toContain('memory limit');

  for (let n = 0; n < 57; n++) expect(await redis(node, 'SET', `job/${n}`, 'v'.repeat(100_000))).toBe('+OK\r\n');
  await until('the warning', 30_000, async () => (await metrics()).distributed_memory_evictable === 0);
  expect((await runProgram(['status', node.address])).stderr).toContain('the memory limit is near');
});

it('`cache add` asks for confirmation if the prefix has existing keys, and usage errors are explained', async () => {
  const node = (await started(1)).node(1);
  await cli(node, 'set', 'a', '1');
  const failure = (code: number, text: RegExp) => ({ code, stderr: expect.stringMatching(text) });
  expect(await cli(node, 'cache', 'add', '--all')).toMatchObject(failure(1, /1 existing key .*pass --yes/s));
  expect(await cli(node, 'cache', 'add')).toMatchObject(failure(2, /either a prefix or --all/));
  expect(await cli(node, 'cache', 'add', 'pages/*')).toMatchObject(failure(2, /without a star/));
  expect(await cli(node, 'cache', 'remove', '--all')).toMatchObject(failure(1, /no cache is declared/));
  expect(await cli(node, 'cache', 'add', '--all', '--yes')).toMatchObject({ code: 0 });
  expect(await redis(node, 'CONFIG', 'GET', 'maxmemory-policy')).toContain('allkeys-lru');
  expect(await redis(node, 'CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu')).toMatch(/^-ERR .*cache add/);
  expect((await cli(node, 'cache', 'list')).stdout).toMatch(/\(all keys\) +1 +\d+ ?B +- +0\n/);
});

it('--cache applies only at the first start, and a backup includes the cache declarations', async () => {
  const cluster = await started(3, '--cache', 'a/,é/');
  const node = cluster.node(1);
  await cluster.leader();
  await until('the caches', 60_000, async () => (await prefixesAt(node)).length === 2);
  await cli(node, 'cache', 'remove', 'a/');
  await Promise.all(cluster.nodes.map((one) => one.kill().then(() => one.start())));
  const [file, directory] = [join(cluster.directory, 'backup'), join(cluster.directory, 'restored')];
  await cluster.leader();
  expect(await cli(node, 'backup', 'save', file)).toMatchObject({ code: 0 });
  expect(await runProgram(['backup', 'restore', file, '--data-dir', directory])).toMatchObject({ code: 0 });
  const restored = new NodePlace({ id: 1, port: await freePort(), directory });
  onTestFinished(() => restored.kill());
  await restored.start();
  expect([await prefixesAt(node), await prefixesAt(restored)]).toEqual([['é/'], ['é/']]);
});

it('startTestServer declares the caches given in its options', async () => {
  const server = await startTestServer({ caches: ['*', 'pages/'] });
  onTestFinished(server.stop);
  expect(await prefixesAt(server)).toEqual(['', 'pages/']);
  await expect(startTestServer({ caches: ['pages/*'] })).rejects.toThrow('without a star');
});

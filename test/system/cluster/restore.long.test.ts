/** `backup restore` and `recover` as an operator runs them: real processes, with a user, also with TLS. */
import { createHash } from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, expect, it } from 'vitest';
import { Client } from '../../../src/client/client.js';
import {
  Cluster,
  freePort,
  NodePlace,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../../support/cluster.js';
import type { LineClient } from '../../support/line-client.js';
import { released, releases, unpack } from '../../support/released.js';

const deadlineMs = 90_000;
const password = 'a password of the tests';
const cleanups: (() => Promise<void>)[] = [];
afterEach(async () => {
  for (const cleanup of cleanups.splice(0)) await cleanup();
});

async function succeeds(args: readonly string[], input = ''): Promise<string> {
  const run = await runProgram(args, { input, deadlineMs });
  expect(run.code, run.stderr).toBe(0);
  return run.stdout;
}

async function fails(args: readonly string[], line: RegExp): Promise<void> {
  const { code, stderr } = await runProgram(args, { deadlineMs });
  expect({ code, lines: stderr.trimEnd().split('\n') }).toEqual({ code: 1, lines: [expect.stringMatching(line)] });
}

/** Three nodes that serve only the user `app`, with some megabytes of data. */
async function closedCluster(): Promise<Cluster> {
  const cluster = await Cluster.start();
  cleanups.push(() => cluster.stop());
  const local = ['--data-dir', cluster.node(1).directory];
  await succeeds(['user', 'add', 'app', '--admin', ...local], `${password}\n`);
  await succeeds(['user', 'rules', ...local, 'default', 'off']);
  for (let i = 0; i < 20; i++) await answer(cluster.node(3), `SET large${i} ${'x'.repeat(500_000)}`, /^OK$/);
  return cluster;
}

async function logIn(node: NodePlace): Promise<LineClient> {
  const client = await node.connect();
  const reply = await client.ask(`AUTH app "${password}"`);
  if (reply !== 'OK') client.close();
  expect(reply).toBe('OK');
  return client;
}

/** Repeats a command until its reply matches. */
function answer(node: NodePlace, line: string, pattern: RegExp): Promise<string> {
  return until(`node ${node.id} answers ${line.slice(0, 40)}`, deadlineMs, async () => {
    const client = await logIn(node);
    const reply = await client.ask(line).finally(() => client.close());
    if (!pattern.test(reply)) throw new Error(reply.slice(0, 200));
    return reply;
  });
}

const statusOf = async (node: NodePlace) =>
  JSON.parse(await answer(node, 'STATUS', /^\{/)) as { cluster: string; revision: number };

async function lose(node: NodePlace): Promise<void> {
  await node.kill();
  removeDirectory(node.directory);
}

/**
 * Kills the command as soon as it has begun to build the new directory, which is in `watched`. The command's own
 * process watches for that, because a signal from here could come after its end.
 */
async function killHalfWay(args: readonly string[], watched: string): Promise<void> {
  const watcher = `import { watch } from 'node:fs';
    watch(${JSON.stringify(watched)}, (_, name) => name === 'restoring' && process.kill(process.pid, 'SIGKILL')).unref();`;
  const nodeArgs = ['--import', `data:text/javascript,${encodeURIComponent(watcher)}`];
  const { signal, stderr } = await runProgram(args, { nodeArgs, deadlineMs });
  expect(signal, stderr).toBe('SIGKILL');
}

async function expectRejoined(cluster: Cluster, old: { cluster: string; revision: number }): Promise<void> {
  for (const node of cluster.nodes) {
    await answer(node, 'MEMBERS', /^\[(\{[^}]*"voter":true\},?){3}\]$/);
    await answer(node, 'GET large19', /^"x{500000}"$/);
    await answer(node, `SET after${node.id} 1`, /^OK$/);
    const stranger = await node.connect();
    expect(await stranger.ask('GET after1')).toMatch(/^ERR denied/);
    stranger.close();
  }
  const statuses = await Promise.all(cluster.nodes.map(statusOf));
  expect(new Set([old, ...statuses].map((status) => status.cluster)).size).toBe(2);
  for (const { revision } of statuses) expect(revision).toBeGreaterThan(2 ** 32);
}

it('a backup taken under load restores a cluster that lost all three data directories', async () => {
  const cluster = await closedCluster();
  const [first, second] = [cluster.node(1), cluster.node(2)];
  const writer = await logIn(first);
  let acknowledged = 0;
  const load = (async () => {
    for (;;) acknowledged = Number(/^\(integer\) (\d+)$/.exec(await writer.ask('INCR count'))?.[1] ?? acknowledged);
  })().catch(() => {});
  const before = await until('some writes', deadlineMs, () => acknowledged > 10 && acknowledged);
  const file = join(cluster.directory, 'backup');
  await succeeds(['backup', 'save', file, '--data-dir', second.directory]);
  const old = await statusOf(first);
  const restore = ['backup', 'restore', file, '--data-dir', second.directory, '--id', '2'];
  await fails(restore, /is in use by another process/);
  await second.kill();
  await fails(restore, /is not empty/);
  for (const node of cluster.nodes) await lose(node);
  await load;

  mkdirSync(second.directory);
  await killHalfWay(restore, second.directory);
  expect(await succeeds(restore)).toMatch(/is node 2 of the new cluster|interrupted restore/);
  for (const node of cluster.nodes) node.spawn();
  await expectRejoined(cluster, old);
  expect(Number(JSON.parse(await answer(first, 'GET count', /^"/)))).toBeGreaterThanOrEqual(before);
}, 400_000);

it('recover rebuilds a cluster from the only surviving data directory, and a returning old member shuts down', async () => {
  const cluster = await closedCluster();
  const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  const old = await statusOf(third);
  const recover = ['recover', '--data-dir', third.directory];
  await fails(recover, /is in use by another process/);
  await third.kill();
  await fails([...recover, '--yes'], /a majority is there/);
  // Members that refuse the question are not taken for dead.
  const withoutTls = ['-u', 'DISTRIBUTED_TLS_CERT', '-u', 'DISTRIBUTED_TLS_KEY', '-u', 'DISTRIBUTED_TLS_CA'];
  expect(await runProgram([...recover, '--yes'], { within: ['env', ...withoutTls], deadlineMs })).toMatchObject({
    code: 1,
    stderr: expect.stringMatching(process.env.DISTRIBUTED_TLS_CA ? /may be running/ : /a majority is there/),
  });
  await lose(first);
  await second.kill();
  await fails(recover, /nothing has changed; .* pass --yes/);

  await killHalfWay([...recover, '--yes'], third.directory);
  expect(await succeeds([...recover, '--yes'])).toMatch(/may be lost: |recovered already/);
  expect(existsSync(join(third.directory, 'before-recovery-1', 'meta'))).toBe(true);
  for (const node of [third, first]) node.spawn();
  await answer(third, 'SET served 1', /^OK$/);
  expect(await second.spawn().finish(deadlineMs)).toMatchObject({ code: 1 });
  expect(second.run!.stderr).toMatch(/node 2 stops: .* was restored or recovered from this one/);
  await lose(second);
  second.spawn();
  await expectRejoined(cluster, old);
}, 400_000);

it('nodes without flags on loopback join a restored node 2, although node 1 starts first', async () => {
  const folder = temporaryDirectory();
  const ports = [await freePort(), await freePort(), await freePort()];
  const args = ['--first-node', `127.0.0.1:${ports[0]}`];
  const nodes = ports.map(
    (port, i) => new NodePlace({ id: i + 1, port, directory: join(folder, `node-${i + 1}`), args }),
  );
  cleanups.push(() => Promise.all(nodes.map((node) => node.kill())).then(() => removeDirectory(folder)));
  const [first, second, third] = nodes as [NodePlace, NodePlace, NodePlace];
  await first.start(deadlineMs);
  await succeeds(['cli', first.address], 'SET a 1\n');
  await succeeds(['backup', 'save', join(folder, 'backup'), '--data-dir', first.directory]);
  await lose(first);
  await succeeds(['backup', 'restore', join(folder, 'backup'), '--data-dir', second.directory, '--id', '2']);
  const hasVoters = (node: NodePlace, count: number) =>
    until(`${count} voters`, deadlineMs, async () => {
      const { members, applied } = await node.status();
      return applied > 0 && members.filter(({ voter }) => voter).length === count;
    });
  await first.start(deadlineMs);
  await hasVoters(first, 1);
  await second.start(deadlineMs);
  await hasVoters(first, 2);
  await third.start(deadlineMs);
  await hasVoters(third, 3);
  expect(await succeeds(['cli', third.address], 'GET a\n')).toBe('"1"\n');
}, 400_000);

it.each(releases)('the directory that %s wrote can be recovered', async (release) => {
  const expected = JSON.parse(readFileSync(join(released, release, 'expected.json'), 'utf8'));
  const directory = join(temporaryDirectory(), 'node');
  unpack(release, 'folder', directory);
  await succeeds(['recover', '--data-dir', directory, '--yes']);
  const node = new NodePlace({ id: 1, port: await freePort(), directory });
  cleanups.push(() => node.kill().then(() => removeDirectory(directory)));
  await node.start(deadlineMs);
  const client = await Client.connect(node.address);
  const keys = Object.keys(expected.values);
  const values = await client.mget(...keys.map((key) => Buffer.from(key, 'base64')));
  const sha1 = (value: Uint8Array | null) => value && createHash('sha1').update(value).digest('hex');
  expect(Object.fromEntries(keys.map((key, i) => [key, sha1(values[i]!)]))).toEqual(expected.values);
  client.close();
}, 200_000);

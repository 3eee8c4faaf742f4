/** The programs of examples/ as a user runs them, against three nodes. */
import { execFile } from 'node:child_process';
import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { newestVersion } from '../../redis/server.js';
import { Cluster, freePort, Program, removeDirectory, temporaryDirectory, until } from '../../support/cluster.js';
import { assertPackages } from '../../support/packages.js';
import { filesUnder, read, root } from '../../support/sources.js';

let cluster: Cluster;
beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start();
});
afterAll(() => cluster?.stop());

const addresses = (): string => cluster.nodes.map(({ address }) => address).join(',');

function start(example: string, ...args: readonly string[]): Program {
  const env = { DISTRIBUTED_ADDRESSES: addresses() };
  const run = new Program(args, { program: join(root, 'examples', `${example}.mjs`), env });
  onTestFinished(() => run.signal('SIGKILL'));
  return run;
}

async function output(run: Program): Promise<string> {
  expect(await run.finish(60_000), run.stderr).toMatchObject({ code: 0 });
  return run.stdout;
}

async function prints(run: Program, text: string): Promise<void> {
  await until(text, 60_000, () => run.stdout.includes(text) || run.exit !== undefined);
  expect(run.stdout, run.stderr).toContain(text);
}

it('the five examples other than the shop fit one screen each, and all compile in strict mode', async () => {
  const small = filesUnder('examples', '.mjs').filter((path) => path !== 'examples/shop.mjs');
  const lengths = small.map((path) => read(path).split('\n').length);
  expect(lengths).toHaveLength(5);
  expect(Math.max(...lengths)).toBeLessThanOrEqual(40);
  const tsc = [join(root, 'node_modules/typescript/bin/tsc'), '-p', 'examples'];
  const { stdout } = await promisify(execFile)(process.execPath, tsc, { cwd: root }).catch((error) => error);
  expect(stdout).toBe('');
});

it('leader election: the next candidate takes over after the leader exits or crashes', async () => {
  const ann = start('leader-election', 'ann');
  await prints(ann, 'ann leads');
  const bob = start('leader-election', 'bob');
  await prints(bob, 'leader: ');
  ann.signal('SIGTERM');
  await output(ann);
  await prints(bob, 'bob leads');
  const cy = start('leader-election', 'cy');
  bob.signal('SIGKILL');
  await prints(cy, 'cy leads');
  await prints(cy, 'leader: cy');
  cy.signal('SIGSTOP');
  await prints(start('leader-election', 'di'), 'di leads');
  cy.signal('SIGCONT');
  await prints(cy, 'cy no longer leads');
});

it('feature flags: a running program sees a new flag', async () => {
  const reader = start('feature-flags');
  await prints(reader, '{}; dark-mode for ann: false');
  await output(start('feature-flags', 'dark-mode', '100'));
  await prints(reader, '{"dark-mode":{"percent":100}}; dark-mode for ann: true');
});

it('seat booking: if two buyers want the same seat, one gets all requested seats and the other gets none', async () => {
  const buyers = [start('seat-booking', 'ann', 'A1', 'A2'), start('seat-booking', 'bob', 'A2', 'A3')];
  expect([
    ['ann has A1, A2\n', 'already sold: A2\n'],
    ['already sold: A2\n', 'bob has A2, A3\n'],
  ]).toContainEqual(await Promise.all(buyers.map(output)));
});

it('rate limit: two servers share one limit of five requests', async () => {
  const ports = [await freePort(), await freePort()];
  await Promise.all(ports.map((port) => prints(start('rate-limit', `${port}`), 'listening')));
  const requests = Array.from({ length: 8 }, (_, i) => fetch(`http://127.0.0.1:${ports[i % 2]}/`));
  const statuses = (await Promise.all(requests)).map(({ status }) => status);
  expect(statuses.sort()).toEqual([200, 200, 200, 200, 200, 429, 429, 429]);
});

it('job queue: a worker does the jobs that were added before and after its start', async () => {
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const program = join(folder, 'job-queue.mjs');
  copyFileSync(join(root, 'examples/job-queue.mjs'), program);
  mkdirSync(join(folder, 'node_modules'));
  symlinkSync(join(root, 'test/redis/node_modules/bullmq'), join(folder, 'node_modules/bullmq'));
  symlinkSync(root, join(folder, 'node_modules/distributed'));
  const run = (...args: readonly string[]): Program => {
    const started = new Program(args, { program, env: { DISTRIBUTED_ADDRESSES: addresses() } });
    onTestFinished(() => started.signal('SIGKILL'));
    return started;
  };
  await Promise.all(cluster.nodes.map(newestVersion));
  await output(run('ann'));
  const worker = run();
  await prints(worker, 'welcome, ann');
  await output(run('ann', 'bob'));
  await prints(worker, 'welcome, bob');
  worker.signal('SIGTERM');
  expect(await output(worker)).toBe('welcome, ann\nwelcome, bob\n');
});

it('the program at the top of docs/reference/coordination.md runs', async () => {
  const shown = /```ts\n([\s\S]*?)```/.exec(read('docs/reference/coordination.md'))![1]!;
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const program = join(folder, 'shown.mjs');
  const source = shown
    .replace("'distributed/client'", `'${pathToFileURL(join(root, 'dist/client/client.js'))}'`)
    .replace(/connect\('.*'\)/, `connect('${addresses()}')`);
  writeFileSync(program, `const makeReport = async (signal) => String(signal.aborted);\n${source}`);
  const run = new Program([], { program });
  onTestFinished(() => run.signal('SIGKILL'));
  await prints(run, 'set config/theme dark ');
  const node = await cluster.node(1).connect();
  onTestFinished(() => node.close());
  expect(await node.ask('GET report')).toBe('"false"');
  await node.ask('DEL config/theme');
  await prints(run, 'delete config/theme undefined ');
});

it('a program that loses its lock in an outage exits without calling close()', async () => {
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const program = join(folder, 'job.mjs');
  const source = `
    import { setTimeout as sleep } from 'node:timers/promises';
    import { connect } from '${pathToFileURL(join(root, 'dist/client/client.js'))}';
    const work = ({ signal }) => (console.log('working'), sleep(600_000, 0, { signal }));
    await connect('${addresses()}').withLock('job', { ttlMs: 3_000 }, work).catch(({ code }) => console.log(code));`;
  writeFileSync(program, source);
  const run = new Program([], { program });
  onTestFinished(() => run.signal('SIGKILL'));
  await prints(run, 'working');
  onTestFinished(async () => void (await Promise.all(cluster.nodes.map((node) => node.start(60_000)))));
  await Promise.all(cluster.nodes.map((node) => node.kill()));
  expect(await output(run)).toBe('working\nlock-lost\n');
});

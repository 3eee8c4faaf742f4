/** The programs of docs/guides/ against three nodes, each logged in as the user that its guide adds. */
import { execFile } from 'node:child_process';
import { symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { connect } from '../../src/client/client.js';
import { newestVersion } from '../redis/server.js';
import {
  Cluster,
  freePort,
  Program,
  removeDirectory,
  runProgram,
  temporaryDirectory,
  until,
} from '../support/cluster.js';
import { addGuideUser } from '../support/guide-user.js';
import { assertPackages } from '../support/packages.js';
import { read, root } from '../support/sources.js';

const entries = JSON.parse(read('package.json')).exports;

const guides = [
  'first-application',
  'transactions',
  'sessions',
  'job-queue',
  'cache',
  'locks-and-cron',
  'rate-limits',
  'live-configuration',
  'tracing',
  'health',
  'token-streams',
];
const logins = new Map<string, Record<string, string>>();

let cluster: Cluster;
beforeAll(async () => {
  assertPackages('test/redis');
  cluster = await Cluster.start();
  await Promise.all(cluster.nodes.map(newestVersion));
  const { address } = await cluster.leader(60_000);
  for (const guide of guides) logins.set(guide, await addGuideUser(guide, address));
  // A program that does not log in must fail. The tests themselves write only the settings.
  const rules = ['default', 'resetkeys', '%W~config/*'];
  expect(await runProgram(['user', 'rules', '--at', address, ...rules])).toMatchObject({ code: 0 });
});
afterAll(() => cluster?.stop());

function start(guide: string, edit = (code: string) => code, at = 0): Program {
  return startCode(edit(blockOf(guide, at)), guide);
}

const blockOf = (guide: string, at: number): string =>
  [...read(`docs/guides/${guide}.md`).matchAll(/```js\n(.*?)```/gs)][at]![1]!;

function startCode(code: string, guide: string): Program {
  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const program = join(folder, 'app.mjs');
  const source = code
    .replace(/(?<=')distributed(\/\w+)/g, (_, name) => String(pathToFileURL(join(root, entries[`.${name}`].default))))
    .replace(/127\.0\.0\.1:808(\d)/g, (_, at) => cluster.nodes[at]!.address);
  writeFileSync(program, source);
  symlinkSync(join(root, 'test/redis/node_modules'), join(folder, 'node_modules'));
  const env = { SESSION_SECRET: 'secret'.repeat(6), FORCE_COLOR: '0', ...logins.get(guide) };
  const run = new Program([], { program, env });
  onTestFinished(() => run.signal('SIGKILL'));
  return run;
}

async function prints(run: Program, text: string): Promise<void> {
  await until(text, 60_000, () => run.stdout.includes(text) || run.exit !== undefined);
  expect(run.stdout, run.stderr).toContain(text);
}

it('first application: prints what the guide shows, also beside the data of an earlier run', async () => {
  const shown = /```text\n(.*?)```/s.exec(read('docs/guides/first-application.md'))![1];
  for (let runs = 0; runs < 2; runs++) {
    const run = start('first-application');
    expect([await run.finish(60_000), run.stdout, run.stderr]).toMatchObject([{ code: 0 }, shown, '']);
  }
});

it('token streams: an early and a late reader get the whole answer, in 20 processes at once', async () => {
  for (const run of Array.from({ length: 20 }, () => start('token-streams')))
    expect([await run.finish(60_000), run.stdout], run.stderr).toMatchObject([
      { code: 0 },
      'Hello, world 🌍\n'.repeat(2),
    ]);
});

it('transactions: three of five orders are sold, and each is shipped once', async () => {
  const shipped: string[] = [];
  // The second run would ship again what the first has left in the outbox.
  for (let runs = 0; runs < 2; runs++) {
    const run = start('transactions');
    expect(await run.finish(60_000), run.stderr).toMatchObject({ code: 0 });
    expect(run.stdout).toMatch(/^sold 3 of 5\n((ship apple for order|ask for a review of) \S+\n){6}$/);
    expect(run.stdout.match(/(?<=review of )\S+/g)!.sort()).toEqual(run.stdout.match(/(?<=order )\S+/g)!.sort());
    shipped.push(...run.stdout.match(/(?<=order )\S+/g)!);
  }
  const db = connect(cluster.node(1).address, { token: logins.get('transactions')!.DISTRIBUTED_TOKEN });
  onTestFinished(() => db.close());
  const orders = await (await db.openTable('shop/sales')).getMany([...new Set(shipped)]);
  expect(orders).toMatchObject(Array(6).fill({ item: 'apple', status: 'done' }));
  expect(await (await db.openTable('shop/stock')).get('apple')).toMatchObject({ stock: 0 });
});

it("transactions: the README's program stores two orders", async () => {
  // It runs as the user of the guide, and so with that user's keys.
  const code = /```ts\n(.*?)```/s
    .exec(read('README.md'))![1]!
    .replace("8080'", '$&, { token: process.env.DISTRIBUTED_TOKEN }')
    .replace(/(?<=(defineTable|xadd)\(')/g, 'shop/readme/');
  const run = startCode(code, 'transactions');
  expect([await run.finish(60_000), run.stdout], run.stderr).toMatchObject([{ code: 0 }, '2\n']);
});

/** The first program of the sessions guide, with the store of its last block. */
const withConnectRedis = (): string =>
  blockOf('sessions', 2) +
  blockOf('sessions', 0)
    .replace(/^const db = .*/m, '')
    .replace('store: sessionStore(db)', 'store');

it.each([
  ['Express', blockOf('sessions', 0), "$&, '127.0.0.1'"],
  ['Fastify', blockOf('sessions', 1), "$&, host: '127.0.0.1'"],
  ['connect-redis', withConnectRedis(), "$&, '127.0.0.1'"],
])('sessions: two servers with %s share a session', async (_, code, onLoopback) => {
  const serve = async (): Promise<string> => {
    const port = await freePort();
    await prints(startCode(code.replace('3000', onLoopback).replace('3000', `${port}`), 'sessions'), 'listening');
    return `http://127.0.0.1:${port}/`;
  };
  const visit = async (url: string, cookie = ''): Promise<Response> => {
    let response!: Response;
    // A busy machine may change its leader at any time.
    await until('a response', 60_000, async () => {
      response = await fetch(url, { headers: { cookie } });
      return response.ok;
    });
    return response;
  };
  const first = await visit(await serve());
  expect(await first.text()).toBe('visit 1');
  const second = await visit(await serve(), first.headers.get('set-cookie')!.split(';')[0]);
  expect(Number((await second.text()).split(' ')[1])).toBeGreaterThan(1);
});

it('sessions: each visit renews the stored expiry date, from which the next save computes the TTL', async () => {
  const port = await freePort();
  const run = start('sessions', (code) => code.replace('3000', `${port}, '127.0.0.1'`));
  await prints(run, 'listening');
  const db = connect(cluster.node(1).address, { token: logins.get('sessions')!.DISTRIBUTED_TOKEN });
  onTestFinished(() => db.close());
  const url = `http://127.0.0.1:${port}/`;
  const cookie = (await fetch(url)).headers.get('set-cookie')!.split(';')[0]!;
  const secondVisitMs = Date.now();
  expect(await (await fetch(url, { headers: { cookie } })).text()).toBe('visit 2');
  const stored = JSON.parse((await db.get(`sess:${/s%3A([^.]+)/.exec(cookie)![1]}`))!);
  expect(Date.parse(stored.cookie.expires)).toBeGreaterThanOrEqual(secondVisitMs + stored.cookie.originalMaxAge);
});

it.each([
  'redis',
  'redis-5',
])('sessions: a web server using %s waits for the cluster if it starts first', async (name) => {
  const port = await freePort();
  const run = start('sessions', () =>
    withConnectRedis()
      .replace("'redis'", `'${name}'`)
      .replace('process.env.DISTRIBUTED_TOKEN', 'undefined')
      .replace(/'127.*?'/, `'127.0.0.1:${port}'`)
      .replace('3000', "0, '127.0.0.1'"),
  );
  await until('a refused connection', 60_000, () => run.stderr.includes('ECONNREFUSED'));
  const node = new Program(['--ephemeral', '--port', String(port)]);
  onTestFinished(() => node.signal('SIGKILL'));
  await prints(run, 'listening');
});

it('job queue: two workers have each effect once, through three leader kills and a SIGTERM', async () => {
  const db = connect(cluster.node(1).address, {
    token: logins.get('job-queue')!.DISTRIBUTED_TOKEN,
    timeoutMs: 120_000,
  });
  onTestFinished(() => db.close());
  // The default warning comes only once a minute.
  const reportAll = (code: string) => code.replace('delete: true,', '$& onError: (_, { id }) => console.error(id),');
  const workers = [0, 1].map(() => start('job-queue', reportAll, 2));
  const names: string[] = [];
  const add = () => db.xadd('mail/jobs', { name: names[names.push(`n${names.length}`) - 1]!, text: '.'.repeat(4_000) });
  /** Adds jobs until each worker is in the middle of some. */
  const untilBusy = async () => {
    const lengths = workers.map(({ stdout }) => stdout.length);
    await until('both workers have jobs', 120_000, async () => {
      if ((await db.command<number>('XLEN', 'mail/jobs')) < 200) await Promise.all(Array.from({ length: 200 }, add));
      return workers.every(({ stdout }, at) => stdout.length > lengths[at]!);
    });
  };
  for (let kills = 0; kills < 3; kills++) {
    const leader = await cluster.leader(60_000);
    await untilBusy();
    await leader.kill();
    await leader.start();
  }
  await untilBusy();
  workers[0]!.signal('SIGTERM');
  expect(await workers[0]!.finish(60_000), workers[0]!.stderr).toMatchObject({ code: 0 });
  await until('all jobs are deleted', 120_000, async () => (await db.command('XLEN', 'mail/jobs')) === 0);
  expect([(await db.lrange('mail/welcomed')).sort(), await db.exists('mail/dead')]).toEqual([names.sort(), false]);
  // Only a handler that has reported an error may run again.
  const count = (output: 'stdout' | 'stderr', pattern: RegExp) =>
    workers.flatMap((run) => run[output].match(pattern) ?? []).length;
  expect(count('stdout', /^welcome/gm)).toBeLessThanOrEqual(names.length + count('stderr', /^\d+-\d+$/gm));
});

it('job queue: three runs at once put each dead letter back once', async () => {
  const token = logins.get('job-queue')!.DISTRIBUTED_TOKEN;
  const db = connect(cluster.node(1).address, { token, timeoutMs: 120_000 });
  onTestFinished(() => db.close());
  const jobs = [{ name: 'ann' }, { name: 'bob' }];
  for (const job of jobs) await db.xadd('mail/old/dead', { ...job, sourceId: await db.xadd('mail/old/jobs', job) });
  const [connecting] = blockOf('job-queue', 2).split('const deadLetter');
  const runs = [1, 2, 3].map(() => start('job-queue', (code) => connecting + code.replaceAll('mail/', 'mail/old/'), 3));
  for (const run of runs) expect(await run.finish(60_000), run.stderr).toMatchObject({ code: 0 });
  expect((await db.xrange('mail/old/jobs')).map(({ fields }) => fields)).toEqual(jobs);
  expect(await db.xlen('mail/old/dead')).toBe(0);
});

it('job queue: a reminder is cancelled, and three processes share one recurring job', async () => {
  const db = connect(cluster.node(1).address, {
    token: logins.get('job-queue')!.DISTRIBUTED_TOKEN,
    timeoutMs: 120_000,
  });
  onTestFinished(() => db.close());
  const [connecting] = blockOf('job-queue', 2).split('const deadLetter');
  await prints(
    start('job-queue', (code) => connecting + code.replace(/await db.unschedule.*\)/, 'console.log($&)'), 4),
    'true',
  );
  const edit = (code: string) => connecting + code.replace('3_600_000', '200').replace('delete: true', '');
  for (const _ of [1, 2, 3]) start('job-queue', edit, 5);
  await until('ten digests', 120_000, async () => (await db.xlen('mail/digests')) >= 10);
  const times = (await db.xrange('mail/digests')).map(({ id }) => Number.parseInt(id, 10));
  expect(times.at(-1)! - times[0]!).toBeGreaterThan(190 * (times.length - 1));
});

it('job queue: the relay adds one BullMQ job for an entry that it gets twice', async () => {
  const relay = blockOf('job-queue', 1)
    .replace("'relay' }", "'relay', claimAfterMs: 200 }")
    .replace('{ id, fields }', '{ id, fields, deliveries }')
    .replace(/await db.xack.*;/, "if (deliveries > 1) { $& await queue.add('welcome', { name: 'last' }); }");
  const run = start('job-queue', (code) => code.replace(/^await queue.add.*/m, '') + relay);
  await prints(run, 'welcome, last');
  expect(run.stdout).toMatch(/^welcome, bob\nwelcome, last/);
});

it('job queue: the BullMQ worker processes the job, and appears in getWorkers()', async () => {
  const listing = "while ((await queue.getWorkers()).length === 0); console.log('listed');";
  const run = start('job-queue', (code) => code + listing);
  await prints(run, 'welcome, ann');
  await prints(run, 'listed');
  expect(run.stderr).not.toContain('NOPERM');
});

it.each([
  ['db.cache', 0],
  ['cache-manager', 1],
  ['ioredis', 2],
])('cache: %s serves the page, also without a cluster', async (_, at) => {
  const nowhere = `127.0.0.1:${await freePort()}`;
  for (const address of ['$&', nowhere]) {
    const edit = (code: string) => code.replace("'keyv'", "'keyv-5'").replace(/127\.0\.0\.1:808\d/g, address);
    await prints(start('cache', edit, at), '<h1>home</h1>');
  }
});

// A cache hides refusals by computing the value, so only a stored key shows that its user has enough permissions.
it.each([
  ['db.cache', 0],
  ['cache-manager', 1],
  ['ioredis', 2],
])('cache: %s stores the page', async (name, at) => {
  const db = connect(cluster.node(1).address, { token: logins.get('cache')!.DISTRIBUTED_TOKEN, timeoutMs: 60_000 });
  onTestFinished(() => db.close());
  const repeating = 'for (;;) { $& \n await new Promise((resolve) => setTimeout(resolve, 100)); }';
  const edit = (code: string) =>
    code
      .replace("'keyv'", "'keyv-5'")
      .replace("'pages/", `$&${name}/`)
      .replace(/^.*await.*'home'.*/m, repeating);
  start('cache', edit, at);
  await until('the stored page', 60_000, async () => {
    for await (const { value } of db.list(`pages/${name}/`)) if (value.includes('<h1>home</h1>')) return true;
    return false;
  });
});

it('locks and cron: one of three runs writes the report', async () => {
  const runs = [1, 2, 3].map(() => start('locks-and-cron', (code) => code.replace('Date()', 'Date(0)')));
  for (const run of runs) expect(await run.finish(60_000), run.stderr).toMatchObject({ code: 0 });
  expect(runs.map(({ stdout }) => stdout).sort()).toEqual(['already done\n', 'already done\n', 'report written\n']);
});

it('locks and cron: the periodic task outlasts the loss of its lock, and moves on after SIGTERM', async () => {
  const token = logins.get('locks-and-cron')!.DISTRIBUTED_TOKEN;
  const db = connect(cluster.node(1).address, { token, timeoutMs: 60_000 });
  onTestFinished(() => db.close());
  const startInstance = () => start('locks-and-cron', (code) => code.replace('5_000', '100'), 1);
  const tokensOf = ({ stdout }: Program) => [...new Set(stdout.match(/\d+(?=\n)/g))].map(Number);
  const first = startInstance();
  await prints(first, 'sampled');
  const [, lockKeys] = await db.command<[string, string[]]>('SCAN', 0, 'MATCH', 'reports/sampler*', 'COUNT', 1_000);
  await db.command('DEL', ...lockKeys);
  await until('a second token', 60_000, () => tokensOf(first).length > 1);
  const second = startInstance();
  first.signal('SIGTERM');
  expect(await first.finish(60_000), first.stderr).toMatchObject({ code: 0 });
  await prints(second, '\n');
  expect(tokensOf(second)[0]).toBeGreaterThan(tokensOf(first).at(-1)!);
});

it('rate limits: two servers together allow five of twenty concurrent requests', async () => {
  const serve = async (): Promise<string> => {
    const port = await freePort();
    // A busy machine must not end the window or a call early.
    const edit = (code: string) =>
      code.replace('3000', `${port}, '127.0.0.1'`).replace('windowMs: 60_000', 'windowMs: 600_000, timeoutMs: 60_000');
    await prints(start('rate-limits', edit), 'listening');
    return `http://127.0.0.1:${port}/`;
  };
  const urls = [await serve(), await serve()];
  const responses = await Promise.all(Array.from({ length: 20 }, (_, at) => fetch(urls[at % 2]!)));
  const bodies = await Promise.all(responses.filter(({ ok }) => ok).map((response) => response.text()));
  expect(bodies.sort()).toEqual(['0 left', '1 left', '2 left', '3 left', '4 left']);
  const refused = responses.filter(({ status }) => status === 429);
  expect(refused).toHaveLength(15);
  expect(Number(refused[0]!.headers.get('retry-after'))).toSatisfy((seconds: number) => seconds > 0 && seconds <= 600);
});

it('live configuration: the program follows changes, and survives a bad value', async () => {
  const run = start('live-configuration');
  const db = connect(cluster.node(1).address, { timeoutMs: 60_000 });
  onTestFinished(() => db.close());
  await prints(run, 'page size: 20');
  await db.set('config/pageSize', '50');
  await prints(run, 'page size: 50');
  await db.set('config/pageSize', 'fifty');
  await prints(run, 'page size: 20\nignored: pageSize');
});

it('tracing: the program compiles as TypeScript with the changes that the guide names', async () => {
  const page = read('docs/guides/tracing.md');
  const [, typeImport, typedCall] = /`(import type .*?)`.*?`(tracingChannel<.*?>)/s.exec(page)!;
  const source = `${typeImport}\n${/```js\n(.*?)```/s.exec(page)![1]}`
    .replace('tracingChannel(', `${typedCall}(`)
    .replaceAll('distributed/client', join(root, entries['./client'].module));
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  writeFileSync(join(cwd, 'app.mts'), source);
  symlinkSync(join(root, 'test/redis/node_modules'), join(cwd, 'node_modules'));
  const flags = '--strict --noEmit --skipLibCheck --module nodenext --types node --typeRoots'.split(' ');
  const tsc = [join(root, 'node_modules/typescript/bin/tsc'), ...flags, join(root, 'node_modules/@types'), 'app.mts'];
  const outcome = await promisify(execFile)(process.execPath, tsc, { cwd }).catch((error: unknown) => error);
  expect(outcome).toMatchObject({ stdout: '', stderr: '' });
});

it('tracing: the SDK exports one trace for a transaction that survives a failover', async () => {
  const leader = await cluster.leader(60_000);
  // It kills the node of the transaction, which is the leader unless a busy machine has caused an election.
  const prelude = `let port, runs = 0;
    const pids = ${JSON.stringify(Object.fromEntries(cluster.nodes.map(({ port, pid }) => [port, pid])))};
    console.dir = (span) => { port = span.attributes['server.port']; console.log(JSON.stringify(span)); };`;
  const kill = "if (runs++ === 0) for (process.kill(pids[port], 'SIGKILL'); ; ) await tx.get('orders');";
  const edit = (code: string) =>
    (prelude + code)
      .replace(/connect\(.*\)/, `connect('${leader.address}', { token, timeoutMs: 60_000 })`)
      .replace("tx.increment('orders');", `$& ${kill}`);
  const run = start('tracing', edit);
  expect(await run.finish(120_000), run.stderr).toMatchObject({ code: 0 });
  const killed = await until('the end of the node', 60_000, () => cluster.nodes.find((node) => node.run?.exit));
  await killed.start();
  expect(run.stdout).not.toMatch(/green tea|cart|orders/);
  const spans = run.stdout.match(/.+/g)!.map((line) => JSON.parse(line));
  const last = (name: string) => spans.findLast((span) => span.name === name);
  const parents = {
    SET: 'checkout',
    withLock: 'checkout',
    transaction: 'checkout',
    RELEASE: 'withLock',
    COMMIT: 'transaction',
  };
  for (const [name, parent] of Object.entries(parents))
    expect(last(name).parentSpanContext.spanId).toBe(last(parent).id);
  expect(last('withLock').attributes).toMatchObject({ 'distributed.lock.name': 'stock' });
  const { attributes } = last('transaction');
  expect(attributes).toMatchObject({ 'distributed.outcome': 'ok', 'server.address': '127.0.0.1' });
  expect(cluster.nodes.filter((node) => node !== killed).map(({ port }) => port)).toContain(attributes['server.port']);
  expect(attributes['distributed.attempts']).toBeGreaterThan(1);
  expect(spans).toContainEqual(expect.objectContaining({ name: 'GET', status: { code: 2 } }));
});

// The last test, because it replaces the cluster.
it('health: the probe follows a failover and an outage, and the program exits after a restore', async () => {
  const port = await freePort();
  const run = start('health', (code) => code.replace('3000', `${port}, '127.0.0.1'`));
  const probes = (status: number) =>
    until(
      `the status ${status}`,
      60_000,
      async () => (await fetch(`http://127.0.0.1:${port}/readyz`)).status === status,
    );
  await prints(run, 'listening');
  await probes(200);
  const leader = await cluster.leader(60_000);
  await leader.kill();
  const next = await cluster.leader(60_000);
  await probes(200);
  await next.kill();
  await probes(503);
  await prints(run, 'unavailable: ');
  await leader.start();
  await probes(200);

  const folder = temporaryDirectory();
  onTestFinished(() => removeDirectory(folder));
  const [file, data] = [join(folder, 'backup'), join(folder, 'data')];
  const succeeds = async (...args: string[]) => (await runProgram(['backup', ...args])).code === 0;
  await until('a backup', 60_000, () => succeeds('save', file, '--data-dir', leader.directory));
  expect(await succeeds('restore', file, '--data-dir', data)).toBe(true);
  for (const node of cluster.nodes) if (node !== next) await node.kill();
  const restored = new Program(['--data-dir', data, '--port', `${leader.port}`]);
  onTestFinished(() => restored.signal('SIGKILL'));
  expect(await run.finish(60_000)).toMatchObject({ code: 1 });
  expect(run.stdout).toMatch(/ready\n(unavailable.*\n)?ended: cluster-changed\n$/);
});

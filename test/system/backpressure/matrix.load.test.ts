/**
 * One real node with 512 MiB and a full store serves every case of cases.ts, without a restart, and then all at once.
 * No client may fail, and small requests of each protocol must go on meanwhile. Select cases with `-t`.
 * The case with all at once needs an idle machine, because a small request has only 10 s.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { newestVersion } from '../../redis/server.js';
import { Cluster, freePort, runProgram } from '../../support/cluster.js';
import { assertPackages } from '../../support/packages.js';
import { root } from '../../support/sources.js';
import { besideSlowClient, slowClients } from './bystanders.js';
import { cases, fillStore, multiplexedCases, type Ports, slowCases, withClient } from './cases.js';
import { bulk, json, MIB, packed, post, resp } from './clients.js';
import { startMultiplexingProxy } from './shared-socket.js';

const memoryMiB = 512;
/** Generous, for a busy machine. A small request that queued behind all cases at once would still exceed it. */
const maxSmallMs = 10_000;
const timeout = 300_000;

/** The node runs with the allocator settings of the image. */
const dockerfile = readFileSync(`${root}/deploy/Dockerfile`, 'utf8');
const env = Object.fromEntries([...dockerfile.matchAll(/^ENV (MALLOC_\w+)=(\d+)/gm)].map((match) => match.slice(1)));

let cluster: Cluster;
let ports: Ports;
let proxy: Awaited<ReturnType<typeof startMultiplexingProxy>>;

beforeAll(async () => {
  assertPackages('test/redis');
  const container = `data:text/javascript,process.constrainedMemory = () => ${memoryMiB * MIB}`;
  const http = await freePort();
  const args = ['--request-timeout', '30s', '--rest-port', `${http}`];
  cluster = await Cluster.start({ size: 1, nodeArgs: ['--import', container], args, env });
  const node = cluster.node(1);
  ports = { tcp: node.port, http };
  proxy = await startMultiplexingProxy(node.port);
  await newestVersion(node);
  await runProgram(['cache', 'add', 'cache:', '--at', node.address]);
  await fillStore(ports.tcp);
  expect((await node.status()).keys, 'the store evicts').toBeLessThan(42_000);
});
afterAll(() => {
  proxy?.close();
  return cluster.stop();
});

const procFile = (name: string): string => `/proc/${cluster.node(1).pid}/${name}`;
const peakMiB = (): number => Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(procFile('status'), 'utf8'))![1]) / 1024;

function cpuSeconds(): number {
  const [user, system] = readFileSync(procFile('stat'), 'utf8').split(') ')[1]!.split(' ').slice(11);
  return (Number(user) + Number(system)) / 100;
}

/** Repeats a small SET and GET in each protocol until `isOver`, and notes how long each pair takes. */
function smallClients(isOver: () => boolean, durationsMs: number[]): Promise<void>[] {
  async function repeat(pair: (value: string) => Promise<void>): Promise<void> {
    for (let n = 0; !isOver(); await sleep(50)) {
      const startedAt = performance.now();
      await pair(`v${n++}`);
      durationsMs.push(performance.now() - startedAt);
    }
  }
  return [
    withClient(ports.tcp, (client) =>
      repeat(async (value) => {
        await client.ask(`SET small:line ${value}\n`, 'OK\n');
        await client.ask('GET small:line\n', `"${value}"\n`);
      }),
    ),
    withClient(ports.tcp, (client) =>
      repeat(async (value) => {
        await client.ask(resp('SET', 'small:resp', value), '+OK\r\n');
        await client.ask(resp('GET', 'small:resp'), bulk(value));
      }),
    ),
    repeat(async (value) => {
      await post(ports.http, '/', json('SET', 'small:http', value), '{"result":"OK"}');
      await post(ports.http, '/', json('GET', 'small:http'), `{"result":"${value}"}`);
    }),
  ];
}

/** Waits for all clients. Returns a line about those that failed, if any did. */
async function failuresOf(name: string, clients: Promise<unknown>[]): Promise<string[]> {
  const outcomes = await Promise.allSettled(clients);
  const errors = outcomes.flatMap((one) => (one.status === 'rejected' ? [String(one.reason).slice(0, 160)] : []));
  const examples = [...new Set(errors)].slice(0, 2).join('; ');
  return errors.length === 0 ? [] : [`${name}: ${errors.length} of ${clients.length} failed: ${examples}`];
}

async function expectServed(name: string, run: () => Promise<string[]>): Promise<void> {
  // Resets the peak to the present resident size, which includes what earlier cases have left.
  writeFileSync(procFile('clear_refs'), '5');
  const [startedAt, cpuBefore] = [performance.now(), cpuSeconds()];
  const smallMs: number[] = [];
  let isOver = false;
  const small = failuresOf(
    'small requests',
    smallClients(() => isOver, smallMs),
  );
  const failures = await run();
  isOver = true;
  failures.push(...(await small));
  const [seconds, slowestMs] = [(performance.now() - startedAt) / 1000, Math.max(...smallMs)];
  const figures = [
    `${seconds.toFixed(1)} s`,
    `node CPU ${(cpuSeconds() - cpuBefore).toFixed(1)} s`,
    `peak ${Math.round(peakMiB())} MiB`,
    `${smallMs.length} small pairs, slowest ${Math.round(slowestMs)} ms`,
  ];
  process.stdout.write(`${name}: ${figures.join(', ')}\n`);
  expect.soft(failures).toEqual([]);
  expect.soft(peakMiB(), 'peak resident MiB').toBeLessThan(memoryMiB);
  expect.soft(slowestMs, 'slowest small SET and GET, ms').toBeLessThan(maxSmallMs);
}

it('RESP replies: DUMP of 60 MiB, 1 client', { timeout }, ({ task }) =>
  expectServed(task.name, async () => {
    let bytes = 0;
    for await (const chunk of connect(ports.tcp, '127.0.0.1').end(packed(resp('DUMP', 'list')))) bytes += chunk.length;
    return bytes > 60 * MIB ? [] : [`a reply of ${bytes} bytes`];
  }),
);

for (const [name, clients, start] of [...cases, ...slowCases])
  it(`${name}, ${clients} client${clients === 1 ? '' : 's'}`, { timeout }, ({ task }) =>
    expectServed(task.name, () => failuresOf(name, start(ports, clients))),
  );

for (const [name, clients, start] of multiplexedCases)
  it(`on a shared socket, ${name}, ${clients} clients`, { timeout }, ({ task }) =>
    expectServed(task.name, () => failuresOf(name, start({ ...ports, tcp: proxy.port }, clients))),
  );

for (const [name, start] of slowClients)
  it(`other clients are still served during ${name}`, { timeout }, ({ task }) =>
    expectServed(task.name, () => failuresOf(name, [besideSlowClient(ports, start)])),
  );

it('all cases at once, each with a fifth of its clients', { timeout }, ({ task }) =>
  expectServed(task.name, async () => {
    const running = cases.map(([name, clients, start]) => failuresOf(name, start(ports, Math.ceil(clients / 5))));
    return (await Promise.all(running)).flat();
  }),
);

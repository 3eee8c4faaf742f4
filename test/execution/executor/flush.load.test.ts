/** FLUSHDB beside other databases, on three real nodes. `FULL_SIZE=1` flushes a million keys. */
import { setTimeout as sleep } from 'node:timers/promises';
import { expect, it, onTestFinished } from 'vitest';
import { startQueues } from '../../redis/failover/queues.js';
import { Cluster, type NodePlace, residentBytes } from '../../support/cluster.js';
import { assertPackages } from '../../support/packages.js';

const keys = process.env.FULL_SIZE === '1' ? 1_000_000 : 100_000;
const batch = (from: number): string =>
  `MSET ${Array.from({ length: 5_000 }, (_, i) => `page:${from + i} ${'v'.repeat(20)}`).join(' ')}`;

async function selecting(node: NodePlace, database: number) {
  const client = await node.connect();
  expect(await client.ask(`SELECT ${database}`)).toBe('OK');
  return client;
}

async function started(...args: string[]): Promise<Cluster> {
  const cluster = await Cluster.start({ args });
  onTestFinished(() => cluster.stop());
  await cluster.leader();
  return cluster;
}

it('FLUSHDB is atomic, loses no job in another database, and causes no election', async () => {
  assertPackages('test/redis');
  const cluster = await started();
  const [flusher, reader] = [await selecting(cluster.node(1), 1), await selecting(cluster.node(2), 1)];
  const writer = await selecting(cluster.node(3), 2);
  for (let from = 0; from < keys; from += 5_000) expect(await flusher.ask(batch(from))).toBe('OK');
  const jobs = startQueues('bullmq', cluster);
  await jobs.wentOn();
  const { term } = await (await cluster.leader()).status();
  const memory = () => cluster.nodes.map(({ pid }) => residentBytes(pid));
  const [before, began] = [memory(), performance.now()];
  let [flushMs, longestMs, addedBytes] = [0, 0, 0];
  const reply = flusher.ask('FLUSHDB').finally(() => {
    flushMs = Math.round(performance.now() - began);
  });
  for (; flushMs === 0; await sleep(10)) {
    const asked = performance.now();
    const replies = await Promise.all([reader.ask('EXISTS page:0 page:99999'), writer.ask('SET a 1')]);
    expect(replies).toEqual([expect.stringMatching(/^\(integer\) [02]$/), 'OK']);
    longestMs = Math.max(longestMs, Math.round(performance.now() - asked));
    addedBytes = Math.max(addedBytes, ...memory().map((bytes, i) => bytes - before[i]!));
  }
  console.log(`FLUSHDB of ${keys} keys: ${flushMs} ms, ${addedBytes >> 20} MiB; the longest wait was ${longestMs} ms`);
  expect([await reply, await reader.ask('COUNT')]).toEqual(['OK', '(integer) 0']);
  await jobs.wentOn();
  expect((await (await cluster.leader()).status()).term).toBe(term);
  expect((await jobs.end()).open).toEqual([]);
  expect(new Set((await cluster.settled()).map(({ stateHash }) => stateHash)).size).toBe(1);
});

it('empties a database of a full store', async () => {
  const cluster = await started('--memory-limit', '16MiB');
  const [zero, one] = [await selecting(cluster.node(1), 0), await selecting(cluster.node(2), 1)];
  await zero.ask('SET kept 1');
  await one.ask(`RPUSH list${' element'.repeat(9_000)}`);
  let [from, reply] = [0, 'OK'];
  for (; reply === 'OK'; from += 5_000) reply = await one.ask(batch(from));
  while ((await one.ask(`SET ${from++} ${'v'.repeat(4_000)}`)) === 'OK');
  expect(reply).toMatch(/^ERR out-of-memory/);
  expect([await one.ask('FLUSHDB'), await one.ask(batch(0)), await zero.ask('GET kept')]).toEqual(['OK', 'OK', '"1"']);
});

/**
 * The largest requests and the worst clients, on three nodes with 1 GiB each. None may stop a node, cause an election,
 * exceed the memory, or fail a bystander except with etcd's errors for no space and for compaction.
 */
import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { types } from '../../../../src/node/etcd/messages.js';
import { MIB } from '../../../../src/shared/base/sizes.js';
import { Cluster, freePort, hangMs, runProgram, until } from '../../../support/cluster.js';
import { root } from '../../../support/sources.js';
import { GrpcClient, read, requestFrame } from './grpc-client.js';

const memoryMiB = 1_024;
const dockerfile = readFileSync(`${root}/deploy/Dockerfile`, 'utf8');
const env = Object.fromEntries([...dockerfile.matchAll(/^ENV (MALLOC_\w+)=(\d+)/gm)].map((match) => match.slice(1)));
const prefix = (key: string) => ({ key: `${key}/`, range_end: `${key}0` });

let cluster: Cluster;
let url: string;
let nodeId: number;

beforeAll(async () => {
  const ports = [await freePort(), await freePort(), await freePort()];
  const nodeArgs = ['--import', `data:text/javascript,process.constrainedMemory = () => ${memoryMiB * MIB}`];
  cluster = await Cluster.start({ args: (id) => ['--etcd-port', `${ports[id - 1]}`], nodeArgs, env });
  await runProgram(['history', 'add', '--all', '--at', cluster.node(1).address]);
  nodeId = (await cluster.leader()).id;
  url = `http://127.0.0.1:${ports[nodeId - 1]}`;
});
afterAll(() => cluster.stop());

const peakMiB = (): number =>
  Number(/^VmHWM:\s+(\d+)/m.exec(readFileSync(`/proc/${cluster.node(nodeId).pid}/status`, 'utf8'))![1]) / 1024;

/** Runs `work` beside a client that writes, reads, watches and keeps a lease. */
async function besideBystander(name: string, work: (client: GrpcClient) => Promise<void>): Promise<void> {
  const { term } = await cluster.node(nodeId).status();
  const bystander = new GrpcClient(url);
  const line = await cluster.node(nodeId).connect();
  const ID = 1 + Math.floor(Math.random() * 1e9);
  await bystander.call('LeaseGrant', { ID, TTL: 10 });
  await bystander.call('Put', { key: 'bystander/lock', lease: ID });
  let watch = await bystander.watch({ key: 'bystander/n' });
  let isOver = false;
  let longestMs = 0;
  const timed = async <T>(action: Promise<T>): Promise<T> => {
    const since = performance.now();
    return action.finally(() => {
      longestMs = Math.max(longestMs, performance.now() - since);
    });
  };
  async function stand(): Promise<void> {
    for (; !isOver; await sleep(50)) {
      const written = await timed(bystander.call('Put', { key: 'bystander/n' })).catch((error: Error) => {
        expect(error.message).toMatch(/database space exceeded/);
      });
      expect(await timed(bystander.call('Range', { key: 'bystander/lock' }))).toMatchObject({ count: 1 });
      expect(await timed(line.ask('GET bystander/lock'))).toBe('""');
      const last = () => watch.responses.at(-1)!;
      const hasCome = () => last().compact_revision > 0 || last().header.revision >= written!.header.revision;
      if (written) await timed(until('the event', hangMs, hasCome));
      if (last().canceled) watch = await bystander.watch({ key: 'bystander/n' });
    }
  }
  async function renew(): Promise<void> {
    for (; !isOver; await sleep(1_000))
      expect(await timed(bystander.call('LeaseKeepAlive', { ID }))).toMatchObject({ TTL: 10 });
  }
  const since = performance.now();
  const working = work(new GrpcClient(url)).finally(() => {
    isOver = true;
  });
  await Promise.all([working, stand(), renew()]);
  line.close();
  const figures = [performance.now() - since, longestMs, peakMiB()].map(Math.round);
  console.log(`${name}: took ${figures[0]} ms; a bystander waited at most ${figures[1]} ms; peak ${figures[2]} MiB`);
  expect(await cluster.node(nodeId).status()).toMatchObject({ term });
  expect(peakMiB()).toBeLessThan(memoryMiB);
}

/** Writes keys in transactions, eight at a time. */
async function putAll(client: GrpcClient, name: string, count: number, rest: object = { value: 'v' }): Promise<void> {
  let next = 0;
  async function write(): Promise<void> {
    while (next < count) {
      const keys = Array.from({ length: Math.min(128, count - next) }, () => `${name}/${next++}`);
      await client.call('Txn', { success: keys.map((key) => ({ request_put: { key, ...rest } })) });
    }
  }
  await Promise.all(Array.from({ length: 8 }, write));
}

it('a range and a deletion of a million keys', async () => {
  const line = await cluster.node(nodeId).connect();
  for (let n = 0; n < 1_000_000; n += 1_000)
    await line.ask(`MSET ${Array.from({ length: 1_000 }, (_, i) => `many/${n + i} v`).join(' ')}`);
  line.close();
  await besideBystander('four ranges of a million keys', async (client) => {
    const request = requestFrame('Range', prefix('many'));
    const replies = await Promise.all([0, 1, 2, 3].map(() => client.send('Range', request)));
    expect(replies.map(({ code, text }) => `${code}${text}`)).toEqual(['0', '0', '0', '0']);
    expect(types.RangeResponse.decode(replies[0]!.message!)).toMatchObject({ kvs: { length: 1_000_000 } });
    await expect(client.call('Range', { ...prefix('many'), sort_order: 'DESCEND' })).rejects.toThrow(/lower limit/);
  });
  await besideBystander('deleting a million keys', async (client) => {
    const { responses } = await client.watch(prefix('many'));
    expect(await client.call('DeleteRange', prefix('many'))).toMatchObject({ deleted: 1_000_000 });
    await until('the watch is told', hangMs, () => responses.length > 1);
    expect(responses[1]!.compact_revision > 0 || responses[1]!.events.length === 1_000_000).toBe(true);
    expect(await client.call('Range', prefix('many'))).toMatchObject({ count: 0 });
  });
});

it('20 readers of 50 MB through the gateway', () =>
  besideBystander('20 readers of 50 MB as JSON', async (client) => {
    await putAll(client, 'routes', 50_000, { value: 'v'.repeat(1_000) });
    const body = JSON.stringify({ key: btoa('routes/'), range_end: btoa('routes0') });
    async function countKeys(): Promise<number> {
      const response = await fetch(`${url}/v3/kv/range`, { method: 'POST', body });
      let [braces, tail] = [0, ''];
      for await (const chunk of response.body!) {
        const bytes = Buffer.from(chunk);
        for (let at = bytes.indexOf('{'); at >= 0; at = bytes.indexOf('{', at + 1)) braces++;
        tail = (tail + bytes.subarray(-100)).slice(-100);
      }
      expect([response.status, tail]).toEqual([200, expect.stringMatching(/"count":"50000"}\n$/)]);
      // The reply and its header have one each.
      return braces - 2;
    }
    expect(await Promise.all(Array.from({ length: 20 }, countKeys))).toEqual(Array(20).fill(50_000));
    await client.call('DeleteRange', prefix('routes'));
  }));

it('a lease with 100,000 keys', () =>
  besideBystander('a lease with 100,000 keys', async (client) => {
    await client.call('LeaseGrant', { ID: 1, TTL: 3_600 });
    await putAll(client, 'leased', 100_000, { lease: 1 });
    expect((await client.call('LeaseTimeToLive', { ID: 1, keys: true })).keys).toHaveLength(100_000);
    const { responses } = await client.watch(prefix('leased'));
    await client.call('LeaseRevoke', { ID: 1 });
    expect(await client.call('Range', prefix('leased'))).toMatchObject({ count: 0 });
    await until('the watch is told', hangMs, () => responses.length > 1);
    expect(responses[1]!.events).toHaveLength(100_000);
  }));

it('10,000 watchers of one prefix, in 1,000 streams', () =>
  besideBystander('10,000 watchers of 50 writes', async (client) => {
    const watches = await Promise.all(
      Array.from({ length: 1_000 }, () => client.watch(...Array(10).fill(prefix('hot')))),
    );
    for (let i = 0; i < 50; i++) await client.call('Put', { key: `hot/${i}`, value: 'v'.repeat(100) });
    const eventsIn = ({ responses }: (typeof watches)[number]) =>
      responses.reduce((sum, one) => sum + one.events.length, 0);
    await until('all events', hangMs, () => watches.every((watch) => eventsIn(watch) === 500));
  }));

it('2,000 watchers and 300 ranges that are never read', () =>
  besideBystander('clients that never read', async (client) => {
    const stalled = new GrpcClient(url, { settings: { initialWindowSize: 0 } });
    await stalled.connected;
    for (let i = 0; i < 2_000; i++)
      stalled.open('Watch').write(requestFrame('Watch', { create_request: prefix('wide') }));
    const other = new GrpcClient(url, { settings: { initialWindowSize: 0 } });
    const quick = await client.watch(prefix('wide'));
    for (let i = 0; i < 100; i++) await client.call('Put', { key: `wide/${i}`, value: 'v'.repeat(200_000) });
    const request = requestFrame('Range', prefix('wide'));
    const ranges = Array.from({ length: 300 }, () => read(other.open('Range').end(request), () => {}));
    await Promise.race(ranges);
    await until('all events', hangMs, () => quick.responses.flatMap(({ events }) => events).length === 100);
    expect((await client.send('Range', request)).code).toBe(0);
  }));

it('a full store', () =>
  besideBystander('filling and emptying the store', async (client) => {
    await expect(putAll(client, 'fill', Number.POSITIVE_INFINITY, { value: 'v'.repeat(4_000) })).rejects.toMatchObject({
      code: 8,
      message: 'etcdserver: mvcc: database space exceeded',
    });
    await sleep(2_000);
    const { header } = await client.call('DeleteRange', prefix('fill'));
    await client.call('Compact', { revision: header.revision });
    await until('there is space', hangMs, () => client.call('Put', { key: 'fill/again', value: 'v'.repeat(MIB) }));
  }));

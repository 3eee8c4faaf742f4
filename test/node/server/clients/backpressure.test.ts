/** Requests wait for memory before they execute, and only a client's own stall loses its reply. */
import { expect, it } from 'vitest';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { SimCluster } from '../../../../src/testing/sim/cluster.js';

const MIB = 1024 ** 2;
const resp = (...lines: string[]): string => lines.map((line) => respRequest(line.split(' '))).join('');

/** One node whose pools hold 24 MiB of replies and 16 MiB of long ones. The key `k` has 1 MiB. */
async function start(store: 'wasm' | 'js' = 'wasm') {
  const cluster = new SimCluster('backpressure', [store], { memoryBytes: 256 * MIB, memoryLimitBytes: 32 * MIB });
  cluster.startAll();
  await cluster.sleep(2_000);
  const node = cluster.node(1);
  expect(await cluster.ask(node, `SET k ${'v'.repeat(MIB)}`)).toBe('OK');
  const leasedBytes = () =>
    Object.values(node.running!.metrics().distributed_client_memory_bytes!).reduce((sum, bytes) => sum + bytes);
  /** Sends requests, and does not read yet. */
  const send = (requests: string) => {
    const client = { socket: cluster.dial(node), bytes: 0, isClosed: false };
    const close = () => Object.assign(client, { isClosed: true });
    const data = ({ length }: Uint8Array) => Object.assign(client, { bytes: client.bytes + length });
    client.socket.on({ data, drain() {}, end: close, close });
    client.socket.pause();
    client.socket.writeLatin1(requests);
    return client;
  };
  return { cluster, node, leasedBytes, send };
}

const four = 'MGET k k k k';

it.each([
  ['reads in transactions', 'wasm', `BEGIN\n${four}\n`],
  ['reads in transactions', 'js', `BEGIN\n${four}\n`],
  ['reads behind writes', 'wasm', `SET a 1\n${four}\n`],
  ['EXEC', 'wasm', resp('MULTI', 'SET a 1', four, 'EXEC')],
  ['GETEX', 'wasm', resp(...Array(4).fill('GETEX k PERSIST'))],
  ['scripts that write', 'wasm', resp("EVAL redis.call('incr','n')return\tredis.call('mget','k','k','k','k') 0")],
] as const)(
  '%s do not time out while unread replies hold them back (%s)',
  { tags: ['slow'] },
  async (_, store, requests) => {
    const { cluster, node, leasedBytes, send } = await start(store);
    const clients = [];
    for (let i = 0; i < 20; i++) {
      clients.push(send(requests));
      await cluster.sleep(100);
    }
    await cluster.sleep(6_000);
    expect(leasedBytes() / MIB).toBeLessThan(60);
    if (store === 'wasm')
      expect([await cluster.ask(node, 'SET small 1'), await cluster.ask(node, 'GET small')]).toEqual(['OK', '"1"']);
    for (const { socket } of clients) socket.resume();
    for (const client of clients) await cluster.until(() => client.bytes > 4 * MIB);
    await cluster.until(() => leasedBytes() === 0);
  },
);

it('queues writes with long replies beyond the request timeout without failing them', async () => {
  const { cluster, node, send } = await start();
  node.slowDisk(100, 100);
  const clients = Array.from({ length: 40 }, () =>
    send(resp("EVAL redis.call('incr','n')return\tredis.call('get','k') 0")),
  );
  for (const { socket } of clients) socket.resume();
  await cluster.until(() => clients.every(({ bytes }) => bytes > 0), 60_000);
  expect(await cluster.ask(node, 'GET n')).toBe('"40"');
});

it('closes stalled clients once other clients wait for memory, but keeps a client that reads slowly', async () => {
  const { cluster, node, send } = await start();
  const seven = 'MGET k k k k k k k\n';
  const slow = send(seven);
  await cluster.sleep(100);
  const stalled = Array.from({ length: 3 }, () => send(seven));
  let waiter: typeof slow | undefined;
  for (let second = 1; second < 20; second++) {
    slow.socket.resume();
    await cluster.until(() => slow.bytes > second * 100_000);
    slow.socket.pause();
    await cluster.sleep(1_000);
    if (second !== 15) continue;
    expect(node.lines.join()).not.toMatch(/connections closed/);
    waiter = send('GET k\n');
    waiter.socket.resume();
  }
  expect(waiter!.bytes).toBe(MIB + 3);
  for (const { socket } of [slow, ...stalled]) socket.resume();
  await cluster.until(() => slow.bytes > 7 * MIB);
  expect(stalled.filter(({ isClosed }) => isClosed)).toHaveLength(1);
  expect(node.lines.join()).toMatch(/connections closed: 1; their clients did not read/);
});

/** A client that reads slowly, or has died, neither delays other clients nor takes their elements. */
import { expect, it, vi } from 'vitest';
import { scriptTask } from '../../../../src/execution/executor/long/task.js';
import { respRequest } from '../../../../src/shared/protocol/resp-client.js';
import { Queues } from '../../../execution/commands/collections/queues.js';

const MIB = 1024 ** 2;
const element = 'v'.repeat(MIB / 2);
const resp = (...lines: string[]): string => lines.map((line) => respRequest(line.split(' '))).join('');
const slowBytesPerMs = 300;

/** Nodes with 16 MiB for long replies, and 8 MiB for medium ones. The list `l` has 18 MiB. */
async function start(seed: string) {
  const cluster = await Queues.start(seed, { memoryBytes: 256 * MIB, memoryLimitBytes: 64 * MIB });
  for (let i = 0; i < 36; i++) await cluster.run(`RPUSH l ${element}`);
  await cluster.run(`SETRANGE large ${2_000_000 - 1} x`);

  /** Sends requests to a follower, and reads their replies at the given rate. */
  function send(requests: string, bytesPerMs = Number.POSITIVE_INFINITY) {
    const socket = cluster.dial(cluster.node(2));
    const client = { socket, head: '', bytes: 0, isClosed: false };
    const close = () => Object.assign(client, { isClosed: true });
    const data = (chunk: Uint8Array): void => {
      client.head ||= Buffer.from(chunk.subarray(0, 200)).toString('latin1');
      client.bytes += chunk.length;
      if (bytesPerMs === Number.POSITIVE_INFINITY) return;
      socket.pause();
      void cluster.sleep(chunk.length / bytesPerMs).then(() => socket.resume());
    };
    socket.on({ data, drain() {}, end: close, close });
    socket.writeLatin1(requests);
    return client;
  }

  /** The simulated time until a reply of at least this size has arrived. */
  async function timeOf(requests: string, bytes: number): Promise<number> {
    const [client, since] = [send(requests), cluster.now];
    await cluster.until(() => client.bytes >= bytes || client.isClosed, 120_000);
    expect([client.isClosed, client.head[0] === '-'], client.head).toEqual([false, false]);
    client.socket.destroy();
    return cluster.now - since;
  }
  return { cluster, send, timeOf };
}

const onThread = 'for\ti=1,3e6\tdo\tend\t';
const ordinary = [
  ['a read of 2 MiB', resp('LRANGE l 0 3'), 2 * MIB],
  ['a streamed read of 2 MB', resp('GET large'), 2e6],
  ['a read on the line protocol', 'LRANGE l 0 1\n', MIB],
  ['a long script', resp(`EVAL ${onThread}return\tredis.call('incr','n') 0`), 4],
  ['a long script that returns 2 MiB', resp(`EVAL ${onThread}return\tredis.call('lrange','l',0,3) 0`), 2 * MIB],
  ['a long script that reads much', resp("EVAL return#redis.call('lrange','l',0,-1) 0"), 4],
  [
    'a long transaction that returns 2 MiB, and differs between RESP2 and RESP3',
    resp('MULTI', `EVAL ${onThread}return{redis.call('lrange','l',0,3),false} 0`, 'EXEC'),
    2 * MIB,
  ],
  ['a long message', resp(`PUBLISH c ${element.repeat(3)}`), 4],
  [
    'writes that fill their rounds',
    resp(...Array(6).fill("EVAL redis.call('incr','n')return\tredis.call('lindex','l',0) 0")),
    3 * MIB,
  ],
] as const;

it('no request with a reply of up to 2 MB waits for a slow reader', { tags: ['slow'] }, async () => {
  const { cluster, send, timeOf } = await start('bystanders');
  const alone: number[] = [];
  for (const [, requests, bytes] of ordinary) alone.push(await timeOf(requests, bytes));
  const slow = send(resp('LRANGE l 0 -1'), slowBytesPerMs);
  await cluster.until(() => slow.bytes > 0);
  // These do wait, and must not keep the node's only thread or the places of streamed reads meanwhile.
  const second = send(resp('LRANGE l 0 -1'));
  const streamed = Array.from({ length: 5 }, () => send(resp('MGET large large')));
  await cluster.sleep(1_000);
  for (const [at, [name, requests, bytes]] of ordinary.entries())
    expect(await timeOf(requests, bytes), name).toBeLessThan(alone[at]! + 50);
  expect([second, ...streamed].filter(({ bytes }) => bytes > 0)).toEqual([]);
});

it('a slow reader that delays no request gets its whole reply', async () => {
  const { cluster, send, timeOf } = await start('patient');
  const slow = send(resp('LRANGE l 0 -1'), slowBytesPerMs);
  while (slow.bytes < 18 * MIB && !slow.isClosed) {
    await timeOf(resp('LRANGE l 0 0'), MIB / 2);
    await cluster.sleep(2_000);
  }
  expect(slow.isClosed).toBe(false);
});

it.each([
  ['1 reader of a long reply', 1, resp('LRANGE l 0 -1'), 18 * MIB],
  ['12 readers of long replies', 12, resp('LRANGE l 0 -1'), 18 * MIB],
  ['40 readers of 6 MiB', 40, resp('LRANGE l 0 11'), 6 * MIB],
  ['60 readers of medium replies', 60, resp('LRANGE l 0 3'), 2 * MIB],
  ['40 readers of streamed replies', 40, resp('MGET large large large'), 6e6],
  ['40 readers of replies of the kernel', 40, `MGET${' k'.repeat(12)}\n`, 6 * MIB],
  ['40 readers of replies of writes', 40, resp("EVAL redis.call('incr','n')return{('v'):rep(6e6)} 0"), 6e6],
])('a request waits at most 15 s behind %s', { tags: ['slow'] }, async (name, count, requests, bytes) => {
  const { cluster, send, timeOf } = await start(name);
  await cluster.run(`SET k ${element}`);
  for (let i = 0; i < count; i++) send(requests, 100);
  await cluster.sleep(500);
  expect(await timeOf(requests, bytes)).toBeLessThan(15_000);
});

it.each([
  ['read', `MGET${' k'.repeat(14)}\n`, 4],
  ['transaction', resp('MULTI', `MGET${' k'.repeat(14)}`, 'EXEC'), 6],
])(
  'a %s that the kernel defers gets a fresh timeout, even if an earlier request had exceeded its timeout',
  { tags: ['slow'] },
  async (name, requests, count) => {
    const { cluster, send, timeOf } = await start(name);
    await cluster.run(`SET k ${element}`);
    for (const round of ['first', 'second']) {
      const slow = Array.from({ length: count }, () => send(requests, 100));
      await cluster.until(() => slow.every(({ bytes }) => bytes > 0));
      await cluster.sleep(500);
      expect(await timeOf(requests, 7 * MIB), round).toBeGreaterThan(5_000);
      for (const { socket } of slow) socket.destroy();
      await cluster.sleep(1_000);
    }
  },
);

it('a large read that has to wait for memory does not build its reply beforehand', { tags: ['slow'] }, async () => {
  const { cluster, send } = await start('unbuilt');
  const slow = send(resp('LRANGE l 0 -1'), slowBytesPerMs);
  await cluster.until(() => slow.bytes > 0);
  const attempts = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
  send(resp('LRANGE l 0 -1'));
  await cluster.sleep(1_000);
  expect(attempts.mock.results).toMatchObject([{ value: { kind: 'overrun' } }]);
  attempts.mockRestore();
});

it('fast readers all succeed within two attempts, even after queueing for over 30 s', { tags: ['slow'] }, async () => {
  const { cluster, send } = await start('turns');
  const attempts = vi.spyOn(scriptTask as { run: typeof scriptTask.run }, 'run');
  const since = cluster.now;
  const readers = Array.from({ length: 30 }, () => send(resp('LRANGE l 0 -1'), 6_000));
  await cluster.until(() => readers.every(({ bytes, isClosed }) => bytes > 18 * MIB || isClosed), 200_000);
  expect(readers.filter(({ isClosed }) => isClosed)).toEqual([]);
  expect(cluster.now - since).toBeGreaterThan(30_000);
  expect(attempts.mock.calls.length).toBeLessThanOrEqual(2 * readers.length);
  attempts.mockRestore();
});

it('to free memory, the node disconnects a slow reader rather than a client that is receiving popped elements', {
  tags: ['slow'],
}, async () => {
  const { cluster, send, timeOf } = await start('victims');
  const reader = send(resp('LRANGE l 0 19'), slowBytesPerMs);
  await cluster.until(() => reader.bytes > 0);
  const popper = send(resp('LPOP l 24'), slowBytesPerMs);
  await cluster.until(() => popper.bytes > 0);
  expect(await timeOf(resp(`EVAL ${onThread}return\tredis.call('lpop','l',8) 0`), 4 * MIB)).toBeGreaterThan(5_000);
  expect(await cluster.run('LLEN l')).toBe('(integer) 4');
  await cluster.until(() => popper.bytes > 12 * MIB || popper.isClosed, 120_000);
  expect([reader.isClosed, popper.isClosed]).toEqual([true, false]);
});

it.each([
  [2, ''],
  [20, '-TRYAGAIN too many requests are pipelined behind this blocking command'],
])(
  'a BLPOP pops nothing if its client disconnects with %i MiB pipelined behind it',
  { tags: ['slow'] },
  async (mib, reply) => {
    const { cluster, send } = await start('dead');
    const client = send(resp('BLPOP jobs 0', ...Array(2 * mib).fill(`SET k ${element}`)));
    client.socket.end();
    await cluster.sleep(3_000);
    await cluster.run('RPUSH jobs job');
    await cluster.until(() => client.isClosed);
    expect(await cluster.run('LLEN jobs')).toBe('(integer) 1');
    expect(client.head.slice(0, reply.length)).toBe(reply);
  },
);

it('a live client with 2 MiB pipelined behind BLPOP gets its element and the later replies', {
  tags: ['slow'],
}, async () => {
  const { cluster, send } = await start('alive');
  const client = send(resp('BLPOP jobs 0', ...Array(4).fill(`SET k ${element}`)));
  await cluster.sleep(3_000);
  await cluster.run('RPUSH jobs job');
  await cluster.until(() => client.bytes === `${resp('jobs job')}${'+OK\r\n'.repeat(4)}`.length);
});

it("a BLPOP followed by a short pipeline gets its element, even while another client's pipeline is too long", {
  tags: ['slow'],
}, async () => {
  const { cluster, send } = await start('neighbour');
  send(resp('BLPOP jobs 0', ...Array(40).fill(`SET k ${element}`)));
  await cluster.sleep(3_000);
  const client = send(resp('BLPOP jobs 0', `SET k ${element}`));
  await cluster.sleep(1_000);
  await cluster.run('RPUSH jobs job');
  await cluster.until(() => client.bytes > 0);
  expect(client.head).toContain(resp('jobs job'));
});

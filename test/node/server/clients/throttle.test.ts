import { expect, it } from 'vitest';
import type { Connection } from '../../../../src/node/server/clients/connection.js';
import { Pool } from '../../../../src/node/server/clients/memory/pool.js';
import { Throttle } from '../../../../src/node/server/clients/throttle.js';
import { fake } from '../../../support/fake.js';

const newPool = () =>
  new Pool(
    4 * 1024 ** 2,
    () => {},
    () => {},
  );
const newConnection = () =>
  fake<Connection>({ inputBytes: 0, uncountedBytes: 0, socket: fake<Connection['socket']>({}) });
const value = 'v'.repeat(65_536);

it.each([
  ['RESP', [`*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$900000\r\n${value}`]],
  ['RESP with a chunk for its head', ['*3\r\n$3\r\nset\r\n$1\r\nk\r\n$900000\r\n', value]],
  ['the line protocol', [`SET k ${value}`]],
  ['a session', [`SEQ 7 FROM 5 ORDERED SET k ${value}`]],
])('plain commands sent in %s may bypass slow script uploads, one command at a time', (_, chunks) => {
  const replica = { now: () => 0, env: { timers: { after: () => ({}) } } };
  const throttle = new Throttle(fake({ ...replica, store: {} }), newPool(), () => {});
  function sender(...texts: string[]): Connection {
    const connection = newConnection();
    for (const text of texts) throttle.onFed(connection, Buffer.from(text));
    throttle.admit();
    return connection;
  }
  const script = `*4\r\n$7\r\nEVALSHA\r\n${value}`;
  for (let n = 0; n < 4; n++) throttle.onSubmitted(sender(script, value.repeat(15)));
  const heads = ['*4\r\n$5\r\nFCALL\r\n', 'fcall_ro ', 'FUNCTION ', 'SEQ 7 EVAL ', 'SEQ 7 FROM 5 ORDERED FCALL '];
  expect(heads.filter((head) => !throttle.isThrottled(sender(head + value)))).toEqual([]);
  const later = [sender(script), sender(...chunks), sender(...chunks)];
  const held = () => later.map((one) => throttle.isThrottled(one));
  expect(held()).toEqual([true, false, true]);
  throttle.onExecutorReply(later[1]!);
  throttle.admit();
  expect(held()).toEqual([true, false, false]);
});

it.each([
  0, 20_000,
])('clients that send only %i bytes every 100 ms soon lose their turn to a faster client', (bytes) => {
  let now = 0;
  const replica = { now: () => now, env: { timers: { after: () => ({}) } } };
  const throttle = new Throttle(fake({ ...replica, store: {} }), newPool(), () => {});
  const slow = Array.from({ length: 20 }, () => newConnection());
  const fast = newConnection();
  for (const one of [...slow, fast]) throttle.onFed(one, Buffer.from(value));
  throttle.admit();
  expect(throttle.isThrottled(fast)).toBe(true);
  for (; throttle.isThrottled(fast); now += 20) {
    for (const one of slow) if (now % 100 === 0 && !throttle.isThrottled(one)) throttle.onFed(one, Buffer.alloc(bytes));
    throttle.admit();
  }
  expect(now).toBeLessThan(500);
});

/** Slow senders on a simulated clock. */
function slowSenders(count: number, isMemoryLow: boolean) {
  let now = 0;
  const replica = { now: () => now, env: { timers: { after: () => ({}) } } };
  const store = { isClientMemoryLow: () => isMemoryLow };
  const throttle = new Throttle(fake({ ...replica, store }), newPool(), () => {});
  const connections = Array.from({ length: count }, newConnection);
  /** Each sends one chunk unless it is held. Then `ms` pass. */
  function send(bytes: number, ms: number): void {
    const chunk = Buffer.alloc(bytes);
    for (const connection of connections.filter((one) => !throttle.isThrottled(one))) {
      connection.inputBytes += bytes;
      throttle.onFed(connection, chunk);
    }
    for (const end = now + ms; now < end; now += 20) throttle.admit();
  }
  return { throttle, connections, send };
}

it.each([
  ['long chunks at 650 kB/s', 65_536, 100],
  ['short chunks at 400 kB/s', 8_000, 20],
  ['long chunks at 80 kB/s, for longer than a turn', 32_000, 400],
])('when the heap is nearly full, 100 requests of 2 MiB sent in %s are read in turns', (_, chunkBytes, everyMs) => {
  const { connections, send } = slowSenders(100, true);
  while (connections[0]!.inputBytes < 2 * 1024 ** 2) send(chunkBytes, everyMs);
  expect(connections.reduce((sum, { inputBytes }) => sum + inputBytes, 0) / 1024 ** 2).toBeLessThan(24);
});

it.each([
  ['slow senders, while the heap has space', 4, false, 8_000],
  ['many senders that have stopped, while the heap has space', 12, false, 0],
  ['senders that have stopped, even in a nearly full heap', 4, true, 0],
])('a script does not wait for %s', (_, count, isMemoryLow, chunkBytes) => {
  const { throttle, send } = slowSenders(count, isMemoryLow);
  send(2e6, 20);
  for (let n = 0; n < 20; n++) send(chunkBytes, 100);
  const script = newConnection();
  throttle.onFed(script, Buffer.from(`EVAL ${value}`));
  throttle.admit();
  expect(throttle.isThrottled(script)).toBe(false);
});

it('a connection that sends transactions back to back yields to waiting connections after 10 s', () => {
  let now = 0;
  const replica = { now: () => now, env: { timers: { after: () => ({}) } } };
  const throttle = new Throttle(fake({ ...replica, store: { uncommittedBytes: () => 2e6 } }), newPool(), () => {});
  const [busy, later, chunk] = [[newConnection(), newConnection()], newConnection(), Buffer.from(value)];
  do {
    for (const one of busy) {
      throttle.onFed(one, chunk);
      throttle.onStoreReply(one);
    }
    if (now === 0) throttle.onFed(later, chunk);
    throttle.admit();
    now += 20;
  } while (throttle.isThrottled(later) && now < 60_000);
  expect(Math.round(now / 1_000)).toBe(10);
});

it('short requests are never throttled, however many a connection has sent', () => {
  const replica = { now: () => 0, env: { timers: { after: () => ({}) } } };
  const throttle = new Throttle(fake({ ...replica, store: {} }), newPool(), () => {});
  for (let n = 0; n < 2; n++) throttle.onFed(newConnection(), Buffer.alloc(2e6));
  throttle.admit();
  for (const reply of ['onStoreReply', 'onExecutorReply'] as const)
    for (let n = 0, connection = newConnection(); n < 20; n++) {
      throttle.onFed(connection, Buffer.alloc(8_000));
      expect(throttle.isThrottled(connection)).toBe(false);
      throttle[reply](connection);
    }
});

/** No size that a client chooses ends a node: replies far beyond their limit, and long replies on a full heap. */
import { describe, expect, test } from 'vitest';
import { WasmStore } from '../../../src/core/store/wasm-store.js';
import { Budget } from '../../../src/execution/budget/budget.js';
import { maxLimits } from '../../../src/execution/commands/limits.js';
import { effectsOf } from '../../../src/execution/executor/effects.js';
import { runRequest } from '../../../src/execution/executor/run-request.js';
import { respRequest } from '../../../src/shared/protocol/resp-client.js';
import { keyspaceOver } from '../../support/keyspace.js';
import { Harness, testOptions } from './harness.js';
import { atVersion, play } from './rounds.js';

const MIB = 1024 ** 2;
/** The pages before the kernel's heap. */
const HEAP_BEGINS = 609;

/** `heapMiB` is a hard limit, as the end of the address space is. */
function start(heapMiB = 2_048) {
  const store = new WasmStore(testOptions(), 'release', HEAP_BEGINS + heapMiB * 16);
  const h = atVersion(new Harness(store));
  const execute = (...program: string[]): void => {
    const keyspace = keyspaceOver(store, { logTime: store.logTime, limits: maxLimits });
    const outcome = runRequest({ program, permissions: 'all' }, keyspace, new Budget(Number.POSITIVE_INFINITY));
    const effects = outcome.kind === 'done' ? effectsOf(outcome.changes) : expect.fail();
    for (let at = 0; at < effects.length; at += 16) play(h, [], effects.slice(at, at + 16));
  };
  const zeros = (bytes: number): void => execute('SETRANGE', 'k', String(bytes - 1), 'x');
  /** The replies to commands that the front has parsed before `k` gets its size. */
  const raced = (protocol: 'line' | 'resp', commands: readonly string[], bytes: number): string => {
    const client = protocol === 'resp' ? h.open('resp') : h.open();
    h.feed(client, commands.map((one) => (protocol === 'resp' ? respRequest(one.split(' ')) : `${one}\n`)).join(''));
    h.ingest();
    zeros(bytes);
    h.run();
    return h.take(client);
  };
  return { h, store, execute, zeros, raced };
}

const tooLarge = /^OK\nERR too-large [^\n]*\n$/;

describe('a read pipelined after a write', () => {
  test.each(['MGET', 'ENTRY'])('%s of 66 MiB is refused, and copies no value', (name) => {
    const { h, store, zeros } = start();
    zeros(2 * MIB);
    expect(h.send(h.open(), `SET x 1\n${name}${' k'.repeat(33)}\n`)).toMatch(tooLarge);
    expect(store.stats().reservedBytes).toBeLessThan(60 * MIB);
  });

  test.each([33, 200])('an MGET of %i keys is refused if their values became large after parsing', (count) => {
    expect(start().raced('line', ['SET x 1', `MGET${' k'.repeat(count)}`], 2 * MIB)).toMatch(tooLarge);
  });

  test('can return a value of the maximum size, and its length', () => {
    const replies = start().raced('resp', ['INCR n', 'STRLEN k', 'GET k'], 64 * MIB);
    const head = `:1\r\n:${64 * MIB}\r\n$${64 * MIB}\r\n`;
    expect([replies.slice(0, head.length), replies.length]).toEqual([head, head.length + 64 * MIB + 2]);
  });

  test.each(['MGET', 'ENTRY'])('%s is refused if escaping its short values would produce 48 MB', (name) => {
    const { h, store, zeros } = start();
    zeros(4_000);
    expect(h.send(h.open(), `SET x 1\n${name}${' k'.repeat(2_000)}\n`)).toMatch(tooLarge);
    expect(store.stats().reservedBytes).toBeLessThan(60 * MIB);
  });
});

test('writes that return large values use bounded memory, and all take effect', () => {
  const { h, store, zeros } = start();
  const client = h.open('resp');
  h.discard(client);
  h.feed(client, (respRequest(['GETEX', 'k', 'EX', '100']) + respRequest(['INCR', 'n'])).repeat(60));
  h.ingest();
  zeros(16 * MIB);
  h.run();
  expect(store.read('n', 0)?.value).toBe('60');
  expect(store.stats().reservedBytes).toBeLessThan(512 * MIB);
});

describe('on a heap that clients have filled to its hard limit', () => {
  const unfinished = Buffer.from(`SET key ${'v'.repeat(300_000)}`);

  test.each([
    ['line', 'GET k', 6 * MIB - 2],
    ['line', `MGET${' plain'.repeat(8)}`, 8_000_026],
    ['resp', `MGET${' plain'.repeat(8)}`, 8_000_100],
    ['line', 'RANGE k l VALUES', 6 * MIB],
  ] as const)('%s: %s gets its reply, repeatedly', (protocol, command, minBytes) => {
    const { h, execute, zeros } = start(40);
    zeros(MIB);
    execute('SET', 'plain', 'v'.repeat(1_000_000));
    const client = protocol === 'resp' ? h.open('resp') : h.open();
    for (let i = 0; i < 150; i++) h.send(h.open(), unfinished);
    const request = protocol === 'resp' ? respRequest(command.split(' ')) : `${command}\n`;
    for (let i = 0; i < 8; i++) expect(h.send(client, request).length).toBeGreaterThanOrEqual(minBytes);
  });
});

test.each([
  24, 28, 32, 36, 48,
])('large command results do not use the memory that their entry needs, in a heap of %i MiB', (heapMiB) => {
  for (const bytes of [MIB, 3 * MIB]) {
    const { store, raced } = start(heapMiB);
    const reads = ['MGET k k k', 'GET k', 'MGET k k k k k k k', 'GETEX k PERSIST'];
    const commands = [...reads, ...reads, ...reads].flatMap((read) => ['INCR n', read]);
    raced('resp', [...commands, `SET last ${'v'.repeat(900_000)}`], bytes);
    expect([store.read('n', 0)?.value, store.read('last', 0)?.value.length]).toEqual(['12', 900_000]);
  }
});

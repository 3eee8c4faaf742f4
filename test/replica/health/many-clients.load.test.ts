/** One real node with 512 MiB and a full store: 200 clients at once, with large requests or replies. */
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { afterAll, afterEach, beforeAll, expect, it } from 'vitest';
import { Cluster, runProgram, until } from '../../support/cluster.js';

const MIB = 1024 ** 2;
const CLIENTS = 200;
const timeout = 600_000;
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));
const filler = Buffer.alloc(9 * MIB, 'v');
const buffer = Buffer.alloc(MIB);

/** A number stands for so many bytes, which all clients share. */
type Input = readonly (string | number)[];

function resp(line: string, valueBytes?: number): Input {
  const words = line.split(' ');
  const text = words.map((word) => `$${word.length}\r\n${word}\r\n`).join('');
  if (valueBytes === undefined) return [`*${words.length}\r\n${text}`];
  return [`*${words.length + 1}\r\n${text}$${valueBytes}\r\n`, valueBytes, '\r\n'];
}
const exec = (...queue: Input[]): Input => [resp('MULTI'), ...queue, resp('EXEC')].flat();

let cluster: Cluster;

/** Sends input on a new connection. Returns the beginning and the length of the output. */
function send(input: Input): Promise<{ head: string; bytes: number }> {
  const output = { head: '', bytes: 0 };
  const callback = (length: number): boolean => {
    output.head += buffer.toString('latin1', 0, Math.min(length, 500 - output.head.length));
    output.bytes += length;
    return true;
  };
  const socket = connect({ port: cluster.node(1).port, host: '127.0.0.1', onread: { buffer, callback } });
  socket.cork();
  for (const part of input) socket.write(typeof part === 'string' ? part : filler.subarray(0, part));
  socket.end();
  return new Promise((resolve, reject) => socket.on('error', reject).on('close', () => resolve(output)));
}

let keys = 0;
const newKey = (): string => `cache:${keys++}`;

async function fillCache(count: number, valueBytes: number): Promise<void> {
  const { bytes } = await send(times(count, () => resp(`SET ${newKey()}`, valueBytes)).flat());
  expect(bytes).toBe(count * '+OK\r\n'.length);
}

beforeAll(async () => {
  const container = `data:text/javascript,process.constrainedMemory = () => ${512 * MIB}`;
  cluster = await Cluster.start({ size: 1, nodeArgs: ['--import', container], args: ['--request-timeout', '600s'] });
  await until('collections', 60_000, async () => (await send(resp('HSET ready a 1'))).head === ':1\r\n');
  await runProgram(['cache', 'add', 'cache:', '--at', cluster.node(1).address], { deadlineMs: 60_000 });
  await send([1, 2, 9].flatMap((mib) => resp(`SET ${mib}MiB`, mib * MIB)));
  await send(times(480, () => resp('RPUSH list', MIB / 8)).flat());
  await fillCache(40_000, 2_000);
}, timeout);
afterAll(() => cluster.stop());

afterEach(() => {
  const folder = `/proc/${cluster.node(1).pid}`;
  const peakMiB = Number(/^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`${folder}/status`, 'utf8'))![1]) / 1024;
  // Resets the peak, so that only the test that has caused it fails.
  writeFileSync(`${folder}/clear_refs`, '5');
  console.log(`peak: ${Math.round(peakMiB)} MiB`);
  expect(peakMiB).toBeLessThan(512);
});

it('dumps a list of 60 MiB', { timeout }, async () => {
  const { head, bytes } = await send(resp('DUMP list'));
  expect(bytes, head).toBeGreaterThan(60 * MIB);
});

it.each<[string, Input, number]>([
  ['the kernel', resp('MGET 1MiB 1MiB'), 2],
  ['the kernel, as a line', ['GET 2MiB\n'], 2],
  ['an EXEC in the kernel', exec(resp('INCR n'), resp('GET 1MiB'), resp('GET 1MiB')), 2],
  ['a read of the executor', resp('LRANGE list 0 15'), 2],
  ['a round', exec(resp('INCR n'), resp('LRANGE list 0 7')), 1],
  ['a streamed read', resp('GET 9MiB'), 9],
  ['a thread', resp('LRANGE list 0 63'), 8],
])('sends long replies from %s', { timeout }, async (_, input, mib) => {
  for (const { head, bytes } of await Promise.all(times(CLIENTS, () => send(input))))
    expect(bytes, head).toBeGreaterThan(mib * MIB);
});

it('keeps a cache whose values shift between 2 kB and 4 MB', { timeout }, async () => {
  await Promise.all(times(4, () => fillCache(8, 4e6)));
  await fillCache(10_000, 2_000);
});

const success = /^((\+?OK|\+QUEUED|[*:]\d)\r?\n)+$/;
/** After BEGIN, neither a command nor its input can wait for memory that other open transactions hold. */
const refusal = /(?<=^OK\n.*)ERR out-of-memory this node has no memory for [^\n]*\n/gs;
/** A transaction pins all that is evicted while it waits. After its rollback no command succeeds, including COMMIT. */
const rollback = /(?<=^OK\n.*)(ERR aborted this node ran short of memory[^\n]*\n)+$/s;

async function sendFromAll(input: () => Input): Promise<void> {
  const outputs = await Promise.all(times(CLIENTS, () => send(input())));
  // On a busy machine, this process may be the slow sender that the node is meant to refuse.
  const served = outputs.filter(({ head }) => !head.includes('came too slowly'));
  expect(served.length).toBeGreaterThan(0);
  // The schedule decides how many fail: usually none, and dozens if some clients stall after BEGIN.
  const failed = served.filter(({ head }) => !success.test(head));
  expect(failed.length).toBeLessThan(CLIENTS / 2);
  for (const { head } of failed) {
    expect(head.replace(refusal, '').replace(rollback, '')).toMatch(success);
    // These errors end with the burst, so another attempt has to succeed.
    expect((await send(input())).head).toMatch(success);
  }
}

it.each<[string, () => Input]>([
  ['the kernel', () => resp(`SET ${newKey()}`, 1e6)],
  ['a round', () => resp(`HSET ${newKey()} field`, 1e6)],
  ['a round, as a line', () => [`SET ${newKey()} `, 1.1e6, '\n']],
  ['a round, through the intake', () => resp(`SET ${newKey()}`, 1.5e6)],
  ['PUBLISH', () => resp('PUBLISH channel', 2e6)],
])('takes large requests for %s', { timeout }, (_, input) => sendFromAll(input));

// The allocators keep the peaks of all earlier bursts, which leaves these too little margin for a reliable test.
it.each<[string, () => Input]>([
  ['a queue of MULTI', () => exec(...times(5, () => resp('SISMEMBER none', 1e6)))],
  ['a thread', () => resp('SISMEMBER none', 8 * MIB)],
  ['a transaction', () => ['BEGIN\n', ...times(3, () => [`SET ${newKey()} `, 1e6, '\n']).flat(), 'COMMIT\n']],
  ['a long line', () => ['SET cache:line ', 4e6, '\n']],
])('takes requests of several MB for %s, in a new process', { timeout }, async (_, input) => {
  await cluster.node(1).kill();
  await cluster.node(1).start();
  await until('the replay', timeout, async () => (await send(resp('HSET ready a 1'))).head === ':0\r\n');
  await sendFromAll(input);
});

/** The peak resident memory of a real node that plans for 256 MiB (src/core/replica/health/memory.ts). */
import { readFileSync } from 'node:fs';
import { connect } from 'node:net';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Failure, type RespValue, respRequest, respValue } from '../../../../src/shared/protocol/resp-client.js';
import { Cluster, until } from '../../../support/cluster.js';

const MIB = 1024 ** 2;
const HASHES = 5_000;
const times = <T>(count: number, make: (i: number) => T): T[] => Array.from({ length: count }, (_, i) => make(i));

let cluster: Cluster;

/** Sends a pipeline on a new connection. Returns the last reply. */
async function send(commands: readonly (readonly string[])[]): Promise<RespValue> {
  const socket = connect(cluster.node(1).port, '127.0.0.1').setEncoding('latin1');
  // After a FIN, a script that waits behind one of 5 s would be ended as abandoned.
  socket.write([...commands, ['QUIT']].map(respRequest).join(''));
  let text = '';
  for await (const chunk of socket) text += chunk;
  let last = respValue(text)!;
  while (last.end < text.length - '+OK\r\n'.length) last = respValue(text, last.end)!;
  return last.value;
}

function peakMiB(): number {
  return Number(/^VmHWM:\s+(\d+) kB$/m.exec(readFileSync(`/proc/${cluster.node(1).pid}/status`, 'utf8'))![1]) / 1024;
}

/** Tells the node its memory, and lifts the time limit of threads, which a busy machine would reach first. */
const container = `data:text/javascript,${encodeURIComponent(`
  process.constrainedMemory = () => ${256 * MIB};
  const real = setTimeout;
  globalThis.setTimeout = (call, ms, ...args) => real(call, ms >= 5_000 ? 100 * ms : ms, ...args);
`)}`;

beforeAll(async () => {
  cluster = await Cluster.start({ size: 1, nodeArgs: ['--import', container], args: ['--request-timeout', '60s'] });
  await until('collections', 60_000, async () => (await send([['HSET', 'ready', 'a', '1']])) === 1);
  const fields = times(100, (i) => [`field:${i}`, '1'.padEnd(i === 0 ? 1 : 28, 'v')]).flat();
  for (let from = 0; from < HASHES; from += 500)
    expect(await send(times(500, (i) => ['HSET', `hash:${from + i}`, ...fields]))).toBe(100);
});
afterAll(() => cluster.stop());

it('a node stays below 256 MiB of resident memory during an EXEC of 14,000 HINCRBYs', async () => {
  const queue = times(14_000, (i) => ['HINCRBY', `hash:${i % HASHES}`, 'field:0', '1']);
  for (let i = 0; i < 3; i++) expect(await send([['MULTI'], ...queue, ['EXEC']])).toHaveLength(14_000);
  expect(peakMiB()).toBeLessThan(256);
});

it("aborts scripts that would exhaust the process's memory", async () => {
  const hoard = ['EVAL', "local t = {} for i = 1, 1e9 do t[i] = {i, ('x'):rep(200) .. i} end", '0'];
  const ended = new Failure(
    'ERR the script took too much memory; work on less data at a time, or give the node more memory; nothing was done',
  );
  expect(await Promise.all(times(2, () => send([hoard])))).toEqual([ended, ended]);
  expect(peakMiB()).toBeLessThan(256);
});

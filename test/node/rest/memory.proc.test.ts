/** Replies over HTTP on a node with 512 MiB. */
import { Agent } from 'node:http';
import { connect } from 'node:net';
import { Readable } from 'node:stream';
import { expect, it, onTestFinished } from 'vitest';
import { maxCommandBytes } from '../../../src/node/rest/limits.js';
import { until } from '../../support/cluster.js';
import { smallNode } from './small-node.js';
import { call, result } from './support.js';

it('serves pops, reads and small request bodies while slow uploads exhaust the memory pool for large bodies', async () => {
  const { url, restPort, pools } = await smallNode();
  const job = 'j'.repeat(20_000);
  await call(url, ['RPUSH', 'jobs', ...Array(20).fill(job)]);
  const sentBytes = maxCommandBytes - 1_000;
  for (let i = 0; i < 4; i++) {
    const upload = connect(restPort, '127.0.0.1').on('error', () => {});
    onTestFinished(() => void upload.destroy());
    upload.write(`PUT /set/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer t\r\n`);
    upload.write(`Content-Length: ${maxCommandBytes}\r\n\r\n${'u'.repeat(sentBytes)}`);
  }
  await until('the uploads', 60_000, () => pools.large_http_bodies.waiters === 3);
  expect(await call(url, ['SET', 'page', 'p'.repeat(1_000_000)])).toEqual(result('OK'));
  // It has not waited until the uploads were dropped as stalled.
  expect(pools.large_http_bodies.waiters).toBe(3);
  expect(await call(url, ['LSET', 'jobs', 0, job])).toEqual(result('OK'));
  for (let i = 0; i < 18; i++) expect(await call(`${url}/lpop/jobs`)).toEqual(result(job));
  expect(await call(`${url}/lindex/jobs/0`)).toEqual(result(job));
  for (const path of ['pipeline', 'multi-exec'])
    expect((await call(`${url}/${path}`, [['LPOP', 'jobs']])).body).toEqual([{ result: job }]);
});

it.each([
  ['reads', 'EXISTS', null],
  ['writes', 'INCR', '100'],
])('answers 100 concurrent %s with replies of 1 MB, and repeats no write', async (_, command, count) => {
  const { url } = await smallNode();
  const value = 'v'.repeat(1_000_000);
  await call(url, ['SET', 'large', value]);
  const commands = [`${command} n`, 'GET large'].map((line) => line.split(' '));
  // Requests arrive together only on connections that are already open.
  const options = { agent: new Agent({ keepAlive: true }) };
  await Promise.all(Array.from({ length: 100 }, () => call(url, ['PING'], options)));
  const isAnswered = async () => (await call(`${url}/pipeline`, commands, options)).body[1]?.result === value;
  expect((await Promise.all(Array.from({ length: 100 }, isAnswered))).filter(Boolean).length).toBe(100);
  expect(await call(`${url}/get/n`)).toEqual(result(count));
});

it('accepts chunked uploads that together exceed the memory pool, and releases their memory', async () => {
  const { url, pools } = await smallNode();
  const upload = async () => {
    const body = Readable.toWeb(Readable.from(Array(60).fill(Buffer.alloc(100_000, 'v')))) as ReadableStream;
    const options = { method: 'POST', headers: { authorization: 'Bearer t' }, body, duplex: 'half' as const };
    return (await fetch(`${url}/set/k`, options)).json();
  };
  expect(await Promise.all(Array.from({ length: 5 }, upload))).toEqual(Array(5).fill({ result: 'OK' }));
  await until('empty pools', 60_000, () => Object.values(pools).every(({ bytes }) => bytes === 0));
});

it.each([
  ['http_bodies', 500_000],
  ['large_http_bodies', maxCommandBytes],
] as const)('releases the memory reserved in the pool %s when a client disconnects during its upload', async (pool, bytes) => {
  const { restPort, pools } = await smallNode();
  const upload = connect(restPort, '127.0.0.1').on('error', () => {});
  upload.write(
    `PUT /set/k HTTP/1.1\r\nHost: localhost\r\nAuthorization: Bearer t\r\nContent-Length: ${bytes}\r\n\r\nu`,
  );
  await until('the lease', 60_000, () => pools[pool].bytes > 0);
  upload.resetAndDestroy();
  await until('its release', 10_000, () => pools[pool].bytes === 0);
});

/** `npm run bench:compare` as users run it, with servers of its own and without the programs of others. */
import { execFile } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { type AddressInfo, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, expect, it } from 'vitest';
import { outputOf } from '../../tools/compare/programs.js';
import { root } from '../support/sources.js';

const directory = mkdtempSync(join(tmpdir(), 'distributed-compare-'));
afterAll(() => rmSync(directory, { recursive: true }));

const compare = (...args: readonly string[]) =>
  promisify(execFile)(process.execPath, [join(root, 'build/tools/compare/main.js'), ...args, '--out', directory], {
    env: { ...process.env, PATH: directory },
  });

it('bench:compare measures the installed servers, and says how to install the missing ones', async () => {
  const { stdout, stderr } = await compare('--rows', '2', '--rounds', '1', '--seconds', '0.2');
  expect(stderr).toContain('etcd is not on the PATH (Debian: apt-get install etcd-server');
  expect(stdout).toMatch(/\n {3}Distributed +[\d,]+\/s/);
  expect(stdout).toMatch(/\n {3}etcd, 3 nodes +–\n/);
  expect(stdout).toMatch(/\n {3}a bare Node.js server +[\d,]+\/s/);
  const json = readFileSync(join(directory, 'report.json'), 'utf8');
  // The report alone gives the same tables.
  const again = await compare('--from', join(directory, 'report.json'));
  expect(again.stdout).toBe(stdout);
  expect(readFileSync(join(directory, 'report.json'), 'utf8')).toBe(json);
});

it('bench:compare keeps reading from its servers while a load generator runs', async () => {
  const server = createServer((socket) => socket.on('data', () => socket.end('+PONG\r\n'))).listen(0, '127.0.0.1');
  await once(server, 'listening');
  const output = await outputOf('redis-cli', ['-p', `${(server.address() as AddressInfo).port}`, 'PING']);
  server.close();
  expect(output).toBe('PONG\n');
});

it('bench:compare measures new nodes, a new leader, fixed rates and a snapshot', async () => {
  const size = ['--rounds', '1', '--seconds', '0.2', '--snapshot-mebibytes', '32'];
  const { stdout } = await compare('--rows', 'cold,steady,snapshot', ...size);
  const latencies = String.raw`p50 [\d.,]+ ms, p99 [\d.,]+ ms, max [\d.,]+ ms\n`;
  for (const row of ['new cluster: 1,500 SETs', 'new cluster: 15,000 HSETs', 'new leader: 1,500 SETs'])
    expect(stdout).toMatch(new RegExp(`\n${row}.* [1-9][\\d,]*/s, ${latencies}`));
  for (const row of ['20 a second', '2,000 a second', 'latency'])
    expect(stdout).toMatch(new RegExp(`\n${row} +${latencies}`));
  expect(stdout).not.toContain('p99 0 ms');
}, 600_000);

it.each(['--quick', '--rounds=4', '--seconds=1.5'])('bench:compare refuses --docs together with %s', async (flag) => {
  await expect(compare('--docs', flag)).rejects.toMatchObject({ stderr: expect.stringContaining('--docs needs') });
});

it('bench:compare lists the valid rows when given an unknown one', async () => {
  const wrong = compare('--rows', '2,tabels');
  await expect(wrong).rejects.toMatchObject({ code: 1, stderr: expect.stringContaining('no "tabels". The rows are') });
});

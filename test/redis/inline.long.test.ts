/**
 * The tools of Redis begin with inline commands, which belong to the line protocol. docs/reference/redis.md says what
 * to run.
 */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Cluster } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';
import { read } from '../support/sources.js';
import { allCommands } from './server.js';

let cluster: Cluster;
beforeAll(async () => {
  cluster = await Cluster.start({ size: 1, args: ['--request-timeout', '60s'] });
  await allCommands(cluster.node(1));
});
afterAll(() => cluster?.stop());

/** Runs the line of the docs that matches, against the node. */
async function runDocumented(line: RegExp, more = ''): Promise<string> {
  const command = line.exec(read('docs/reference/redis.md'))![0].replace('8080', `${cluster.node(1).port}`) + more;
  return (await promisify(execFile)('sh', ['-c', command], { cwd: cluster.directory })).stdout;
}

it('a connection that begins with an inline command keeps the replies of the line protocol', async () => {
  expect((await exchange(cluster.node(1).port, ['PING\r\nSET a 1\r\n'])).text).toBe('PONG\nOK\n');
});

it('the documented redis-cli --pipe stores a file of inline commands', async () => {
  writeFileSync(join(cluster.directory, 'commands.txt'), `SET b "x y"\n${'INCR piped\r\n'.repeat(5_000)}`);
  expect(await runDocumented(/^.*\| redis-cli .*--pipe$/m)).toContain('errors: 0, replies: 5001');
  expect((await exchange(cluster.node(1).port, ['MGET b piped\n'])).text).toBe('["x y","5000"]\n');
});

it('redis-cli --pipe without the prefix stores no single quotes, and shows the remedy', async () => {
  const { port } = cluster.node(1);
  const command = `echo "RPUSH q 'two words'" | redis-cli -p ${port} --pipe 2>&1 || true`;
  expect((await promisify(execFile)('sh', ['-c', command])).stdout).toContain("(printf '*0\\r\\n'; cat FILE)");
  expect((await exchange(port, ['LLEN q\n'])).text).toBe('(integer) 0\n');
});

it('the documented redis-benchmark runs to its end', async () => {
  const printed = await runDocumented(/^redis-benchmark .*$/m, ' -n 100 --csv');
  expect(printed.match(/(?<=^")[A-Z_]+/gm)).toEqual(['PING_MBULK', 'SET', 'GET', 'INCR', 'MSET']);
});

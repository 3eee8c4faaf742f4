/** `startTestServer`: start, reset and stop. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { connect } from '../../../src/client/client.js';
import { startTestServer } from '../../../src/testing/test-server/test-server.js';
import { removeDirectory, temporaryDirectory } from '../../support/cluster.js';
import { root } from '../../support/sources.js';
import { clientOf, redis, run, started } from './support.js';

const imported = `import { startTestServer } from ${JSON.stringify(join(root, 'dist/testing/test-server/test-server.js'))};`;

/** Runs a program in an empty directory, which has to stay empty. Resolves with all that it has printed. */
async function outputOf(code: string): Promise<string> {
  const cwd = temporaryDirectory();
  onTestFinished(() => removeDirectory(cwd));
  const options = { cwd, env: { ...process.env, TMPDIR: cwd, HOME: cwd } };
  const { stdout, stderr } = await run(process.execPath, ['--input-type=module', '-e', imported + code], options);
  expect(readdirSync(cwd)).toEqual([]);
  return stdout + stderr;
}

it('runs many servers side by side, each with its own data', async () => {
  const servers = await Promise.all(Array.from({ length: 20 }, () => started()));
  for (const server of servers) expect(await redis(server, 'RPUSH', 'list', 'x')).toBe('1');
  await servers[0]!.stop();
  await servers[1]!.reset();
  expect(await redis(servers[2]!, 'LLEN', 'list')).toBe('1');
});

it('writes no file, prints nothing, and lets the process end, even without stop()', async () => {
  expect(await outputOf('await (await startTestServer()).stop(); await (await startTestServer()).reset();')).toBe('');
});

it('the worker thread ends when the last server stops, and the next server starts a new thread', async () => {
  const code = `const ended = new Promise((end) => process.once('worker', (worker) => worker.once('exit', end)));
    const alive = setInterval(() => {}, 1000);
    const first = await startTestServer();
    await first.stop();
    await ended;
    clearInterval(alive);
    await first.stop();
    console.log((await startTestServer()).url);`;
  expect(await outputOf(code)).toMatch(/^redis:\/\/127\.0\.0\.1:\d+\n$/);
});

it('reset() deletes all keys regardless of permissions, and keeps scripts, users and connections', async () => {
  const server = await started();
  const client = await clientOf(server.address);
  await client.set('a', '1');
  await redis(server, 'HSET', 'h', 'f', '1');
  const sha = await redis(server, 'SCRIPT', 'LOAD', 'return 7');
  expect(await redis(server, 'ACL', 'SETUSER', 'ada', 'on', '>secret-of-ada', '~*', '&*', '+@all')).toBe('OK');
  expect(await redis(server, 'ACL', 'SETUSER', 'default', '-@all', '+@read')).toBe('OK');
  await server.reset();
  expect(await client.get('a')).toBeUndefined();
  const ada = { url: `redis://ada:secret-of-ada@${server.address}` };
  expect([await redis(ada, 'DBSIZE'), await redis(ada, 'EVALSHA', sha, '0')]).toEqual(['0', '7']);
});

it('reset() empties a history, and keeps its declaration', async () => {
  const server = await started();
  const db = connect(server.address);
  onTestFinished(() => db.close());
  await db.history.add('h/');
  await db.set('h/a', 'earlier test');
  await server.reset();
  await db.set('h/a', 'this test');
  expect(await db.command('HISTORY', 'KEY', 'h/a')).toMatchObject({ versions: [{ value: 'this test' }] });
});

it('runs long scripts, and accepts more data than fits in its log', async () => {
  const server = await started();
  const script = "for i = 1, 20000 do redis.call('SET', i, string.rep('x', 500)) end return redis.call('DBSIZE')";
  expect(await redis(server, 'EVAL', script, '0')).toBe('20000');
  await server.reset();
  expect(await redis(server, 'DBSIZE')).toBe('0');
});

it('stop() waits for earlier calls and closes connections, and later calls are refused', async () => {
  const server = await started();
  const client = await clientOf(server.address);
  await Promise.all([server.reset(), server.stop(), server[Symbol.asyncDispose]()]);
  await expect(client.get('a')).rejects.toMatchObject({ name: 'ConnectionLost' });
  await expect(server.reset()).rejects.toThrow('the test server has stopped; start another');
});

it('evicts cache keys and refuses writes at its memoryLimit, even after a restart', async () => {
  const server = await started({ memoryLimit: '2MiB', caches: ['c/'] });
  await server.killLeader();
  await server.restart();
  const client = await clientOf(server.address);
  const fill = async (prefix: string): Promise<void> => {
    for (let i = 0; i < 60; i++) await client.set(prefix + i, 'x'.repeat(50_000));
  };
  await fill('c/');
  await expect(fill('d/')).rejects.toMatchObject({ code: 'out-of-memory' });
});

it.each([
  [3, 'takes options such as'],
  [{ port: 1 }, "has no option 'port'"],
  [{ memoryLimit: 16 }, "from '1MiB' to '32GiB', not 16"],
  [{ memoryLimit: '33GiB' }, "from '1MiB' to '32GiB', not '33GiB'"],
  [{ memoryLimit: 'much' }, "not 'much'"],
  [{ nodes: 2 }, 'is 1, 3 or 5, not 2'],
])('refuses the options %j', async (options, message) => {
  await expect(startTestServer(options as object)).rejects.toThrow(message);
});

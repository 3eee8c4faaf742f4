/** The messages of `import`, `export` and `cache` for common mistakes, and for keys with control characters. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { afterAll, expect, it, onTestFinished } from 'vitest';
import { freePort, NodePlace, removeDirectory, runProgram, temporaryDirectory } from '../support/cluster.js';

const folder = temporaryDirectory();
afterAll(() => removeDirectory(folder));
const port = await freePort();
const run = (...args: string[]) => runProgram([...args, '--at', `127.0.0.1:${port}`]);

it('shows the expected format for a mistyped address, and hides its password', async () => {
  const { stderr, code } = await run('import', 'redis:/app:secret@127.0.0.1');
  expect(stderr).toBe("distributed: cannot import '***@127.0.0.1'; name a file, redis://… or rediss://…\n");
  expect(code).toBe(2);
});

it('explains that a component of the path is not a directory', async () => {
  const { stderr } = await run('import', join(import.meta.filename, 'keys'));
  expect(stderr).toMatch(/cannot read .*keys: a part of its path is not a directory/);
});

it('logs in to Redis as a user without a password, and escapes control characters in the error reply', async () => {
  let request = '';
  const redis = createServer((socket) =>
    socket.on('data', (bytes) => {
      request = bytes.toString();
      socket.write('-ERR \x1b[2J\r\n');
    }),
  );
  const redisPort = await freePort();
  await once(redis.listen(redisPort, '127.0.0.1'), 'listening');
  onTestFinished(() => void redis.close());
  const { stderr } = await run('import', `redis://app@127.0.0.1:${redisPort}`);
  expect.soft(request).toContain('AUTH\r\n$3\r\napp\r\n$0\r\n');
  expect(stderr).toContain('ERR \\u001b[2J');
});

it('escapes control characters in keys and values, and explains that a prefix is not a pattern', async () => {
  const node = new NodePlace({ id: 1, port, directory: join(folder, 'node'), args: [] });
  onTestFinished(() => node.kill());
  await node.start();
  const line = '{"key":"a\\u009b2J","value":"\\u007f"}\n';
  const path = join(folder, 'keys');
  writeFileSync(path, `${line}{"key":"b\\u009b2J","type":"graph"}`);
  expect.soft((await run('import', path)).stdout).toContain('(such as "b\\u009b2J")');
  const [all, none] = await Promise.all([run('export'), run('export', 'a*')]);
  expect.soft(all.stdout).toBe(line);
  expect(none.stderr).toContain('a prefix is not a pattern');
});

it('escapes control characters in the prefix of a cache', async () => {
  const node = new NodePlace({ id: 1, port, directory: join(folder, 'cache'), args: [] });
  onTestFinished(() => node.kill());
  await node.start();
  for (const args of [['add', 'a\x9b\u202e', '--yes'], ['list'], ['list', '--json']])
    expect((await run('cache', ...args)).stdout).toContain('"a\\u009b\\u202e"');
});

/** docs/guides/test-server.md and the README's lines, in a new project that has installed the package's tarball. */
import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { removeDirectory, runProgram, temporaryDirectory } from '../../support/cluster.js';
import { read, root } from '../../support/sources.js';
import { run } from './support.js';

const cwd = temporaryDirectory();
afterAll(() => removeDirectory(cwd));

beforeAll(async () => {
  cpSync(join(root, 'test/testing/test-server/project'), cwd, { recursive: true });
  const npm = async (...args: readonly string[]) => (await run('npm', [...args, '--ignore-scripts'], { cwd })).stdout;
  const tarball = (await npm('pack', root, '--silent')).trim();
  await npm('install', '--prefer-offline', '--no-audit', '--no-fund', `./${tarball}`);
}, 600_000);

const blocksOf = (page: string): string[] =>
  [...read(page).matchAll(/^```[jt]s\n(.*?)^```/gms)].map(([, code]) => code!);
const guide = blocksOf('docs/guides/test-server.md').join('\n');
const guideFor = (runner: string): string =>
  guide.replace('node:test', runner).replace(/\b(before|after)(?=[(,])/g, '$1All');

/** Saves a file, and runs it or a tool. Returns the output. The process has to end by itself, with success. */
async function outputOf(file: string, code: string, program = file, ...args: readonly string[]): Promise<string> {
  writeFileSync(join(cwd, file), code);
  const ended = await runProgram(args, { program, cwd, env: { NO_COLOR: '1', FORCE_COLOR: '0' }, deadlineMs: 300_000 });
  expect(ended.code, ended.stdout + ended.stderr).toBe(0);
  return ended.stdout + ended.stderr;
}

/** The argument of `useFakeTimers` that the page advises. */
const advised = (option: string): string =>
  new RegExp(`${option}: \\[.*?\\]`).exec(read('docs/guides/test-server.md'))![0];

const underFakeTimers = (runner: string, option: string): string => `
  test('fake timers', async () => {
    ${runner}.useFakeTimers({ ${advised(option)} });
    await (await startTestServer()).stop();
    await redis.set('a', '1', 'EX', 3000);
    await server.advanceTime(3_000_000);
    assert.equal(await redis.get('a'), null);
    const own = connect(server.addresses);
    await new Promise((resolve) => own.once('ready', resolve));
    await (await own.tryLock('lock')).release();
    await (await own.semaphore('permits', 2).tryAcquire()).release();
    await own.close();
    ${runner}.useRealTimers();
  });`;

it("the test-server guide's example passes under node:test", async () => {
  expect(await outputOf('app.test.mjs', guide, '--test', 'app.test.mjs')).toMatch(/ pass 3\n/);
});

it("the test-server guide's example passes under Vitest, as an ES module", async () => {
  const code = `import { vi } from 'vitest';\n${guideFor('vitest')}${underFakeTimers('vi', 'toFake')}`;
  const args = ['run', 'vitest.test.mjs', '--testTimeout=120000', '--hookTimeout=120000'];
  const output = await outputOf('vitest.test.mjs', code, 'node_modules/vitest/vitest.mjs', ...args);
  expect(output).toContain('4 passed (4)');
  expect(output).not.toMatch(/close timed out|Timeout terminating/);
});

it("the test-server guide's example passes under Jest, as CommonJS", async () => {
  const required = guideFor('@jest/globals').replace(/^import (.*) from (.*);/gm, 'const $1 = require($2);');
  const code = required + underFakeTimers('jest', 'doNotFake');
  const args = ['jest.test.js', '--testTimeout=120000', '--detectOpenHandles', '--cacheDirectory=.cache'];
  const output = await outputOf('jest.test.js', code, 'node_modules/jest/bin/jest.js', ...args);
  expect(output).toContain('4 passed, 4 total');
  expect(output).not.toContain('open handle');
});

// Apart from the guide, because Jest reports an open handle as soon as node-redis is loaded.
it.each([
  ['jest', 'doNotFake', ['node_modules/jest/bin/jest.js', '--cacheDirectory=.cache']],
  ['vi', 'toFake', ['node_modules/vitest/vitest.mjs', 'run', '--globals']],
])('node-redis works under the advised fake timers of %s', async (runner, option, [program, ...args]) => {
  const code = `test('fake timers', async () => {
    const server = await require('distributed/test').startTestServer();
    ${runner}.useFakeTimers({ ${advised(option)} });
    const client = await require('redis').createClient({ url: server.url }).connect();
    await client.ping();
    client.destroy();
    await server.stop();
  }, 120_000);`;
  expect(await outputOf('timers.test.js', code, program, ...args, 'timers.test.js')).toContain('1 passed');
});

it("stops a server leaked by an earlier Jest file but not the global setup's server, and supports await using", async () => {
  const typed = `import { startTestServer } from 'distributed/test';
    export async function disposed() { await using server = await startTestServer(); return server; }`;
  // Without the library esnext.disposable.
  const flags = ['--strict', '--module', 'nodenext', '--target', 'es2022', '--lib', 'es2022', 'using.cts'];
  expect(await outputOf('using.cts', typed, join(root, 'node_modules/typescript/bin/tsc'), ...flags)).toBe('');
  const start = "(await require('distributed/test').startTestServer()).address";
  writeFileSync(join(cwd, 'setup.js'), `module.exports = async () => { process.env.SHARED = ${start}; };`);
  const code = `const fs = require('node:fs');
    const { Client } = require('distributed/client');
    const serves = (address) => Client.connect(address).then((client) => !client.close(), () => false);
    test('forgets', async () => {
      const own = ${start};
      jest.resetModules();
      await expect((await require('./using.cjs').disposed()).reset()).rejects.toThrow('has stopped');
      while (fs.existsSync('earlier') && (await serves(fs.readFileSync('earlier', 'utf8'))))
        await new Promise((wake) => setTimeout(wake, 100));
      expect([await serves(own), await serves(process.env.SHARED)]).toEqual([true, true]);
      fs.writeFileSync('earlier', own);
    }, 120_000);`;
  writeFileSync(join(cwd, 'forgets-1.test.js'), code);
  const args = ['forgets-', '--runInBand', '--globalSetup=./setup.js', '--cacheDirectory=.cache'];
  expect(await outputOf('forgets-2.test.js', code, 'node_modules/jest/bin/jest.js', ...args)).toContain('2 passed');
});

it("the README's test-server example runs", async () => {
  const shown = blocksOf('README.md').find((code) => code.includes('startTestServer'));
  const code = shown!.replace('await redis.quit', "console.log(await redis.get('session')); $&");
  expect(await outputOf('readme.mjs', code)).toBe('null\n');
});

it("the server's options type-check with both Redis clients, which fail over from a killed or frozen leader", async () => {
  const code = `import { ioredisOptions, nodeRedisOptions } from 'distributed/client';
    import { startTestServer } from 'distributed/test';
    import { Redis } from 'ioredis';
    import { createSentinel } from 'redis';
    const server = await startTestServer({ nodes: 3 });
    const io = new Redis(ioredisOptions(server.addresses)).on('error', () => {});
    const sentinel = createSentinel(nodeRedisOptions(server.addresses)).on('error', () => {});
    const pause = () => new Promise<void>((wake) => setTimeout(wake, 50));
    while (!(await sentinel.connect().catch(pause)));
    for (const fail of [server.killLeader, server.freezeLeader]) {
      await fail();
      for (const write of [() => io.incr('n'), () => sentinel.incr('n')]) while (!(await write().catch(pause)));
      await server.restart();
    }
    console.log('done');
    process.exit(0);`;
  const flags = ['--strict', '--skipLibCheck', '--module', 'nodenext', '--target', 'es2023', 'typed.mts'];
  expect(await outputOf('typed.mts', code, join(root, 'node_modules/typescript/bin/tsc'), ...flags)).toBe('');
  expect(await outputOf('typed-main.mjs', "import './typed.mjs';")).toContain('done\n');
});

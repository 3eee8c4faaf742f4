/** What differs on Windows, tested on any system by substituting the platform's name, paths and file errors. */
import { execFileSync } from 'node:child_process';
import * as fs from 'node:fs';
import { join, win32 } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterEach, expect, it, onTestFinished, vi } from 'vitest';
import { Supervisor } from '../src/cli/serve/supervisor.js';
import { freePort, runProgram, temporaryDirectory } from './support/cluster.js';

const root = fileURLToPath(new URL('..', import.meta.url));
const script = (name: string) => import(join(root, 'scripts', name));
const runOn = (value: NodeJS.Platform) => Object.defineProperty(process, 'platform', { value });
const { platform } = process;

afterEach(() => {
  runOn(platform);
  for (const name of ['node:fs', 'node:path']) vi.doUnmock(name);
  vi.unstubAllEnvs();
  vi.resetModules();
});

it('the build recognizes its outputs among the files of dist/', async () => {
  const native = (path: string) => path.replaceAll('\\', '/');
  vi.doMock('node:path', () => ({ ...win32 }));
  vi.doMock('node:fs', () => ({
    existsSync: (path: string) => fs.existsSync(native(path)),
    readdirSync: (path: string) => fs.readdirSync(native(path), { withFileTypes: true }),
  }));
  const { filesUnder, outputsOf } = await script('stamp.mjs');
  const outputs: string[] = ['program', 'commonjs', 'tools'].flatMap((build) => outputsOf(root, build));
  for (const paths of [outputs, filesUnder(root, 'dist')]) expect(paths).toContain('dist/cli/main.js');
  expect(outputs.filter((path) => /\\|ui\/page/.test(path))).toEqual([]);
});

it('scripts start npm without npm.cmd, which needs a shell', async () => {
  const { npmCommand } = await script('packages.mjs');
  const folder = join(temporaryDirectory(), 'Program Files');
  const cli = join(folder, 'node_modules/npm/bin/npm-cli.js');
  fs.mkdirSync(join(cli, '..'), { recursive: true });
  fs.writeFileSync(cli, '');
  runOn('win32');
  vi.stubEnv('npm_execpath', undefined).stubEnv('PATH', folder);
  expect(npmCommand(['pack', 'a b'])).toEqual([process.execPath, [cli, 'pack', 'a b']]);
});

it('a checkout with core.autocrlf changes no byte', () => {
  const cwd = temporaryDirectory();
  const git = (...args: string[]) => execFileSync('git', ['-c', 'core.autocrlf=true', ...args], { cwd, stdio: 'pipe' });
  const files = Object.entries({ 'start.sh': '#!/bin/sh\nexit\n', 'format.backup': '+OK\r\n' });
  fs.copyFileSync(join(root, '.gitattributes'), join(cwd, '.gitattributes'));
  for (const [name, text] of files) fs.writeFileSync(join(cwd, name), text);
  git('init');
  git('add', '.');
  git('checkout-index', '--all', '--prefix=copy/');
  for (const [name, text] of files) expect(fs.readFileSync(join(cwd, 'copy', name), 'utf8')).toBe(text);
});

it('lock fails on Windows before it connects', async () => {
  const nodeArgs = ['--import', 'data:text/javascript,Object.defineProperty(process,"platform",{value:"win32"})'];
  const args = ['lock', 'job', '--at', `127.0.0.1:${await freePort()}`, '--', 'true'];
  const run = await runProgram(args, { nodeArgs, deadlineMs: 60_000 });
  expect(run).toMatchObject({ code: 125, stderr: expect.stringMatching(/not available on Windows.*withLock/) });
});

it('the supervisor refuses to freeze a node, which keeps running', async () => {
  const silent = { logLevel: 'error', ready() {}, log() {}, unavailable() {} } as const;
  const program = join(root, 'dist/cli/main.js');
  const supervisor = new Supervisor({ ...silent, program, ports: [await freePort()], dataDir: temporaryDirectory() });
  onTestFinished(() => supervisor.stop());
  await supervisor.start();
  runOn('win32');
  expect(() => supervisor.control(1, 'freeze')).toThrow(/Windows.*Kill/);
  expect(supervisor.stateOf(1)).toBe('running');
});

it.each([
  ['win32', ['EPERM', 'EBUSY', 'EACCES'], 4, 'done'],
  ['win32', Array<string>(100).fill('EPERM'), 12, 'io'],
  ['win32', ['ENOENT'], 1, 'missing'],
  ['linux', ['EPERM'], 1, 'io'],
] as const)('file operations retry only sharing violations, for a bounded time: %s %#', async (system, codes, calls, end) => {
  let count = 0;
  const nextError = () => {
    const code = codes[count++];
    return code && Object.assign(new Error(code), { code });
  };
  const call = () => {
    const error = nextError();
    if (error) throw error;
  };
  const unlink = (_path: string, done: (error: unknown) => void) => done(nextError());
  vi.doMock('node:fs', () => ({ ...fs, renameSync: call, unlinkSync: call, rmdirSync: call, openSync: call, unlink }));
  runOn(system);
  const disk = (await import('../src/shared/env/real-disk.js')).realDisk();
  for (const operation of [
    async () => disk.rename('a', 'b'),
    async () => disk.unlink('a'),
    async () => disk.rmdir('a'),
    async () => void disk.open('a'),
    () => new Promise<void>((resolve, reject) => disk.remove('a', (error) => (error ? reject(error) : resolve()))),
  ]) {
    count = 0;
    expect([(await operation().catch(({ code }) => code)) ?? 'done', count], `${operation}`).toEqual([end, calls]);
  }
});

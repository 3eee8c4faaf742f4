/** What a user gets: the package, installed in each way that npm offers, and `npm start` on a new clone. */
import { execFile, execFileSync, spawn, spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { gzipSync } from 'node:zlib';
import { afterEach, describe, expect, it } from 'vitest';
import { request } from '../redis/fixtures.js';
import { RespConnection } from '../redis/play.js';
import { freePort, removeDirectory, temporaryDirectory, until } from '../support/cluster.js';
import { exchange } from '../support/line-client.js';

const root = fileURLToPath(new URL('../..', import.meta.url));
const folders: string[] = [];
const ended: (() => Promise<unknown>)[] = [];
afterEach(async () => {
  for (const end of ended.splice(0)) await end();
  for (const folder of folders.splice(0)) removeDirectory(folder);
});

function folder(): string {
  folders.push(temporaryDirectory());
  return folders.at(-1)!;
}

/** npm passes its settings on to its scripts, and an npm for another directory must not see them. */
const cleanEnv = (): NodeJS.ProcessEnv =>
  Object.fromEntries(
    Object.entries(process.env).filter(([name]) => !/^(npm_|INIT_CWD$|NODE_ENV$|DISTRIBUTED_)/.test(name)),
  );

/** The output of npm; with `--json` only that. */
async function npm(cwd: string, ...args: readonly string[]): Promise<string> {
  const { stdout, stderr } = await promisify(execFile)('npm', args, {
    cwd,
    env: cleanEnv(),
    maxBuffer: 1 << 26,
  });
  return args.includes('--json') ? stdout : stdout + stderr;
}

interface Running {
  stdout: string;
  stderr: string;
  exitCode: number | null | undefined;
  signal(name: NodeJS.Signals): void;
  readonly exited: Promise<number | null>;
}

/** Runs a command in a process group of its own, which is killed at the end of the test. */
function run(command: string, args: readonly string[], cwd: string): Running {
  const child = spawn(command, args, {
    cwd,
    env: cleanEnv(),
    stdio: ['ignore', 'pipe', 'pipe'],
    detached: true,
  });
  const exited = new Promise<number | null>((resolve) => child.once('close', resolve));
  const running: Running = {
    stdout: '',
    stderr: '',
    exitCode: undefined,
    signal: (name) => {
      if (running.exitCode === undefined) process.kill(-child.pid!, name);
    },
    exited,
  };
  for (const name of ['stdout', 'stderr'] as const)
    child[name].on('data', (data) => {
      running[name] += String(data);
    });
  void exited.then((code) => {
    running.exitCode = code;
  });
  ended.push(async () => {
    running.signal('SIGKILL');
    await exited;
  });
  return running;
}

/** The files of a clone: those that git knows, with their present content. */
function makeClone(): string {
  const clone = folder();
  const files = execFileSync('git', ['ls-files', '-z'], {
    cwd: root,
    encoding: 'utf8',
  }).split('\0');
  for (const path of files.filter((file) => file !== '' && existsSync(join(root, file)))) {
    mkdirSync(dirname(join(clone, path)), { recursive: true });
    cpSync(join(root, path), join(clone, path));
  }
  return clone;
}

/**
 * A clone with the kernel of this one, which is most of a build. Its stamp proves that the sources are the same. The
 * installation from git runs the same script without it, and so does `npm start`.
 */
function makeCloneWithKernel(): string {
  const clone = makeClone();
  for (const name of ['release.wasm', 'release.wat', 'release.stamp.json', 'numbers'])
    cpSync(join(root, 'build', name), join(clone, 'build', name), {
      recursive: true,
    });
  return clone;
}

/** Makes a repository with one commit of these files. Returns its address for npm. */
function makeRepository(): string {
  const clone = makeClone();
  const git = (...args: readonly string[]) => execFileSync('git', args, { cwd: clone });
  git('init', '--quiet');
  git('add', '--all');
  git('-c', 'user.name=test', '-c', 'user.email=test@example.org', 'commit', '--quiet', '--message', 'all');
  return `git+file://${clone}`;
}

async function makeTarball(): Promise<string> {
  const there = folder();
  const packed = JSON.parse(await npm(makeCloneWithKernel(), 'pack', '--json', '--pack-destination', there)) as {
    filename: string;
    files: { path: string }[];
  }[];
  const paths = packed[0]!.files.map((file) => file.path);
  for (const path of [
    'dist/cli/main.js',
    'dist/client/client.d.ts',
    'build/release.wasm',
    'deploy/distributed-backup.service',
    'deploy/distributed.service',
    'README.md',
    'LICENSE',
  ])
    expect(paths).toContain(path);
  expect(
    paths.filter(
      (path) =>
        !/^(dist\/|docs\/|deploy\/(helm|monitoring)\/|deploy\/(haproxy\.cfg|distributed(-backup)?\.service)$|(ARCHITECTURE|CHANGELOG|CONTRIBUTING|OLDER-RELEASES)\.md$|build\/release\.wasm$|scripts\/(distributed|node-version)\.mjs$|README\.md$|LICENSE$|package\.json$)/.test(
          path,
        ),
    ),
  ).toEqual([]);
  return join(there, packed[0]!.filename);
}

/** The links in the pages of an installed package that lead to no file. */
function brokenLinks(installed: string): string[] {
  const docs = readdirSync(join(installed, 'docs'), {
    recursive: true,
    encoding: 'utf8',
  })
    .filter((name) => name.endsWith('.md'))
    .map((name) => join('docs', name));
  return ['README.md', 'ARCHITECTURE.md', 'CHANGELOG.md', 'CONTRIBUTING.md', 'OLDER-RELEASES.md', ...docs].flatMap(
    (page) =>
      [...readFileSync(join(installed, page), 'utf8').matchAll(/\]\(([^)#:]+)(?:#[^)]*)?\)/g)]
        .map(([, path]) => join(dirname(page), path!))
        .filter((path) => !existsSync(join(installed, path))),
  );
}

/** A program in TypeScript that uses the exports of the package. */
const typedProgram = `
import { Client, connect, type Reply } from 'distributed/client';
import { sessionStore } from 'distributed/session';
import { type SimCluster, simulate } from 'distributed/sim';
const client = await Client.connect('127.0.0.1:8080');
export const text: string | undefined = (await client.get('a'))?.toString('hex');
export const reply: Reply = await client.command('GET', new Uint8Array(3));
sessionStore(connect(), { ttlMs: 1 }).destroy('id');
await simulate({ seed: 7 }, async (cluster: SimCluster) => cluster.sleep(1));
`;

/** Checks the program with a compiler, with the types of Node.js or without. Returns the errors. */
function typeErrors(there: string, compiler: string, types: readonly string[]): string {
  writeFileSync(join(there, 'program.ts'), typedProgram);
  const compilerOptions = {
    strict: true,
    module: 'nodenext',
    target: 'es2023',
    skipLibCheck: false,
    noEmit: true,
    types,
  };
  writeFileSync(join(there, 'tsconfig.json'), JSON.stringify({ compilerOptions, files: ['program.ts'] }));
  const tsc = join(root, 'node_modules', compiler, 'bin/tsc');
  return spawnSync(process.execPath, [tsc, '-p', there], { encoding: 'utf8' }).stdout;
}

/** The program serves the page, the licences of its libraries, and the key `a`. */
async function expectPage(program: Running): Promise<void> {
  await until('it serves the page', 240_000, () => program.exitCode !== undefined || /http:\S+\n/.test(program.stdout));
  expect(program.stdout, program.stderr).toContain('web page at http:');
  const url = /http:\S+/.exec(program.stdout)![0];
  const text = async (path: string, init?: RequestInit) => (await fetch(url + path, init)).text();
  expect(await text('')).toContain('./page.js');
  expect(await text('licenses.md')).toMatch(/preact[\s\S]*uplot/);
  const page = await Promise.all(['', 'page.js', 'page.css'].map((path) => text(path)));
  expect(gzipSync(page.join('')).length).toBeLessThan(100_000);
  const request = { method: 'POST', body: '{"key":"a"}' };
  await until('it shows the key', 30_000, async () => (await text('api/value', request)).includes('"text":"b"'));
}

describe('the package', () => {
  it.each([
    ['tarball of a clone', makeTarball, [[], ['node']]],
    ['git repository', makeRepository, [[], ['node']]],
    // npm only links a directory. So a program that lists the types of Node.js has to install them itself.
    ['folder of a clone', makeCloneWithKernel, [[]]],
  ])('runs a node and a program when it is installed from a %s', { timeout: 600_000 }, async (_, make, lists) => {
    const there = folder();
    writeFileSync(join(there, 'package.json'), '{ "private": true, "type": "module" }');
    const flags = ['--omit=dev', '--prefer-offline', '--no-audit', '--no-fund'];
    const output = await npm(there, 'install', ...flags, await make());
    expect(output).not.toContain('msgpackr');
    expect(existsSync(join(there, 'node_modules/typescript'))).toBe(false);
    expect(existsSync(join(there, 'node_modules/msgpackr-extract'))).toBe(false);
    expect(brokenLinks(join(there, 'node_modules/distributed'))).toEqual([]);

    const port = await freePort();
    const node = run(join(there, 'node_modules/.bin/distributed'), ['--port', `${port}`], there);
    await until('it is ready', 30_000, () => node.exitCode !== undefined || node.stdout.includes('\n'));
    expect(node.stdout).toBe(`node 1 ready on 127.0.0.1:${port}\n`);
    await until('it serves', 15_000, async () => {
      const { text } = await exchange(port, ['SET a b\nGET a\n']);
      return text === 'OK\n"b"\n';
    });
    const program = `
      import { Client } from 'distributed/client';
      const client = await Client.connect('127.0.0.1:${port}');
      console.log(String(await client.get('a')));
      client.close();
    `;
    expect(
      execFileSync(process.execPath, ['--input-type=module', '-e', program], {
        cwd: there,
        encoding: 'utf8',
      }),
    ).toBe('b\n');
    // The CommonJS build, as Jest and older versions of Node.js load it.
    const common = `require('distributed/sim');
      require('distributed/session');
      require('distributed').startNode({ dataDir: 'embedded', port: 0, log() {} }).then((node) => node.stop());`;
    execFileSync(process.execPath, ['--no-experimental-require-module', '-e', common], { cwd: there });
    const redis = new RespConnection(port);
    redis.send(request('EVAL', "for i = 1, 3e6 do end return 'on a thread'", '0'));
    expect(await redis.reply()).toContain('on a thread');
    redis.close();
    await expectPage(run(join(there, 'node_modules/.bin/distributed'), ['ui', '--at', `127.0.0.1:${port}`], there));
    node.signal('SIGTERM');
    expect(await node.exited).toBe(0);

    for (const compiler of ['typescript', 'typescript6'])
      for (const types of lists) expect(typeErrors(there, compiler, types), compiler).toBe('');
  });
});

describe('a fresh clone', () => {
  it('npm start runs three nodes until Ctrl-C, does not rebuild on the next start, and builds the web UI for --ui', {
    timeout: 600_000,
  }, async () => {
    const clone = makeClone();
    const ports = [await freePort(), await freePort(), await freePort()];
    const start = run('npm', ['start', '--', '--ports', ports.join(',')], clone);
    const isReady = () => ports.every((port) => start.stdout.includes(`ready on 127.0.0.1:${port}\n`));
    await until('three nodes are ready', 240_000, () => start.exitCode !== undefined || isReady()).catch(() => {});
    expect(isReady(), start.stderr).toBe(true);
    await until('it serves', 15_000, async () => {
      const { text } = await exchange(ports[2]!, ['SET a b\nGET a\n']);
      return text === 'OK\n"b"\n';
    });
    // Like a terminal: the whole group gets the signal, and npm passes it on again.
    start.signal('SIGINT');
    await start.exited;
    expect(execFileSync('ps', ['-eo', 'args='], { encoding: 'utf8' })).not.toContain(
      `--data-dir ${join('data', 'up', 'node-1')} --peers 1=127.0.0.1:${ports[0]}`,
    );
    expect(start.stderr).not.toContain('died');
    const forPage = [
      'dist/apps/ui/page',
      'dist/cjs',
      'build/tools',
      ...['vite', 'preact', 'uplot', 'playwright-core'].map((name) => `node_modules/${name}`),
    ];
    expect(forPage.filter((path) => existsSync(join(clone, path)))).toEqual([]);
    const again = await promisify(execFile)(process.execPath, ['scripts/prepare.mjs', '--runtime'], { cwd: clone });
    expect(again.stdout + again.stderr).toBe('');
    const withPage = run('npm', ['start', '--', '--ui', '--ports', ports.join(',')], clone);
    await expectPage(withPage);
    withPage.signal('SIGINT');
    await withPage.exited;
  });
});

/**
 * scripts/prepare.mjs on a small project of its own, with the real lock, stamps, constants, npm and tsc, and builds of
 * the kernel and the page that only write files.
 */

import { execFile, spawn } from 'node:child_process';
import {
  appendFileSync,
  copyFileSync,
  cpSync,
  existsSync,
  mkdirSync,
  readFileSync,
  rmSync,
  statSync,
  symlinkSync,
  utimesSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { numberTables } from '../../scripts/stamp.mjs';
import { removeDirectory, temporaryDirectory, until } from '../support/cluster.js';

const root = fileURLToPath(new URL('../..', import.meta.url));
const folders: string[] = [];
afterEach(() => {
  vi.unstubAllEnvs();
  for (const folder of folders.splice(0)) removeDirectory(folder);
});

/** Notes the targets of each run, and makes the outputs that asconfig.json names. */
const kernelBuild = `
import { appendFileSync, writeFileSync } from 'node:fs';
const targets = process.argv.slice(2);
appendFileSync('runs', targets + '\\n');
for (const name of targets) for (const ending of ['.wasm', '.wat']) writeFileSync('build/' + name + ending, 'made');
`;

const pageBuild = `
import { mkdirSync, writeFileSync } from 'node:fs';
mkdirSync('dist/apps/ui/page', { recursive: true });
for (const name of ['index.html', 'page.js', 'page.css', 'licenses.md']) writeFileSync('dist/apps/ui/page/' + name, 'made');
`;

const bundleBuild = `
import { mkdirSync, writeFileSync } from 'node:fs';
import { bundleEntryFiles } from './stamp.mjs';
mkdirSync('dist/bundle', { recursive: true });
for (const path of bundleEntryFiles) writeFileSync(path, 'made');
`;

const mainFile = `
declare const console: { log(value: unknown): void };
export const answer: number = 42;
console.log(answer);
`;

function project(): string {
  const folder = temporaryDirectory();
  folders.push(folder);
  for (const path of ['scripts', 'src/cli', 'src/apps/ui/page', 'assembly', 'tools'])
    mkdirSync(join(folder, path), { recursive: true });
  for (const name of [
    'distributed',
    'node-version',
    'prepare',
    'make-ready',
    'packages',
    'build',
    'lock',
    'stamp',
    'numbers',
  ])
    copyFileSync(join(root, `scripts/${name}.mjs`), join(folder, `scripts/${name}.mjs`));
  for (const path of [
    'package.json',
    'package-lock.json',
    'tools/tsconfig.json',
    'src/shared/protocol/needs.ts',
    ...numberTables,
  ])
    cpSync(join(root, path), join(folder, path));
  const { compilerOptions } = JSON.parse(readFileSync(join(root, 'tsconfig.json'), 'utf8'));
  // Without the types of Node.js, which take most of the time.
  const few = { ...compilerOptions, types: [], lib: ['ES2023'] };
  writeFileSync(join(folder, 'tsconfig.json'), JSON.stringify({ compilerOptions: few, include: ['src'] }));
  const target = (name: string) => ({ outFile: `build/${name}.wasm`, textFile: `build/${name}.wat` });
  const targets = { release: target('release'), debug: target('debug') };
  writeFileSync(join(folder, 'asconfig.json'), JSON.stringify({ targets }));
  writeFileSync(join(folder, 'scripts/build-kernel.mjs'), kernelBuild);
  writeFileSync(join(folder, 'scripts/build-page.mjs'), pageBuild);
  writeFileSync(join(folder, 'scripts/build-bundle.mjs'), bundleBuild);
  writeFileSync(join(folder, 'src/cli/main.ts'), mainFile);
  writeFileSync(join(folder, 'tools/tool.ts'), "export { answer } from '../src/cli/main.js';\n");
  writeFileSync(join(folder, 'assembly/index.ts'), '// nothing\n');
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  return folder;
}

const ofMsgpackr = ['msgpackr', 'msgpackr-extract', 'node-gyp-build-optional-packages', 'detect-libc'];

/** Leaves only these packages in the project, with their builds for each system. All of them take long to install. */
function keepPackages(folder: string, names: readonly string[]): void {
  const only = (all: object, isKept: (name: string) => boolean) =>
    Object.fromEntries(Object.entries(all).filter(([name]) => isKept(name)));
  const read = (path: string) => JSON.parse(readFileSync(join(folder, path), 'utf8'));
  const [manifest, lock] = [read('package.json'), read('package-lock.json')];
  for (const lists of [manifest, lock.packages['']])
    for (const list of ['dependencies', 'devDependencies', 'peerDependencies'])
      lists[list] = only(lists[list], (name) => names.includes(name));
  const isKept = (path: string) => path === '' || names.includes(/^node_modules\/@?([^/]+)/.exec(path)![1]!);
  writeFileSync(join(folder, 'package.json'), JSON.stringify(manifest));
  writeFileSync(join(folder, 'package-lock.json'), JSON.stringify({ ...lock, packages: only(lock.packages, isKept) }));
}

interface Run {
  readonly code: number | null;
  readonly text: string;
}

function prepare(folder: string, ...flags: readonly string[]): Promise<Run> {
  return script(folder, 'prepare', ...flags);
}

function script(folder: string, name: string, ...args: readonly string[]): Promise<Run> {
  const child = spawn(process.execPath, [join(folder, `scripts/${name}.mjs`), ...args], {
    cwd: folder,
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let text = '';
  child.stdout.on('data', (data) => {
    text += `stdout: ${String(data)}`;
  });
  child.stderr.on('data', (data) => {
    text += String(data);
  });
  return new Promise((resolve) => child.once('close', (code) => resolve({ code, text })));
}

/** The targets of each build of the kernel. */
const kernels = (folder: string): string[] =>
  existsSync(join(folder, 'runs')) ? readFileSync(join(folder, 'runs'), 'utf8').trimEnd().split('\n') : [];

/** The output of a complete build, sorted and without its times. */
const built = [
  'build: compiled TypeScript',
  'build: compiled the kernel (release, debug)',
  'build: compiled the page',
  'build: compiling TypeScript',
  'build: compiling the kernel (release, debug)',
  'build: compiling the page',
  'prepare: building',
];
const linesOf = ({ text }: Run): string[] =>
  text
    .replace(/ in \d+\.\d s$/gm, '')
    .trimEnd()
    .split('\n')
    .sort();

describe('prepare', () => {
  it('builds what is missing, and then does nothing', async () => {
    const folder = project();
    const first = await prepare(folder);
    expect(linesOf(first)).toEqual(built);
    expect(first.code).toBe(0);
    expect(await prepare(folder)).toEqual({ code: 0, text: '' });
    expect(kernels(folder)).toEqual(['release,debug']);
  });

  it('skips the debug kernel with --runtime, and rebuilds no kernel after a TypeScript change', async () => {
    const folder = project();
    expect((await prepare(folder, '--runtime')).code).toBe(0);
    expect(await prepare(folder, '--runtime')).toMatchObject({ code: 0, text: '' });
    expect(existsSync(join(folder, 'dist/cli/main.js'))).toBe(true);
    await prepare(folder);
    expect(kernels(folder)).toEqual(['release', 'debug']);
    appendFileSync(join(folder, 'src/cli/main.ts'), 'export const more = 43;\n');
    await prepare(folder);
    expect(readFileSync(join(folder, 'dist/cli/main.js'), 'utf8')).toContain('43');
    expect(kernels(folder)).toEqual(['release', 'debug']);
  });

  it('builds the web UI and the CommonJS library only on request, as separate steps', async () => {
    const folder = project();
    await prepare(folder, '--runtime');
    const extras = () => ['dist/apps/ui/page', 'dist/cjs'].map((path) => existsSync(join(folder, path)));
    expect(extras()).toEqual([false, false]);
    const ofPage = ['build: compiled the page', 'build: compiling the page', 'prepare: building'];
    expect(linesOf(await prepare(folder, '--page'))).toEqual(ofPage);
    writeFileSync(join(folder, 'src/apps/ui/page/main.tsx'), '// new\n');
    expect(linesOf(await prepare(folder, '--page'))).toEqual(ofPage);
    appendFileSync(join(folder, 'src/cli/main.ts'), '// changed\n');
    await prepare(folder, '--runtime');
    expect(await prepare(folder, '--page')).toMatchObject({ code: 0, text: '' });
    await prepare(folder, '--package');
    expect(extras()).toEqual([true, true]);
    // Once there is a library, it follows the program.
    appendFileSync(join(folder, 'src/cli/main.ts'), '// changed again\n');
    await prepare(folder, '--runtime');
    expect(await prepare(folder, '--package')).toMatchObject({ code: 0, text: '' });
  });

  it('never leaves an outdated bundle for the program to start', async () => {
    const folder = project();
    const hasBundle = () => existsSync(join(folder, 'dist/bundle/cli-start.js'));
    await prepare(folder, '--tools');
    expect(hasBundle()).toBe(true);
    appendFileSync(join(folder, 'src/cli/main.ts'), '// changed\n');
    await prepare(folder, '--runtime');
    expect(hasBundle()).toBe(false);
    await prepare(folder, '--package');
    rmSync(join(folder, 'dist/cli/main.js'));
    await prepare(folder, '--package');
    expect(hasBundle()).toBe(true);
  });

  it('builds the tools only with --tools, outside dist/, and makes them import from dist/', async () => {
    const folder = project();
    await prepare(folder, '--runtime');
    expect(existsSync(join(folder, 'build/tools'))).toBe(false);
    expect((await prepare(folder, '--tools')).code).toBe(0);
    expect(readFileSync(join(folder, 'build/tools/tool.js'), 'utf8')).toContain("from '../../dist/cli/main.js'");
    expect(existsSync(join(folder, 'build/src'))).toBe(false);
    expect(await prepare(folder, '--tools')).toMatchObject({ code: 0, text: '' });
  });

  it('rebuilds the kernel after a change of a table only if its constants have changed', async () => {
    const folder = project();
    const prepareAfter = async (table: string, line: string) => {
      appendFileSync(join(folder, `src/shared/protocol/${table}.ts`), line);
      expect(await prepare(folder, '--runtime')).toMatchObject({ code: 0 });
      return kernels(folder);
    };
    await prepare(folder, '--runtime');
    expect(await prepareAfter('redis-rows/others', 'export const unused = 1;')).toEqual(['release']);
    expect(await prepareAfter('data-versions', 'export const NEW_VERSION = 99;')).toEqual(['release', 'release']);
    expect(readFileSync(join(folder, 'build/numbers/format.ts'), 'utf8')).toContain('NEW_VERSION: u64 = 99');
  });

  it.each([
    ['prepare', '--runtime'],
    ['build', 'release'],
  ])('%s %s restores missing constants', async (name, arg) => {
    const folder = project();
    await prepare(folder, '--runtime');
    rmSync(join(folder, 'build/numbers/line.ts'));
    await script(folder, name, arg);
    expect(existsSync(join(folder, 'build/numbers/line.ts'))).toBe(true);
    expect(await prepare(folder, '--runtime')).toEqual({ code: 0, text: '' });
  });

  it('rebuilds if the content of a source or output has changed, but not if only its modification time has', async () => {
    const folder = project();
    await prepare(folder);
    utimesSync(join(folder, 'src/cli/main.ts'), new Date(), new Date());
    utimesSync(join(folder, 'assembly/index.ts'), new Date(), new Date());
    expect(await prepare(folder)).toMatchObject({ code: 0, text: '' });
    appendFileSync(join(folder, 'assembly/index.ts'), '// something\n');
    await prepare(folder);
    expect(kernels(folder)).toEqual(['release,debug', 'release,debug']);
    writeFileSync(join(folder, 'build/debug.wasm'), 'half of it');
    await prepare(folder);
    expect(kernels(folder).at(-1)).toBe('debug');
    rmSync(join(folder, 'dist/cli/main.js'));
    await prepare(folder);
    expect(existsSync(join(folder, 'dist/cli/main.js'))).toBe(true);
    writeFileSync(join(folder, 'src/more.ts'), 'export const more = 1;\n');
    await prepare(folder);
    expect(existsSync(join(folder, 'dist/more.js'))).toBe(true);
    rmSync(join(folder, 'src/more.ts'));
    await prepare(folder);
    expect(existsSync(join(folder, 'dist/more.js'))).toBe(false);
  });

  it('runs automatically at program start only in an unbuilt clone', async () => {
    const folder = project();
    const program = () => script(folder, 'distributed', '--port', '1');
    const first = await program();
    expect(first.text).toMatch(/^prepare: building\n[\s\S]*stdout: 42\n$/);
    expect(first.code).toBe(0);
    expect(kernels(folder)).toEqual(['release']);
    appendFileSync(join(folder, 'src/cli/main.ts'), '// changed\n');
    expect(await program()).toMatchObject({ code: 0, text: 'stdout: 42\n' });
    // The build ended after it had compiled the TypeScript.
    rmSync(join(folder, 'build/release.wasm'));
    expect((await program()).text).toMatch(/^prepare: building\n[\s\S]*stdout: 42\n$/);
  });

  it('fails if the build fails, and tries again the next time', async () => {
    const folder = project();
    writeFileSync(join(folder, 'src/cli/main.ts'), 'export const answer: number = "42";\n');
    for (const _ of [1, 2]) {
      const { code, text } = await prepare(folder);
      expect(code).toBe(1);
      expect(text).toContain('error TS2322');
      expect(text).toContain('build: tsc failed (exit code 2)\nprepare: failed: building (exit code 1)\n');
    }
  });

  it('fails if an output is missing although the compiler reported no error', async () => {
    const folder = project();
    writeFileSync(join(folder, 'scripts/build-kernel.mjs'), '');
    const { code, text } = await prepare(folder);
    expect(code).toBe(1);
    expect(text).toContain('build: build/release.wasm was not made\n');
  });

  it('waits if another process prepares the clone, and then has nothing to do', async () => {
    const folder = project();
    const runs = await Promise.all([prepare(folder), prepare(folder), prepare(folder)]);
    expect(runs.map(({ code }) => code)).toEqual([0, 0, 0]);
    expect(kernels(folder)).toHaveLength(1);
    expect(runs.map(({ text }) => text).join('')).toMatch(
      /prepare: waiting for process \d+, which is doing the same\n/,
    );
    expect(existsSync(join(folder, '.cache/prepare.lock'))).toBe(false);
  });

  it('breaks the lock of a killed process, even if another process has its pid now', async () => {
    const folder = project();
    const child = spawn(process.execPath, ['-e', '']);
    await new Promise((resolve) => child.once('exit', resolve));
    for (const owner of [`${child.pid} 1`, `${process.pid} 1`]) {
      mkdirSync(join(folder, '.cache'), { recursive: true });
      writeFileSync(join(folder, '.cache/prepare.lock'), owner);
      appendFileSync(join(folder, 'assembly/index.ts'), '// once more\n');
      const { code, text } = await prepare(folder);
      expect(code).toBe(0);
      expect(text).toMatch(/^prepare: building\n/);
    }
    expect(kernels(folder)).toHaveLength(2);
  });

  it('does not break the lock while its owner is alive', async () => {
    const folder = project();
    const lock = join(folder, '.cache/prepare.lock');
    const stat = readFileSync(`/proc/${process.pid}/stat`, 'utf8');
    mkdirSync(join(folder, '.cache'), { recursive: true });
    writeFileSync(lock, `${process.pid} ${stat.slice(stat.lastIndexOf(')') + 2).split(' ')[19]}`);
    const child = spawn(process.execPath, [join(folder, 'scripts/prepare.mjs')], {
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    let text = '';
    child.stderr.on('data', (data) => {
      text += String(data);
    });
    const exited = new Promise((resolve) => child.once('exit', resolve));
    await until('it waits', 10_000, () => text.includes(`waiting for process ${process.pid},`));
    expect(kernels(folder)).toEqual([]);
    rmSync(lock);
    expect(await exited).toBe(0);
    expect(kernels(folder)).toHaveLength(1);
  });

  it('installs what package-lock.json lists if node_modules is missing or different', async () => {
    const folder = project();
    keepPackages(folder, ['commander', 'typescript', ...ofMsgpackr]);
    rmSync(join(folder, 'node_modules'));
    // The build needs packages that npm leaves out for production.
    vi.stubEnv('NODE_ENV', 'production');
    const { code, text } = await prepare(folder);
    expect(code).toBe(0);
    expect(text).toMatch(/^prepare: installing dependencies\n[\s\S]*prepare: building\n/);
    expect(text).not.toContain('stdout: ');
    expect(await prepare(folder)).toMatchObject({ code: 0, text: '' });
    rmSync(join(folder, 'node_modules/commander'), { recursive: true });
    expect((await prepare(folder)).text).toMatch(/^prepare: installing dependencies\n/);
    expect(existsSync(join(folder, 'node_modules/commander/package.json'))).toBe(true);
  });

  it('installs only the compilers with --runtime, and adds missing packages and test packages when they are needed', async () => {
    const folder = project();
    const has = (name: string) => existsSync(join(folder, 'node_modules', name, 'package.json'));
    rmSync(join(folder, 'node_modules'));
    const lockfile = readFileSync(join(folder, 'package-lock.json'), 'utf8');
    expect(await prepare(folder, '--runtime')).toMatchObject({ code: 0 });
    expect(['commander', 'assemblyscript', 'vitest', 'vite'].map(has)).toEqual([true, true, false, false]);
    expect(await prepare(folder, '--runtime')).toMatchObject({ code: 0, text: '' });

    const kept = ['node_modules/typescript/package.json', 'dist/cli/main.js', 'build/release.wasm'];
    const times = () => kept.map((path) => statSync(join(folder, path)).ctimeMs);
    const [before, app] = [times(), temporaryDirectory()];
    folders.push(app);
    writeFileSync(join(app, 'package.json'), '{}');
    const onTerminal = ['-qec', `npm install --no-audit --loglevel=notice '${folder}'`, '/dev/null'];
    const { stdout } = await promisify(execFile)('script', onTerminal, { cwd: app });
    expect(stdout).toMatch(
      /distributed: installing the tools.*distributed: building CommonJS, the bundle, the web page;/s,
    );
    expect([times(), has('vite'), has('vitest')]).toEqual([before, true, false]);

    expect((await prepare(folder)).text).toMatch(/^prepare: installing dependencies\n/);
    expect(['commander', 'assemblyscript', 'vitest', 'vite'].map(has)).toEqual([true, true, true, true]);
    expect(readFileSync(join(folder, 'package-lock.json'), 'utf8')).toBe(lockfile);
  });

  it('installs and builds for npm pack, even with --dry-run', async () => {
    const folder = project();
    keepPackages(folder, ['commander', 'typescript', ...ofMsgpackr]);
    rmSync(join(folder, 'node_modules'));
    const { stdout } = await promisify(execFile)('npm', ['pack', '--dry-run', '--json'], { cwd: folder });
    expect(stdout).toContain('"dist/cli/main.js"');
    expect(stdout).toContain('"build/release.wasm"');
  });

  it('installs nothing if npm itself has just installed this directory without the compilers', async () => {
    const folder = project();
    rmSync(join(folder, 'node_modules'));
    vi.stubEnv('npm_lifecycle_event', 'prepare');
    vi.stubEnv('npm_config_local_prefix', folder);
    const text =
      'prepare: not built, because development dependencies were left out; `npm start` installs them, and builds\n';
    expect(await prepare(folder)).toMatchObject({ code: 0, text });
    expect(existsSync(join(folder, 'node_modules'))).toBe(false);
  });
});

describe('an installation without a build', () => {
  it('reports the missing build in one line', async () => {
    const folder = project();
    rmSync(join(folder, 'scripts/prepare.mjs'));
    const text =
      'distributed: this installation is incomplete: npm built nothing; install again, and without --ignore-scripts\n';
    expect(await script(folder, 'distributed')).toMatchObject({ code: 1, text });
  });
});

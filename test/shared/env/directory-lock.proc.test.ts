import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  chmodSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join, relative } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, afterEach, describe, expect, it } from 'vitest';
import type { DataDirLock } from '../../../src/shared/env/env.js';
import { LOCK_FILE, lockByProcessId, lockDataDir } from '../../../src/shared/env/locks/directory-lock.js';
import { quickStart, removeDirectory, temporaryDirectory, until, watchOver } from '../../support/cluster.js';
import { hideProc, ownNetwork, ownProcessIds, withoutFlock } from '../../support/containers.js';
import { ts } from '../../support/syntax.js';

const root = temporaryDirectory();
const children: ChildProcess[] = [];
const { PATH } = process.env;
afterEach(() => {
  process.env.PATH = PATH;
  for (const child of children) child.kill('SIGKILL');
});
afterAll(() => removeDirectory(root));
let folders = 0;
function newFolder(): string {
  const folder = join(root, `folder-${++folders}`);
  mkdirSync(folder);
  return folder;
}

/**
 * The sources as a program. It waits for a file, then tries to lock a directory `attempts` times at once, and reports
 * how often it succeeded, and which processes the lock does not exclude.
 */
function lockerProgram(): string {
  const build = join(root, 'build');
  if (existsSync(build)) return join(build, 'main.js');
  mkdirSync(join(build, 'locks'), { recursive: true });
  for (const name of ['env', 'disk-errors', 'locks/directory-lock', 'locks/socket-lock']) {
    const { outputText } = ts.transpileModule(readFileSync(`src/shared/env/${name}.ts`, 'utf8'), {
      compilerOptions: { module: ts.ModuleKind.ESNext, target: ts.ScriptTarget.ES2022 },
    });
    writeFileSync(join(build, `${name}.js`), outputText);
  }
  writeFileSync(join(build, 'package.json'), '{"type":"module"}');
  writeFileSync(
    join(build, 'main.js'),
    `import { existsSync } from 'node:fs';
    import { setTimeout } from 'node:timers/promises';
    import { lockDataDir } from './locks/directory-lock.js';
    const [folder, attempts, start, stay] = process.argv.slice(2);
    process.stdout.write('here\\n');
    while (!existsSync(start)) await setTimeout(1);
    const locks = await Promise.all(Array.from({ length: attempts }, () => lockDataDir(folder)));
    const [held] = locks.filter(Boolean);
    process.stdout.write(locks.filter(Boolean).length + ' held' + (held?.gap ? ', but ' + held.gap : '') + '\\n');
    if (stay) setInterval(() => {}, 1000);`,
  );
  writeFileSync(
    join(build, 'contend.js'),
    `import { closeSync, openSync, readdirSync, rmSync, unlinkSync } from 'node:fs';
    import { setTimeout } from 'node:timers/promises';
    import { lockBySocket } from './locks/socket-lock.js';
    const [folder, ms] = process.argv.slice(2);
    const end = performance.now() + Number(ms);
    let owned = 0;
    const contend = async () => {
      while (performance.now() < end) {
        const lock = await lockBySocket(folder);
        if (!lock) continue;
        closeSync(openSync(folder + '/owner', 'wx'));
        // As the log does when it is opened.
        for (const name of readdirSync(folder)) if (name.endsWith('.tmp')) rmSync(folder + '/' + name, { force: true });
        await setTimeout(1);
        unlinkSync(folder + '/owner');
        lock.release();
        owned++;
      }
    };
    await Promise.all([contend(), contend(), contend()]);
    process.stdout.write(String(owned));`,
  );
  return join(build, 'main.js');
}

interface Locker {
  readonly child: ChildProcess;
  /** The next line of its output. */
  readonly line: () => Promise<string>;
}

interface LockerOptions {
  readonly within?: readonly string[];
  readonly attempts?: number;
  readonly start?: string;
  readonly stay?: boolean;
}

function locker(folder: string, { within = [], attempts = 1, start = root, stay = true }: LockerOptions = {}): Locker {
  const [command, ...args] = [...within, process.execPath, lockerProgram()];
  const child = spawn(command!, [...args, folder, `${attempts}`, start, stay ? 'stay' : ''], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: quickStart(),
  });
  watchOver(child);
  children.push(child);
  let output = '';
  child.stdout!.setEncoding('utf8').on('data', (text: string) => (output += text));
  const line = async (): Promise<string> => {
    while (!output.includes('\n')) await once(child.stdout!, 'data');
    const end = output.indexOf('\n');
    const next = output.slice(0, end);
    output = output.slice(end + 1);
    return next;
  };
  return { child, line };
}

/** The last report of a locker. */
async function answer({ line }: Locker): Promise<string> {
  expect(await line()).toBe('here');
  return line();
}

async function kill({ child }: Locker): Promise<void> {
  child.kill('SIGKILL');
  if (child.exitCode === null && child.signalCode === null) await once(child, 'exit');
}

/** A program `flock` that hides the real one. */
function pretend(script: string): void {
  const folder = newFolder();
  writeFileSync(join(folder, 'flock'), `#!/bin/sh\n${script}\n`);
  chmodSync(join(folder, 'flock'), 0o700);
  process.env.PATH = `${folder}:${PATH}`;
}

/** The lock on a directory as the first release takes it on Linux; undefined if that is refused. */
async function asFirstRelease(folder: string): Promise<DataDirLock | undefined> {
  const { dev, ino } = statSync(folder, { bigint: true });
  const server = createServer();
  server.listen({ path: `\0${`distributed-lock-${dev}-${ino}-`.padEnd(107, '.')}` });
  try {
    await once(server, 'listening');
    return { release: () => server.close() };
  } catch {
    return undefined;
  }
}

describe('the lock on a directory', () => {
  const places: Record<string, () => readonly string[]> = {
    'beside it': () => [],
    'in another network': ownNetwork,
    'in another container': ownProcessIds,
  };
  for (const [place, within] of Object.entries(places))
    it(`excludes a process ${place}, and is free as soon as its owner was killed`, async () => {
      const folder = newFolder();
      const owner = locker(folder, { within: within() });
      expect(await answer(owner)).toBe('1 held');
      expect(await lockDataDir(folder)).toBeUndefined();
      await kill(owner);
      // In a container the owner dies after the process that was killed.
      const lock = await until('the directory is free', 10_000, () => lockDataDir(folder));
      expect(lock).toEqual({ release: expect.any(Function) });
      expect(await answer(locker(folder, { within: within(), stay: false }))).toBe('0 held');
      lock.release();
      expect(await answer(locker(folder, { within: within(), stay: false }))).toBe('1 held');
    });

  for (const [kind, within] of Object.entries({ 'with the program flock': ownNetwork, 'without it': withoutFlock }))
    it(`excludes other containers, with or without flock, if its owner is in a container ${kind}`, async () => {
      const folder = newFolder();
      for (let round = 0; round < 2; round++) {
        const owner = locker(folder, { within: within() });
        expect(await answer(owner)).toBe('1 held');
        for (const frozen of [false, true]) {
          if (frozen) owner.child.kill('SIGSTOP');
          expect(await answer(locker(folder, { within: withoutFlock(), stay: false }))).toBe('0 held');
          expect(await answer(locker(folder, { within: ownNetwork(), stay: false }))).toBe('0 held');
        }
        await kill(owner);
      }
      (await lockDataDir(folder))!.release();
    });

  it('reports which processes it cannot exclude if this process cannot create a socket', async () => {
    const [command, ...flags] = ownNetwork();
    const without = [command!, '--mount', ...flags.slice(0, -1), `${hideProc} && exec "$0" "$@"`];
    expect(await answer(locker(newFolder(), { within: without, stay: false }))).toMatch(
      /^1 held, but \S+ is not locked against processes in containers without the program flock: .*\(EACCES\)$/,
    );
  });

  it('stays held while its owner is frozen', async () => {
    const folder = newFolder();
    const owner = locker(folder, { within: ownNetwork() });
    expect(await answer(owner)).toBe('1 held');
    owner.child.kill('SIGSTOP');
    expect(await lockDataDir(folder)).toBeUndefined();
    await kill(owner);
    (await lockDataDir(folder))!.release();
  });

  const kinds = { flock: [ownNetwork], sockets: [withoutFlock], either: [ownNetwork, withoutFlock] } as const;
  for (const [by, far] of Object.entries(kinds))
    it(`goes to exactly one of 200 simultaneous contenders after a kill, using ${by}`, async () => {
      const folder = newFolder();
      const owner = locker(folder, { within: far[0]() });
      expect(await answer(owner)).toBe('1 held');
      const start = join(root, `start-${by}`);
      const all = Array.from({ length: 4 }, (_, i) =>
        locker(folder, { within: far[i % far.length]!(), attempts: 50, start }),
      );
      for (const { line } of all) expect(await line()).toBe('here');
      await kill(owner);
      writeFileSync(start, '');
      const held = await Promise.all(all.map(({ line }) => line()));
      expect(held.sort()).toEqual(['0 held', '0 held', '0 held', '1 held']);
    });

  it('has one owner at a time when it uses sockets, however slow some processes are', async () => {
    const folder = newFolder();
    const program = join(lockerProgram(), '../contend.js');
    // Each process creates a file while it has the directory, and fails if there is one.
    const runs = Array.from({ length: 4 }, () => promisify(execFile)(process.execPath, [program, folder, '3000']));
    const owned = (await Promise.all(runs)).map(({ stdout }) => Number(stdout));
    expect(owned.reduce((sum, times) => sum + times)).toBeGreaterThan(10);
  });

  it.each([
    'with',
    'without',
  ])('%s the flock program, releasing the lock leaves no socket file, which would break some copy tools', async (kind) => {
    if (kind === 'without') process.env.PATH = newFolder();
    const folder = newFolder();
    for (let i = 1; i < 4; i++) {
      const lock = await lockDataDir(folder);
      expect(readdirSync(folder)).toEqual([LOCK_FILE, `lock-${2 * i - 1}`]);
      expect(statSync(join(folder, `lock-${2 * i - 1}`)).isSocket()).toBe(true);
      lock!.release();
      expect(readdirSync(folder)).toEqual([LOCK_FILE, `lock-${2 * i}`]);
      expect(statSync(join(folder, `lock-${2 * i}`)).isFile()).toBe(true);
    }
  });

  it('holds for every path to the directory, and after a rename', async () => {
    const folder = newFolder();
    const lock = await lockDataDir(folder);
    const link = `${folder}-link`;
    symlinkSync(folder, link);
    for (const path of [link, relative('.', folder), `${folder}/../${folder.split('/').at(-1)}/`])
      expect(await lockDataDir(path)).toBeUndefined();
    const renamed = join(newFolder(), ...Array.from({ length: 3 }, () => 'long'.repeat(40)));
    mkdirSync(join(renamed, '..'), { recursive: true });
    renameSync(folder, renamed);
    expect(await answer(locker(renamed, { within: ownNetwork(), stay: false }))).toBe('0 held');
    lock!.release();
    expect(await answer(locker(renamed, { within: ownNetwork(), stay: false }))).toBe('1 held');
  });

  it('releasing the lock of a renamed directory does not unlock a new directory at the old path', async () => {
    const folder = newFolder();
    const lock = await lockDataDir(folder);
    renameSync(folder, `${folder}-renamed`);
    mkdirSync(folder);
    const next = await lockDataDir(folder);
    lock!.release();
    expect(await answer(locker(folder, { within: withoutFlock(), stay: false }))).toBe('0 held');
    next!.release();
  });

  it('does not keep a process alive', async () => {
    const { child, line } = locker(newFolder(), { stay: false });
    expect([await line(), await line()]).toEqual(['here', '1 held']);
    if (child.exitCode === null) await once(child, 'exit');
    expect(child.exitCode).toBe(0);
  });

  it('is not acquired if the lock file is removed or replaced during locking', async () => {
    const folder = newFolder();
    const file = join(folder, LOCK_FILE);
    for (const script of [`rm '${file}'`, `rm '${file}'; touch '${file}'`]) {
      pretend(script);
      expect(await lockDataDir(folder)).toBeUndefined();
    }
    process.env.PATH = PATH;
    (await lockDataDir(folder))!.release();
  });

  it('falls back to sockets if flock cannot lock, but not if another process holds the file', async () => {
    for (const script of [
      'echo "flock: No locks available" >&2; exit 1',
      'echo "flock: 3: Operation not supported" >&2; exit 65',
    ]) {
      pretend(script);
      const folder = newFolder();
      const lock = await lockDataDir(folder);
      expect(readdirSync(folder)).toEqual([LOCK_FILE, 'lock-1']);
      expect(await lockDataDir(folder)).toBeUndefined();
      lock!.release();
    }
    // A message of the dynamic loader is no answer of flock.
    pretend('echo "ERROR: ld.so: object cannot be preloaded: ignored." >&2; exit 1');
    expect(await lockDataDir(newFolder())).toBeUndefined();
  });

  it('names the cause if the directory cannot be locked', async () => {
    await expect(lockDataDir(join(root, 'none'))).rejects.toMatchObject({ code: 'missing' });
    const folder = newFolder();
    mkdirSync(join(folder, LOCK_FILE));
    await expect(lockDataDir(folder)).rejects.toThrow(`cannot lock ${folder}: EISDIR`);
  });
});

it('locks a directory on Windows, where stat and fstat may differ in the number of the volume', async () => {
  const code = `import fs from 'node:fs';
    import { syncBuiltinESMExports } from 'node:module';
    const { statSync, openSync } = fs;
    Object.defineProperty(process, 'platform', { value: 'win32' });
    fs.statSync = (...args) => ({ ...statSync(...args), dev: 0x1234_5678_9abc_def0n });
    fs.openSync = (path, flags, mode) => openSync(path, typeof flags === 'number' ? flags & ~0x10000000 : flags, mode);
    syncBuiltinESMExports();
    const { lockDataDir } = await import(process.argv[1]);
    console.log(typeof (await lockDataDir(process.argv[2]))?.release);`;
  const args = ['--input-type=module', '-e', code, join(lockerProgram(), '../locks/directory-lock.js'), newFolder()];
  expect((await promisify(execFile)(process.execPath, args)).stdout).toBe('function\n');
});

describe('the lock of the first release', () => {
  it('the old lock and the current lock exclude each other', async () => {
    const folder = newFolder();
    const old = await asFirstRelease(folder);
    expect(await lockDataDir(folder)).toBeUndefined();
    old!.release();
    const lock = await lockDataDir(folder);
    expect(lock).toBeDefined();
    expect(await asFirstRelease(folder)).toBeUndefined();
    lock!.release();
    (await asFirstRelease(folder))!.release();
  });

  it('is skipped on Node.js versions that give all abstract sockets the same name, and directories can still be locked', async () => {
    const { versions } = process;
    Object.defineProperty(process, 'versions', { value: { ...versions, node: '20.7.0' }, configurable: true });
    try {
      const folder = newFolder();
      const lock = await lockDataDir(folder);
      expect(await lockDataDir(folder)).toBeUndefined();
      (await asFirstRelease(folder))!.release();
      lock!.release();
    } finally {
      Object.defineProperty(process, 'versions', { value: versions });
    }
  });

  it('uses a pid file on systems without abstract sockets, and a live pid in that file prevents locking', async () => {
    const folder = newFolder();
    const file = join(folder, LOCK_FILE);
    const dead = spawn(process.execPath, ['-e', '0']);
    await once(dead, 'exit');
    // After a line feed, the process id is that of this program. The kernel has said that its owner is dead, so another
    // process may have the id now.
    for (const left of [`${dead.pid}`, 'nonsense', '', `${process.pid}`, `${process.ppid}\n`]) {
      writeFileSync(file, left);
      const lock = await lockDataDir(folder, lockByProcessId);
      // The id as the first release reads it.
      expect(Number(readFileSync(file, 'utf8'))).toBe(process.pid);
      expect(await lockDataDir(folder, lockByProcessId)).toBeUndefined();
      lock!.release();
      expect(Number(readFileSync(file, 'utf8'))).toBe(0);
    }
    writeFileSync(file, `${process.ppid}`);
    expect(await lockDataDir(folder, lockByProcessId)).toBeUndefined();
    expect(readFileSync(file, 'utf8')).toBe(`${process.ppid}`);
  });
});

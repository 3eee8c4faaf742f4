/**
 * The lock on a data directory. It lets one process at a time use the directory, whichever container that process runs
 * in.
 *
 * ## Concept
 *
 * The lock is flock(2) on the file `lock` in the directory. The operating system ties such a lock to the open file, not
 * to a name, a process id or a namespace. Therefore
 *
 * - it works between containers that share nothing but the directory, and between machines if the file system passes
 *   locks on to its server (NFS 4, SMB);
 * - it is free as soon as its owner is dead, however that happened, and a frozen owner keeps it;
 * - nothing on disk can be stale. The file's content means nothing, the file stays in place, and it may be copied.
 *
 * Node does not offer flock(2). macOS, the BSDs and Windows can lock a file when they open it, through a flag that Node
 * passes on. Linux has no such flag. There this code runs the program `flock` (util-linux, BusyBox) and passes it the
 * open file as descriptor 3. Parent and child share the open file and with it the lock, so the parent still holds the
 * lock when the child has ended.
 *
 * ## The first release
 *
 * The first release locked directories differently, and during an upgrade an operator may start it beside this one. So
 * this code takes the old lock as well:
 *
 * - On Linux, the old lock is a listening unix socket with an abstract name that contains the directory's device and
 *   inode. Abstract names belong to a network namespace, so neither release sees the other one in another container.
 *   The old lock does not work at all on Node.js before 20.8, which does not support such names properly.
 * - Elsewhere, the old lock is the process id in the file `lock`. This release writes its own id there as well,
 *   followed by a line feed; the first release reads the id and skips the line feed. An id with a line feed means
 *   nothing once this process has locked the file, for its owner must be dead.
 *
 * ## Without the program `flock`
 *
 * On Linux, a process without that program, or on a file system without locks, has only a lock that uses sockets in the
 * directory: socket-lock.ts. It cannot see an flock lock. So every process on Linux takes the socket lock too, after
 * flock, and thus excludes processes that can use only one of the two locks.
 *
 * ## Caveats
 *
 * - If sockets do not work either, only the lock of the first release is left, and `gap` says so.
 * - Between machines only flock works, and only if both machines have the program. There the start counter limits the
 *   damage: `VoteFiles` in src/core/log/vote.ts.
 */
import { spawn } from 'node:child_process';
import {
  accessSync,
  closeSync,
  constants,
  existsSync,
  fstatSync,
  ftruncateSync,
  openSync,
  readFileSync,
  statSync,
  writeSync,
} from 'node:fs';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { diskError, errno } from '../disk-errors.js';
import type { DataDirLock } from '../env.js';
import { highestLockNumber, isLockedBySocket, lockBySocket } from './socket-lock.js';

const LINUX = process.platform === 'linux';
export const LOCK_FILE = 'lock';
/**
 * Flags of open(2) that lock the file: O_EXLOCK on BSD and macOS; on Windows, libuv's flag for a file that no other
 * process may open.
 */
const exclusiveFlags: Partial<Record<NodeJS.Platform, number>> = {
  darwin: 0x20,
  freebsd: 0x20,
  openbsd: 0x20,
  win32: 0x10000000,
};
/**
 * Socket errors that are temporary or specific to this process. Another process may be able to create a socket in the
 * directory: when the disk has space, or where /proc is mounted (libuv reports a missing directory as EACCES).
 */
const TRANSIENT_ERRORS = ['ENOSPC', 'EDQUOT', 'EACCES'];
/** Length of an abstract socket name without its leading zero byte. It fills sun_path, so that no runtime pads it. */
const ABSTRACT_NAME = 107;

/** The open, locked `lock` file. `gap` says which processes are not excluded; `release` frees any socket lock. */
interface LockFile {
  readonly fd: number;
  readonly gap?: string;
  release?(): void;
}
/** Acquires the lock that the first release used. Resolves to undefined if another process holds it. */
type LegacyLock = (path: string, fd: number) => Promise<{ release(): void } | undefined>;

/** Locks the directory. Resolves to undefined if another process holds the lock, and rejects with a DiskError. */
export async function lockDataDir(
  path: string,
  legacyLock: LegacyLock = LINUX ? lockByName : lockByProcessId,
): Promise<DataDirLock | undefined> {
  const file = join(path, LOCK_FILE);
  try {
    const locked = LINUX ? await openAndLock(path, file) : openLocked(file);
    if (!locked) return undefined;
    const { fd, gap } = locked;
    const first = await legacyLock(path, fd).catch((error: unknown) => {
      locked.release?.();
      closeSync(fd);
      throw error;
    });
    const release = (): void => {
      first?.release();
      locked.release?.();
      closeSync(fd);
    };
    // If the file was removed or replaced before it was locked, the lock excludes no other process.
    if (first && isSameFile(file, fd)) return gap === undefined ? { release } : { release, gap: `${path} ${gap}` };
    release();
    return undefined;
  } catch (error) {
    throw diskError('lock', path, otherOwnerError(path, error) ?? error);
  }
}

/**
 * False if no process holds the lock of a directory that was locked before. It creates no file, which might belong to
 * another user than the node's.
 */
export async function mayBeLocked(path: string): Promise<boolean> {
  try {
    // A directory without a numbered lock is on a file system that has no sockets.
    if (LINUX) return highestLockNumber(path) === 0 || (await isLockedBySocket(path));
    const file = openLocked(join(path, LOCK_FILE));
    if (file) closeSync(file.fd);
    return !file || file.gap !== undefined;
  } catch {
    return true;
  }
}

/** Explains a denied access to files that a node has left behind when it ran as another user. */
export function otherOwnerError(directory: string, error: unknown): Error | undefined {
  const path = errno(error) === 'EACCES' && [(error as { path: string }).path, directory].find(existsSync);
  const owner = path ? statSync(path).uid : undefined;
  const user = process.geteuid?.();
  if (owner === undefined || user === undefined || owner === user) return undefined;
  const problem = `${path} belongs to ${owner === 0 ? 'root' : `user ${owner}`}, but this process runs as user ${user}`;
  const command = `sudo chown -R ${user}:${process.getegid!()} '${directory.replaceAll("'", "'\\''")}'`;
  const remedy = `if the directory holds only data of Distributed, stop any node that uses it, and run: ${command}`;
  return Object.assign(new Error(`EACCES: permission denied: ${problem}; ${remedy}`), { code: 'EACCES' });
}

function isSameFile(file: string, fd: number): boolean {
  // On Windows no process can remove or replace a file that is open exclusively. Also, some versions of libuv report
  // the volume's number with 64 bits for a name and with 32 bits for an open file (libuv pull request 4698).
  if (process.platform === 'win32') return true;
  const pathStats = statSync(file, { bigint: true, throwIfNoEntry: false });
  const open = fstatSync(fd, { bigint: true });
  return pathStats?.ino === open.ino && pathStats.dev === open.dev;
}

/** Opens and locks the file in one call, on systems where open(2) can lock. */
function openLocked(file: string): LockFile | undefined {
  const flags = constants.O_RDWR | constants.O_CREAT;
  // Without O_NONBLOCK, open(2) would wait for the lock. Windows does not have the flag, and does not wait.
  const exclusive = (exclusiveFlags[process.platform] ?? 0) | (constants.O_NONBLOCK ?? 0);
  try {
    return { fd: openSync(file, flags | exclusive, 0o600) };
  } catch (error) {
    if (['EAGAIN', 'EBUSY'].includes(errno(error) ?? '')) return undefined;
    if (errno(error) !== 'ENOTSUP') throw error;
    return { fd: openSync(file, flags, 0o600), gap: partialLockWarning('its file system does not lock files') };
  }
}

/** Locks on Linux: first the file with the `flock` program, then the directory with the socket lock. */
async function openAndLock(path: string, file: string): Promise<LockFile | undefined> {
  const fd = openSync(file, constants.O_RDWR | constants.O_CREAT, 0o600);
  try {
    const locked = await flock(fd);
    const beside = locked === false ? undefined : await addSocketLock(path, locked);
    if (beside) return { fd, ...beside };
    // Another user's socket seems to be held even if its process has ended, so report that it is inaccessible.
    const socketLock = join(path, `lock-${highestLockNumber(path)}`);
    if (locked !== false && existsSync(socketLock)) accessSync(socketLock, constants.W_OK);
  } catch (error) {
    closeSync(fd);
    throw error;
  }
  closeSync(fd);
  return undefined;
}

/** Takes the socket lock, if the directory supports sockets. `locked` is true if flock succeeded, else the reason. */
async function addSocketLock(path: string, locked: true | string): Promise<Omit<LockFile, 'fd'> | undefined> {
  try {
    return await lockBySocket(path);
  } catch (error) {
    const why = errno(error) ?? String(error);
    if (locked !== true) return { gap: partialLockWarning(`${locked}, and sockets in it fail (${why})`) };
    // If sockets fail for every process, a process that lacks `flock` logs its own warning.
    if (!TRANSIENT_ERRORS.includes(why)) return {};
    return { gap: `is not locked against processes in containers without the program flock: a socket fails (${why})` };
  }
}

function partialLockWarning(why: string): string {
  return `is locked against other processes here, but not against those in other containers: ${why}`;
}

/**
 * Locks an open file with the program `flock`. Returns false if another process holds the lock, and the reason if the
 * file cannot be locked.
 */
async function flock(fd: number): Promise<boolean | string> {
  try {
    const { code, output } = await run('flock', ['-x', '-n', '3'], fd);
    if (code === 0) return true;
    // Exit code 1 means that the file is locked. BusyBox also exits with 1 after an error, but then prints a message.
    return code === 1 && !/^flock: /m.test(output) ? false : `the program flock failed (${output.trim() || code})`;
  } catch (error) {
    const code = errno(error) ?? '';
    if (code === 'ENOENT') return 'there is no program flock here; install the package util-linux';
    if (['EACCES', 'EPERM', 'ERR_ACCESS_DENIED'].includes(code)) return `the program flock may not be run (${code})`;
    throw error;
  }
}

/**
 * Runs a program with an open file as its descriptor 3. Rejects if the program cannot be started or a signal ends it.
 */
function run(program: string, args: readonly string[], fd: number): Promise<{ code: number; output: string }> {
  return new Promise((resolve, reject) => {
    const child = spawn(program, args, { stdio: ['ignore', 'ignore', 'pipe', fd] });
    let output = '';
    child.stderr!.setEncoding('utf8').on('data', (text: string) => (output += text));
    child.once('error', reject);
    child.once('close', (code, signal) => {
      if (code === null) reject(new Error(`the program ${program} was ended by ${signal}`));
      else resolve({ code, output });
    });
  });
}

/**
 * Before version 20.8, Node.js either truncates abstract names, so that all directories have the same one, or refuses
 * them.
 */
function hasAbstractNames(): boolean {
  const [major, minor] = process.versions.node.split('.').map(Number);
  return major! > 20 || (major === 20 && minor! >= 8);
}

/** The lock of the first release on Linux: listens on the abstract name of the directory. */
async function lockByName(path: string): Promise<{ release(): void } | undefined> {
  if (!hasAbstractNames()) return { release: () => {} };
  const { dev, ino } = statSync(path, { bigint: true });
  const name = `\0${`distributed-lock-${dev}-${ino}-`.padEnd(ABSTRACT_NAME, '.')}`;
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', (error) => {
      if (errno(error) === 'EADDRINUSE') resolve(undefined);
      else reject(error);
    });
    server.listen({ path: name, exclusive: true }, () => {
      server.unref();
      resolve({ release: () => server.close() });
    });
  });
}

/** The first release's lock outside Linux: the file contains the owner's process id. Exported for its test. */
export async function lockByProcessId(_path: string, fd: number): Promise<{ release(): void } | undefined> {
  const content = readFileSync(fd, 'latin1');
  const pid = content.endsWith('\n') ? 0 : Number(content);
  if (pid > 0 && pid !== process.pid && isAlive(pid)) return undefined;
  const pidLine = `${process.pid}\n`;
  writeSync(fd, pidLine, 0);
  ftruncateSync(fd, pidLine.length);
  return { release: () => ftruncateSync(fd, 0) };
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    return errno(error) !== 'ESRCH';
  }
}

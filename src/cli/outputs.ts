/**
 * Keeps the standard outputs from stopping this program, and from disturbing other processes that share them.
 *
 * Node.js makes a pipe or socket non-blocking when `process.stdout` or `process.stderr` is first used, which it also
 * does by itself, when any connection closes. The mode belongs to the open file, and so to all processes that have
 * inherited it. A program such as `cat` then fails with EAGAIN as soon as the reader falls behind.
 *
 * Node.js also ignores that a write to a file was cut short, as by a full disk, and blocks on a terminal.
 */
import { closeSync, constants, fstatSync, openSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';
import { isatty } from 'node:tty';

const retryMs = 10;
const descriptors = { stdout: 1, stderr: 2 };

/** An output that fails must not end the process, as an `error` event without a listener would. */
function replace(name: string, stream: Writable): void {
  Object.defineProperty(process, name, { value: stream.on('error', () => {}) });
}

/**
 * Replaces the standard outputs that are pipes, sockets or files. To be called before either is used. `mayBlock` allows
 * blocking writes to an output that cannot be reopened; it suits commands that print little.
 */
export function isolateOutputs(mayBlock: boolean): void {
  for (const [name, fd] of Object.entries(descriptors)) {
    const stats = fstatSync(fd);
    // Only stdout ends at its first failed write. The log on stderr must resume when the disk has space again.
    if (stats.isFile() && name === 'stdout') replace(name, blockingStream(fd));
    if (!stats.isFIFO() && !stats.isSocket()) continue;
    const stream = reopenPipe(fd) ?? (mayBlock ? blockingStream(fd) : undefined);
    if (stream) replace(name, stream);
  }
}

/** Node.js restores its terminal's settings when it exits, and aborts if the terminal has closed meanwhile. */
export function closeLostTerminalAtExit(): void {
  const terminals = [0, 1, 2].filter(isatty);
  process.once('exit', () => {
    for (const fd of terminals) if (!isatty(fd)) closeSync(fd);
  });
}

/**
 * Lets a long-running command go on while the terminal of these outputs takes nothing, as after Ctrl-S. The command
 * must not change the terminal's settings afterwards.
 */
export function unblockTerminal(...names: readonly (keyof typeof descriptors)[]): void {
  if (![0, 1, 2].some(isatty)) return;
  // Node.js' own handlers of these signals also abort on a closed terminal. Removing a listener uninstalls them.
  const ignore = () => {};
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, ignore).off(signal, ignore);
  for (const name of names) {
    const fd = descriptors[name];
    // Only `/dev/tty` opens outside Linux, or for another user than the terminal's owner.
    const reopenedFd = isatty(fd) ? (openNonBlocking(`/proc/self/fd/${fd}`) ?? openNonBlocking('/dev/tty')) : undefined;
    if (reopenedFd !== undefined) replace(name, Object.assign(blockingStream(reopenedFd), { isTTY: true }));
  }
}

function openNonBlocking(path: string): number | undefined {
  try {
    return openSync(path, constants.O_WRONLY | constants.O_NONBLOCK | constants.O_NOCTTY);
  } catch {
    return undefined;
  }
}

/** Reopens a pipe on Linux to get an independent blocking mode. Fails for sockets and other users' pipes. */
function reopenPipe(fd: number): Writable | undefined {
  const reopenedFd = openNonBlocking(`/proc/self/fd/${fd}`);
  return reopenedFd === undefined ? undefined : new Socket({ fd: reopenedFd, readable: false });
}

/** Creates a stream that writes synchronously. Retries on EAGAIN, as another program may make `fd` non-blocking. */
function blockingStream(fd: number): Writable {
  const write = (bytes: Buffer, encoding: BufferEncoding, done: (error?: Error) => void): void => {
    let written = 0;
    try {
      while (written < bytes.length) written += writeSync(fd, bytes, written);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') done(error as Error);
      else setTimeout(write, retryMs, bytes.subarray(written), encoding, done);
      return;
    }
    done();
  };
  return new Writable({ write });
}

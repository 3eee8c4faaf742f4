/**
 * Keeps this program from disturbing other processes that write to the same pipe.
 *
 * Node.js makes a pipe or socket non-blocking when `process.stdout` or `process.stderr` is first used, which it also
 * does by itself, when any connection closes. The mode belongs to the open file, and so to all processes that have
 * inherited it. A program such as `cat` then fails with EAGAIN as soon as the reader falls behind.
 */
import { constants, fstatSync, openSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { Writable } from 'node:stream';

const retryMs = 10;

/**
 * Replaces the standard outputs that are pipes or sockets. To be called before either is used. `mayBlock` allows
 * blocking writes to an output that cannot be reopened; it suits commands that print little.
 */
export function isolateOutputs(mayBlock: boolean): void {
  for (const [name, fd] of Object.entries({ stdout: 1, stderr: 2 })) {
    const stats = fstatSync(fd);
    if (!stats.isFIFO() && !stats.isSocket()) continue;
    const stream = reopenPipe(fd) ?? (mayBlock ? blockingStream(fd) : undefined);
    if (stream) Object.defineProperty(process, name, { value: stream });
  }
}

/** Reopens a pipe on Linux to get an independent blocking mode. Fails for sockets and other users' pipes. */
function reopenPipe(fd: number): Writable | undefined {
  try {
    const reopenedFd = openSync(`/proc/self/fd/${fd}`, constants.O_WRONLY | constants.O_NONBLOCK);
    return new Socket({ fd: reopenedFd, readable: false });
  } catch {
    return undefined;
  }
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

/**
 * A lock on a directory that uses unix sockets in it. It serves Linux systems without the program `flock`, such as
 * container images that hold only Node. Processes that have the program take this lock too, so that the others see
 * them.
 *
 * ## Concept
 *
 * A process in any container can connect to a socket through its name in a shared directory. The socket refuses
 * connections once its process is dead, however that happened.
 *
 *     lock-1, lock-2, …    the socket with the highest number owns the directory, as long as it answers
 *
 * A process that finds the highest socket dead takes the next number with link(2), which only one process can do. Then
 * it looks again. If it was slow and a higher number exists by now, it removes its own and starts over.
 *
 * ## Invariants
 *
 * - *A refused connection means a dead process*, because a socket listens before it gets its number.
 * - *The highest number is never removed, and no socket is renamed.* So the highest number only grows, and every
 *   process sees it. So two processes can never both own the directory: the later one sees the number of the earlier
 *   one, and that socket answers.
 * - No process waits for another: a process takes a number alone, and then owns the directory unless a higher number
 *   exists.
 *
 * To release the directory, its owner creates an empty file with the next number. That file refuses connections like a
 * dead socket, but programs can copy it.
 *
 * ## Caveat
 *
 * A socket whose process runs on another machine refuses connections too.
 */
import { randomUUID } from 'node:crypto';
import { closeSync, linkSync, openSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { connect, createServer, type Server } from 'node:net';
import { errno } from '../disk-errors.js';

const lockNamePattern = /^lock-([1-9]\d{0,14})$/;

/** Parses the number in a lock's file name. Returns NaN for other files, so all comparisons with them are false. */
const numberOf = (name: string): number => Number(lockNamePattern.exec(name)?.[1]);

/** The highest n among the directory's `lock-<n>` files, or 0 if there are none. */
export function highestLockNumber(directory: string): number {
  return readdirSync(directory)
    .map(numberOf)
    .reduce((max, number) => (number > max ? number : max), 0);
}

/** Whether a process listens on this socket. A process that is frozen, busy or owned by another user counts. */
function isListening(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect(path, () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', (error) => resolve(!['ECONNREFUSED', 'ENOENT'].includes(errno(error) ?? '')));
  });
}

/** Whether a process holds the lock. Rejects if sockets do not work. */
export async function isLockedBySocket(path: string): Promise<boolean> {
  const fd = openSync(path, 'r');
  try {
    return await isListening(`/proc/self/fd/${fd}/lock-${highestLockNumber(`/proc/self/fd/${fd}`)}`);
  } finally {
    closeSync(fd);
  }
}

/** Locks the directory. Resolves to undefined if another process holds the lock; rejects if sockets do not work. */
export async function lockBySocket(path: string): Promise<{ release(): void } | undefined> {
  // Use a short /proc path, because socket paths are limited to 107 bytes. It also survives a directory rename.
  const fd = openSync(path, 'r');
  const directory = `/proc/self/fd/${fd}`;
  let server: Server | undefined;
  let number: number | undefined;
  try {
    // A crash may leave this file behind. Opening the log removes all `.tmp` files.
    const socketPath = `${directory}/lock-${randomUUID()}.tmp`;
    server = await listen(socketPath);
    number = await takeNumber(directory, socketPath);
  } finally {
    if (number === undefined) {
      server?.close();
      closeSync(fd);
    }
  }
  if (number === undefined) return undefined;
  const [owner, ownNumber] = [server, number];
  return {
    release: () => {
      release(directory, ownNumber);
      owner.close();
      closeSync(fd);
    },
  };
}

function listen(path: string): Promise<Server> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => socket.destroy());
    server.once('error', reject);
    server.listen({ path, exclusive: true }, () => resolve(server.unref()));
  });
}

/** Links the socket under the next lock number. Resolves to undefined if another process holds the lock. */
async function takeNumber(directory: string, socketPath: string): Promise<number | undefined> {
  try {
    for (;;) {
      const last = highestLockNumber(directory);
      if (last > 0 && (await isListening(`${directory}/lock-${last}`))) return undefined;
      const ownNumber = last + 1;
      const linkResult = tryLink(socketPath, `${directory}/lock-${ownNumber}`);
      // If our socket file is gone, another process holds the lock, because only the holder removes such files.
      if (linkResult === 'missing') return undefined;
      if (linkResult === 'exists') continue;
      if (highestLockNumber(directory) === ownNumber) {
        for (const name of readdirSync(directory)) if (numberOf(name) < ownNumber) remove(`${directory}/${name}`);
        return ownNumber;
      }
      remove(`${directory}/lock-${ownNumber}`);
    }
  } finally {
    remove(socketPath);
  }
}

/** Creates a hard link, unless another file `exists` under that name, or the file itself is `missing`. */
function tryLink(from: string, to: string): 'linked' | 'exists' | 'missing' {
  try {
    linkSync(from, to);
    return 'linked';
  } catch (error) {
    const code = errno(error);
    if (code === 'EEXIST') return 'exists';
    if (code === 'ENOENT') return 'missing';
    throw error;
  }
}

/** Removes a file, which another process may have removed already. */
function remove(path: string): void {
  rmSync(path, { force: true });
}

/** Releases the lock. Creates the next lock file before removing ours, so the highest number never decreases. */
function release(directory: string, number: number): void {
  try {
    writeFileSync(`${directory}/lock-${number + 1}`, '', { flag: 'wx' });
    remove(`${directory}/lock-${number}`);
  } catch {
    // The disk is full, or the directory was deleted. The dead socket stays, which is harmless.
  }
}

/**
 * `Disk` over node:fs.
 *
 * ## When data is durable
 *
 * - In a file opened with `dsync`: when the write completes. On Linux O_DSYNC does this in one system call. Elsewhere
 *   an fdatasync follows the write. On macOS Node turns that into F_FULLFSYNC, which alone makes the drive write its
 *   cache.
 * - In any other file: when `syncSync` returns.
 * - Names (creation, rename, removal): when `syncDir` of their directory returns. Windows has no such call.
 *
 * locks/directory-lock.ts explains how a directory is locked.
 */
import {
  close,
  closeSync,
  constants,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  mkdirSync,
  openSync,
  readdirSync,
  readFile,
  readSync,
  renameSync,
  rmdirSync,
  statfsSync,
  statSync,
  unlink,
  unlinkSync,
  write,
  writeSync,
} from 'node:fs';
import { basename, dirname, resolve } from 'node:path';
import { catchDiskError, diskError, errno, withDiskError } from './disk-errors.js';
import { type Disk, DiskError, type DiskFile, type OpenOptions } from './env.js';
import { lockDataDir, otherOwnerError } from './locks/directory-lock.js';
import { withRetries, withRetriesSync } from './sharing-violations.js';

const LINUX = process.platform === 'linux';
const WINDOWS = process.platform === 'win32';
const EMPTY_BYTES = new Uint8Array(0);

/** Files above this size are freed in the background. A few GiB take a second, which would delay heartbeats. */
const LARGE_BYTES = 128 * 1024 ** 2;

/** Closes a descriptor. Closing an unlinked file frees its blocks, so large files are closed on another thread. */
function closeDescriptor(fd: number): void {
  if (isLarge(() => fstatSync(fd))) close(fd, () => {});
  else closeSync(fd);
}

/** Whether a file should be freed in the background. Never on Windows, where an open file cannot be replaced. */
function isLarge(status: () => { readonly size: number } | undefined): boolean {
  try {
    return !WINDOWS && (status()?.size ?? 0) > LARGE_BYTES;
  } catch {
    return false;
  }
}

/** Runs `work`, which unlinks or replaces `path`. A large file is held open, so that it is freed in the background. */
function withDeferredFree(path: string, work: () => void): void {
  let file: DiskFile | undefined;
  if (isLarge(() => statSync(path, { throwIfNoEntry: false })))
    catchDiskError(() => {
      file = open(path, { readOnly: true });
    });
  try {
    withRetriesSync(work);
  } finally {
    file?.close();
  }
}

class RealFile implements DiskFile {
  readonly path: string;
  readonly #fd: number;
  /** Whether each write needs an fdatasync to be durable. */
  readonly #needsSyncAfterWrite: boolean;
  /** The write in flight. Its remaining bytes begin at `#writtenBytes`. */
  #pendingWrite:
    | { readonly bytes: Uint8Array; readonly position: number; readonly done: (error?: DiskError) => void }
    | undefined;
  #writtenBytes = 0;
  #closed = false;
  readonly #onWritten = (error: NodeJS.ErrnoException | null, written: number): void => {
    if (error) {
      this.#finish(error);
      return;
    }
    this.#writtenBytes += written;
    if (this.#writtenBytes < this.#pendingWrite!.bytes.length) this.#writeRest();
    else if (this.#needsSyncAfterWrite) fdatasync(this.#fd, this.#finish);
    else this.#finish();
  };
  readonly #finish = (error?: NodeJS.ErrnoException | null): void => {
    const { done } = this.#pendingWrite!;
    this.#pendingWrite = undefined;
    if (this.#closed) closeDescriptor(this.#fd);
    else done(error ? diskError('write', this.path, error) : undefined);
  };

  constructor(path: string, fd: number, syncAfter: boolean) {
    this.path = path;
    this.#fd = fd;
    this.#needsSyncAfterWrite = syncAfter;
  }

  write(bytes: Uint8Array, position: number, done: (error?: DiskError) => void): void {
    this.#assertOpen();
    if (this.#pendingWrite) throw new Error(`two writes at once to ${this.path}`);
    this.#pendingWrite = { bytes, position, done };
    this.#writtenBytes = 0;
    this.#writeRest();
  }

  #writeRest(): void {
    const { bytes, position } = this.#pendingWrite!;
    write(
      this.#fd,
      bytes,
      this.#writtenBytes,
      bytes.length - this.#writtenBytes,
      position + this.#writtenBytes,
      this.#onWritten,
    );
  }

  writeSync(bytes: Uint8Array, position: number): void {
    this.#assertOpen();
    withDiskError('write', this.path, () => {
      let from = 0;
      while (from < bytes.length) from += writeSync(this.#fd, bytes, from, bytes.length - from, position + from);
      if (this.#needsSyncAfterWrite) fdatasyncSync(this.#fd);
    });
  }

  readSync(bytes: Uint8Array, position: number): number {
    this.#assertOpen();
    return withDiskError('read', this.path, () => {
      let from = 0;
      while (from < bytes.length) {
        const read = readSync(this.#fd, bytes, from, bytes.length - from, position + from);
        if (read === 0) break;
        from += read;
      }
      return from;
    });
  }

  syncSync(): void {
    this.#assertOpen();
    withDiskError('sync', this.path, () => fdatasyncSync(this.#fd));
  }

  size(): number {
    this.#assertOpen();
    return withDiskError('get the status of', this.path, () => fstatSync(this.#fd).size);
  }

  /**
   * Closes the file after any write in flight. Closing earlier would let another file reuse the descriptor and receive
   * that write.
   */
  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    if (!this.#pendingWrite) closeDescriptor(this.#fd);
  }

  #assertOpen(): void {
    if (this.#closed) throw new DiskError('io', `${this.path} is closed`);
  }
}

function exists(path: string): boolean {
  try {
    return statSync(path, { throwIfNoEntry: false }) !== undefined;
  } catch (error) {
    // A node also creates the parent of data/node-1. Other parents, such as a home directory, must keep their owner.
    const explained = /^node-\d+$/.test(basename(path)) ? otherOwnerError(dirname(path), error) : undefined;
    throw diskError('get the status of', path, explained ?? error);
  }
}

function open(path: string, options: OpenOptions = {}): DiskFile {
  const byFlag = LINUX && constants.O_DSYNC !== undefined;
  let flags = options.readOnly ? constants.O_RDONLY : constants.O_RDWR;
  if (options.create) flags |= constants.O_CREAT;
  if (options.exclusive) flags |= constants.O_EXCL;
  if (options.dsync && byFlag) flags |= constants.O_DSYNC;
  const fd = withDiskError('open', path, () => withRetriesSync(() => openSync(path, flags, 0o600)));
  return new RealFile(path, fd, options.dsync === true && !byFlag);
}

function syncDir(path: string): void {
  if (WINDOWS) return;
  withDiskError('sync', path, () => {
    const fd = openSync(path, constants.O_RDONLY);
    try {
      fsyncSync(fd);
    } finally {
      closeSync(fd);
    }
  });
}

/** Syncs the parent of an existing directory, in case the process that created the directory died before doing so. */
function syncParent(path: string): void {
  try {
    syncDir(dirname(path));
  } catch (error) {
    // Ignore an unreadable parent: another user set it up long ago, so it needs no sync.
    const code = error instanceof DiskError ? errno(error.cause) : undefined;
    if (code !== 'EACCES' && code !== 'EPERM') throw error;
  }
}

function mkdir(path: string): void {
  const absolutePath = resolve(path);
  if (exists(absolutePath)) {
    if (!statSync(absolutePath).isDirectory()) throw new DiskError('io', `${absolutePath} is not a directory`);
    syncParent(absolutePath);
    return;
  }
  mkdir(dirname(absolutePath));
  try {
    mkdirSync(absolutePath, 0o700);
  } catch (error) {
    if (errno(error) !== 'EEXIST') throw diskError('make the directory', absolutePath, error);
  }
  syncDir(dirname(absolutePath));
}

/** The result of statfs. Only newer versions of Node report `frsize`, the unit in which blocks are counted. */
interface FileSystemNumbers {
  readonly type: number;
  readonly bsize: number;
  readonly frsize?: number;
  readonly blocks: number;
  readonly bavail: number;
}

/** The type that Linux reports for file systems in user space, virtiofs among them. */
const FUSE = 0x6573_5546;
/** A FUSE `bsize` above this is a transfer size, not the unit of the block counts. */
const LARGEST_FUSE_BLOCK = 4096;

/**
 * Bytes that a process without privileges may use; Infinity if the numbers do not say. Exported for its test.
 *
 * A file system that reports no blocks at all (some in user space and some on a network) does not know its size.
 */
export function freeBytes({ type, bsize, frsize, blocks, bavail }: FileSystemNumbers): number {
  if (blocks === 0) return Number.POSITIVE_INFINITY;
  if (frsize) return bavail * frsize;
  return type === FUSE && bsize > LARGEST_FUSE_BLOCK ? Number.POSITIVE_INFINITY : bavail * bsize;
}

function free(path: string): number {
  return freeBytes(withDiskError('get the status of', path, () => statfsSync(path)));
}

/** The machine's disk. */
export function realDisk(): Disk {
  return {
    mkdir,
    list: (path) => withDiskError('list', path, () => readdirSync(path).sort()),
    exists,
    open,
    read: (path, done) =>
      readFile(path, (error, bytes) => done(error ? diskError('read', path, error) : undefined, bytes ?? EMPTY_BYTES)),
    rename: (from, to) => withDiskError('rename', from, () => withDeferredFree(to, () => renameSync(from, to))),
    unlink: (path) => withDiskError('remove', path, () => withDeferredFree(path, () => unlinkSync(path))),
    remove: (path, done) =>
      withRetries(
        (tried) => unlink(path, tried),
        (error) => done(error ? diskError('remove', path, error) : undefined),
      ),
    rmdir: (path) => withDiskError('remove', path, () => withRetriesSync(() => rmdirSync(path))),
    free,
    syncDir,
    lock: (path) => lockDataDir(path),
  };
}

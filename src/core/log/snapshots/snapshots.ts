/**
 * The snapshots of a data directory: finds the newest one, replaces it, and receives snapshots from other nodes.
 *
 *     snapshot-<generation>-<index>.snap   finished: complete, durable, verified by recovery
 *     snapshot-….snap.tmp                  being written; the next start removes it
 *     incoming-<index>-<term>-<hash>-<size>-<CRC of meta>.part
 *                                          being received; a later transfer of the same snapshot resumes it
 *
 * ## Invariants
 *
 * - A snapshot gets its name when all of it is durable. The log is then durable up to the snapshot's last entry, or a
 *   new, empty generation of the log is. The rename is the only commit point. Only after it is durable does the log
 *   remove older snapshots, and then segments.
 * - Content is written block by block through O_DSYNC. No call blocks for longer than one block or one sync of the
 *   directory takes.
 * - Blocks that were received before a restart are written again before the transfer resumes, because the page cache is
 *   not trusted.
 * - A full disk is not a failure. The unfinished snapshot is removed, except one that was received completely, and the
 *   host tries again.
 */
import { assert, InvariantError } from '../../../shared/base/assert.js';
import { equalBytes } from '../../../shared/base/bytes.js';
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Timers } from '../../../shared/env/env.js';
import { DiskError } from '../../../shared/env/env.js';
import { asLogError, type DataDir, join, TEMP_SUFFIX } from '../files.js';
import { readableSize, sizeOf } from '../recovery/quarantine.js';
import { SECTOR } from '../segments/sector.js';
import {
  type Done,
  LogError,
  type NewSnapshot,
  type SnapshotInfo,
  type SnapshotReader,
  type SnapshotReceiver,
  type SnapshotTrailer,
  type SnapshotWriter,
} from '../types.js';
import {
  BLOCK_CONTENT,
  bodyBytes,
  headerBytes,
  PARTIAL_SUFFIX,
  parseSnapshotName,
  partialIndex,
  partialName,
  SnapshotBody,
  SnapshotFile,
  snapshotName,
  snapshotSeed,
  supersededError,
  verifiedBytes,
} from './snapshot-file.js';

/** A finished snapshot in the directory. */
export interface StoredSnapshot {
  readonly info: SnapshotInfo;
  readonly path: string;
  readonly generation: number;
  readonly begins: boolean;
}

/** A file that has the name of a snapshot but is not a valid one. */
interface BadSnapshot {
  readonly path: string;
  readonly generation: number;
  readonly index: number;
  readonly error: LogError;
}

export interface FoundSnapshots {
  /** The newest valid snapshot. All of it was verified. */
  readonly newest: StoredSnapshot | undefined;
  /** Corrupt snapshots that are newer than `newest`. */
  readonly bad: readonly BadSnapshot[];
  /** Paths of older snapshots. */
  readonly older: readonly string[];
}

/**
 * Finds the newest valid snapshot and verifies all of it, unless `verifiedPath` is its path. Changes nothing. Throws
 * DiskError.
 */
export function readSnapshots(dataDir: DataDir, verifiedPath: string | undefined): FoundSnapshots {
  const { disk, directory } = dataDir;
  const candidates = disk.list(directory).flatMap((name) => {
    const parsedName = parseSnapshotName(name);
    return parsedName ? [{ path: join(directory, name), ...parsedName }] : [];
  });
  // `disk.list` sorts the names, so they are in order of generation, then index.
  candidates.reverse();
  const corruptSnapshots: BadSnapshot[] = [];
  for (const [i, { path, generation, index }] of candidates.entries()) {
    try {
      const file = SnapshotFile.open(dataDir, path);
      try {
        if (path !== verifiedPath) file.verify();
      } finally {
        file.close();
      }
      if (file.generation !== generation || file.info.index !== index)
        throw new LogError('corrupt', `${path} is corrupt at offset 0: its name does not match`);
      const newest = { info: file.info, path, generation, begins: file.begins };
      return { newest, bad: corruptSnapshots, older: candidates.slice(i + 1).map((each) => each.path) };
    } catch (error) {
      if (!(error instanceof LogError)) throw error;
      corruptSnapshots.push({ path, generation, index, error });
    }
  }
  return { newest: undefined, bad: corruptSnapshots, older: [] };
}

/** What `Snapshots` needs from the log. */
export interface SnapshotHost {
  readonly generation: number;
  /** Whether the log has this entry. */
  holds(index: number, term: number): boolean;
  /** Resolves when all entries up to this one are durable. */
  durable(index: number): Promise<void>;
  /**
   * Replaces the log by a new, empty generation after `info`. `prepare` completes the snapshot file. It calls `begin`,
   * which creates the first segment of that generation and returns the generation's number. `commit` renames the file
   * to its final name.
   */
  replace(
    info: SnapshotInfo,
    prepare: (begin: () => Promise<number>) => Promise<void>,
    commit: () => void,
  ): Promise<void>;
  /** Called when a new snapshot has become durable. */
  adopted(info: SnapshotInfo): void;
  /** Called before the node receives a snapshot, which needs this many bytes of disk space. */
  expects(bytes: number): void;
  /** Removes files in the background. */
  remove(paths: readonly string[]): void;
  /** Called when the disk has failed, which is fatal. */
  fail(error: LogError): void;
}

interface SnapshotsOptions extends DataDir {
  readonly defer: Timers['defer'];
}

/** A snapshot that is being written or received. `stop` ends it. */
interface PendingSnapshot {
  /** Whether the final step, which publishes the snapshot, has begun. */
  readonly finishing: boolean;
  /** Bytes of content on disk. */
  readonly written: number;
  stop(): void;
}

export class Snapshots {
  readonly #options: SnapshotsOptions;
  readonly #host: SnapshotHost;
  #newest: StoredSnapshot | undefined;
  #writer: PendingSnapshot | undefined;
  #receiver: PendingSnapshot | undefined;
  /** The file that was received last, and how many bytes of its content this process has made durable. */
  #lastReceivedFile: { readonly path: string; readonly bytes: number } | undefined;
  /** Lower bound on the index of any partly received snapshot in the directory. */
  #minPartialIndex = 0;
  /** The readers that a host has opened. Some may be closed. */
  #readers: readonly SnapshotFile[] = [];
  #closed = false;

  constructor(options: SnapshotsOptions, host: SnapshotHost, newest: StoredSnapshot | undefined) {
    this.#options = options;
    this.#host = host;
    this.#newest = newest;
  }

  /** Bytes on disk of the snapshot that is being written or received; the larger figure if both are in progress. */
  get written(): number {
    return Math.max(this.#writer?.written ?? 0, this.#receiver?.written ?? 0);
  }

  get newest(): SnapshotInfo | undefined {
    return this.#newest?.info;
  }

  begin(info: NewSnapshot): SnapshotWriter {
    assert(this.#writer === undefined, 'log: two snapshots at once');
    if (!this.#host.holds(info.index, info.term) || info.index < 1)
      throw new InvariantError(
        `log: a snapshot ends with entry ${info.index} of term ${info.term}, which is not in the log`,
      );
    if (!this.#isNotOlder(info)) throw new InvariantError(`log: there is a newer snapshot than ${info.index}`);
    const { disk, directory } = this.#options;
    const path = join(directory, snapshotName(this.#host.generation, info.index)) + TEMP_SUFFIX;
    const body = this.#withLogError(() => {
      if (disk.exists(path)) disk.unlink(path);
      const file = disk.open(path, { create: true, exclusive: true, dsync: true });
      return new SnapshotBody(this.#options, file, info);
    });
    const task = new SnapshotTask(body, (error) => {
      this.#writer = undefined;
      if (error !== undefined) this.#discard(path);
      return error === undefined ? undefined : this.#toLogError(error);
    });
    this.#writer = task;
    return {
      write: (bytes, done) => task.run(() => body.append(bytes), done),
      finish: (trailer, done) => task.run(() => this.#finish(task, path, info, trailer), done, true),
      abort: () => task.abort(() => this.#discard(path)),
    };
  }

  open(): SnapshotReader | undefined {
    const { path } = this.#newest ?? {};
    if (path === undefined) return undefined;
    try {
      const reader = SnapshotFile.open(this.#options, path);
      this.#readers = [...this.#readers.filter(({ closed }) => !closed), reader];
      return reader;
    } catch (error) {
      throw asLogError(error);
    }
  }

  /**
   * Closes the readers of superseded snapshots, so that their disk space is freed. Returns false if there were none.
   */
  reclaim(): boolean {
    const newest = this.#newest?.info.meta;
    const staleReaders = this.#readers.filter(
      ({ closed, info }) => !closed && !(newest && equalBytes(info.meta, newest)),
    );
    for (const reader of staleReaders) reader.close();
    return staleReaders.length > 0;
  }

  async receive(info: SnapshotInfo): Promise<SnapshotReceiver> {
    const { disk, directory, identity, crc32c, defer } = this.#options;
    if (this.#receiver?.finishing) throw new Error('log: a snapshot is being installed');
    this.#receiver?.stop();
    const path = join(directory, partialName(info, crc32c));
    this.#minPartialIndex = 0;
    const file = this.#withLogError(() => {
      for (const name of disk.list(directory)) {
        if (name.endsWith(PARTIAL_SUFFIX) && join(directory, name) !== path) disk.unlink(join(directory, name));
      }
      this.#checkFreeSpace(path, info);
      const partialFile = disk.open(path, { create: true, dsync: true });
      disk.syncDir(directory);
      return partialFile;
    });
    let stopped = false;
    const durableBytes = this.#lastReceivedFile?.path === path ? this.#lastReceivedFile.bytes : 0;
    this.#receiver = {
      finishing: false,
      written: durableBytes,
      stop: () => {
        stopped = true;
        file.close();
      },
    };
    const seed = snapshotSeed(identity, info, crc32c);
    const pause = (): Promise<void> => new Promise((resolve) => defer(resolve));
    const isStopped = (): boolean => stopped;
    const resumeOffset = await verifiedBytes(file, info, seed, crc32c, durableBytes, pause, isStopped).catch(
      (error: unknown) => {
        file.close();
        throw stopped ? error : this.#toLogError(error);
      },
    );
    if (stopped) throw new LogError('superseded', `${path}: another snapshot is being received`);
    return this.#createReceiver(new SnapshotBody(this.#options, file, info, resumeOffset), path, info, resumeOffset);
  }

  /**
   * Throws DiskError if an incoming snapshot does not fit on the disk. A partial file would waste space that the log
   * needs.
   */
  #checkFreeSpace(path: string, { meta, size }: SnapshotInfo): void {
    const { disk, directory } = this.#options;
    const freeBytes = disk.free(directory) + sizeOf(disk, path);
    const neededBytes = headerBytes(meta) + bodyBytes(size) + SECTOR;
    this.#host.expects(neededBytes);
    if (freeBytes >= neededBytes) return;
    if (disk.exists(path)) disk.unlink(path);
    throw new DiskError(
      'full',
      `it needs ${readableSize(neededBytes)}, and ${directory} has ${readableSize(freeBytes)} free`,
    );
  }

  /** Removes a partly received snapshot that the node no longer needs, because it has applied entries up to `index`. */
  dropPartial(index: number): void {
    if (this.#receiver || index < this.#minPartialIndex) return;
    const { disk, directory } = this.#options;
    this.#minPartialIndex = Number.POSITIVE_INFINITY;
    catchDiskError(() => {
      for (const name of disk.list(directory)) {
        const last = partialIndex(name);
        if (last === undefined) continue;
        if (last <= index) this.#discard(join(directory, name));
        else this.#minPartialIndex = Math.min(this.#minPartialIndex, last);
      }
    });
  }

  close(): void {
    this.#closed = true;
    this.#writer?.stop();
    this.#receiver?.stop();
  }

  #createReceiver(body: SnapshotBody, path: string, info: SnapshotInfo, resumeOffset: number): SnapshotReceiver {
    const setDurable = (bytes: number): void => {
      this.#lastReceivedFile = { path, bytes };
    };
    setDurable(resumeOffset);
    const task = new SnapshotTask(body, (error) => {
      if (this.#receiver === task) this.#receiver = undefined;
      return error === undefined ? undefined : this.#toLogError(error);
    });
    this.#receiver = task;
    return {
      verified: resumeOffset,
      write: (bytes, done) => {
        if (body.size + bytes.length > info.size) throw new Error('log: more content than the snapshot has');
        const onWritten = (error?: LogError): void => {
          if (error?.code === 'full') this.#discard(path);
          done(error);
        };
        task.run(() => body.append(bytes).then(() => setDurable(roundDownToBlocks(body.size))), onWritten);
      },
      install: (done) => {
        if (body.size !== info.size) throw new Error(`log: ${body.size} bytes of a snapshot of ${info.size}`);
        task.run(() => this.#install(task, path, info), done, true);
      },
      close: () => {
        if (!task.finishing) task.abort(() => {});
      },
    };
  }

  async #finish(task: SnapshotTask, path: string, info: NewSnapshot, trailer: SnapshotTrailer): Promise<void> {
    if (trailer.stateHash !== info.stateHash)
      throw new InvariantError(
        `log: the snapshot was announced with state hash ${info.stateHash}, not ${trailer.stateHash}`,
      );
    await task.body.end(trailer);
    const completeInfo = { ...info, size: task.body.size, count: trailer.count };
    await this.#publishWhenLogDurable(task, path, completeInfo);
  }

  async #install(task: SnapshotTask, path: string, info: SnapshotInfo): Promise<void> {
    const { count, stateHash } = info;
    if (!this.#isNotOlder(info)) throw supersededError(path);
    if (this.#host.holds(info.index, info.term)) {
      await task.body.end({ count, stateHash });
      await this.#publishWhenLogDurable(task, path, info);
      return;
    }
    let newGeneration = 0;
    const prepare = async (begin: () => Promise<number>): Promise<void> => {
      await task.body.end({ count, stateHash });
      newGeneration = await begin();
      await task.body.writeHeader({ info, generation: newGeneration, begins: true });
    };
    await this.#host.replace(info, prepare, () =>
      this.#publish(task, path, { info, generation: newGeneration, begins: true }),
    );
  }

  /**
   * Waits until the log is durable up to the snapshot's last entry, then publishes the snapshot without a new
   * generation.
   */
  async #publishWhenLogDurable(task: SnapshotTask, path: string, info: SnapshotInfo): Promise<void> {
    await this.#host.durable(info.index);
    const { generation } = this.#host;
    // After an installed snapshot, the log may still be empty. If the new snapshot ends with the same entry, the
    // generation begins after the new one as well.
    const startsGeneration = this.#newest?.begins === true && this.#newest.info.index === info.index;
    await task.body.writeHeader({ info, generation, begins: startsGeneration });
    const stale = generation !== this.#host.generation || !this.#host.holds(info.index, info.term);
    if (stale || !this.#isNotOlder(info)) throw supersededError(path);
    if (task.stopped) return;
    this.#publish(task, path, { info, generation, begins: startsGeneration });
  }

  #publish(task: SnapshotTask, from: string, snapshot: Omit<StoredSnapshot, 'path'>): void {
    const { disk, directory } = this.#options;
    const path = join(directory, snapshotName(snapshot.generation, snapshot.info.index));
    assert(this.#isNotOlder(snapshot.info), 'log: a snapshot replaces a newer one');
    task.body.close();
    try {
      disk.rename(from, path);
      disk.syncDir(directory);
    } catch (error) {
      // This is fatal, because it is unknown whether the rename has reached the disk.
      throw error instanceof DiskError ? this.#reportFailure(error) : error;
    }
    this.#newest = { ...snapshot, path };
    const olderNames = disk.list(directory).filter((name) => parseSnapshotName(name) && join(directory, name) !== path);
    this.#host.adopted(snapshot.info);
    this.#host.remove(olderNames.map((name) => join(directory, name)));
  }

  #isNotOlder({ index }: NewSnapshot): boolean {
    return index >= (this.#newest?.info.index ?? 0);
  }

  #discard(path: string): void {
    const { disk } = this.#options;
    if (this.#closed) return;
    catchDiskError(() => {
      if (disk.exists(path)) disk.unlink(path);
    });
  }

  #withLogError<T>(work: () => T): T {
    try {
      return work();
    } catch (error) {
      throw this.#toLogError(error);
    }
  }

  /** Converts an error for the host. A failure of the disk is fatal. Rethrows errors of any other kind. */
  #toLogError(error: unknown): LogError {
    if (error instanceof LogError) return error;
    if (!(error instanceof DiskError)) throw error;
    return error.code === 'full' ? new LogError('full', error.message) : this.#reportFailure(error);
  }

  #reportFailure(error: DiskError): LogError {
    const logError = new LogError('disk', error.message);
    this.#host.fail(logError);
    return logError;
  }
}

function roundDownToBlocks(bytes: number): number {
  return bytes - (bytes % BLOCK_CONTENT);
}

/** Runs the steps that write a snapshot, one at a time. Invokes no callbacks once it has ended. */
class SnapshotTask implements PendingSnapshot {
  readonly body: SnapshotBody;
  /** Called once, at the end. Converts an error into the one that the caller gets. */
  readonly #onEnd: (error: unknown) => LogError | undefined;
  /** The last step is in progress. It checks `stopped` before it commits, and the file is closed after it. */
  finishing = false;
  stopped = false;

  constructor(body: SnapshotBody, onEnd: (error: unknown) => LogError | undefined) {
    this.body = body;
    this.#onEnd = onEnd;
  }

  get written(): number {
    return roundDownToBlocks(this.body.size);
  }

  /** Runs one step. The task ends after the step if `last` is true, and after an error. */
  run(step: () => Promise<void>, done: Done, last = false): void {
    if (this.stopped) return;
    this.finishing = last;
    step().then(
      () => this.#endStep(done, last, undefined),
      (error: unknown) => this.#endStep(done, true, error),
    );
  }

  /** Cancels the task at the host's request, then calls `cleanUp`. */
  abort(cleanUp: () => void): void {
    if (this.stopped) return;
    this.stop();
    this.#onEnd(undefined);
    cleanUp();
  }

  stop(): void {
    this.stopped = true;
    if (!this.finishing) this.body.close();
  }

  #endStep(done: Done, last: boolean, error: unknown): void {
    this.finishing = false;
    if (this.stopped) {
      this.body.close();
      return;
    }
    if (!last) {
      done();
      return;
    }
    this.stop();
    done(this.#onEnd(error));
  }
}

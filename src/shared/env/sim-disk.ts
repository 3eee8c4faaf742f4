/**
 * The disk of a simulated machine: a `Disk` in memory, with a page cache that can be lost in a crash.
 *
 * ## Concept
 *
 * Every file has two contents: the one that programs read (*seen*, in the page cache), and the one on the medium
 * (*durable*). Both are lists of immutable sectors of 512 bytes. A write changes the seen content and marks its sectors
 * *dirty*. `syncSync` makes them durable, and so does the end of a write with `dsync`. Names work in the same way: a
 * creation, rename or removal is seen at once, and durable after `syncDir`.
 *
 * - `crash('drop')`: the power fails, and only durable data survives.
 * - `crash('tear')`: the power fails. Of the data that was not durable, each sector and each change of a name survives
 *   or not, at random. The same applies to the sectors of unfinished writes.
 * - `crash('kill')`: the process dies, but the machine keeps its page cache. Of an unfinished write, a random number of
 *   its first sectors is written.
 *
 * A crash closes all open files and locks: a file from before it throws, and never calls back. The restarted node can
 * use the disk at once.
 *
 * ## Failures
 *
 * - A write that fails with `io` behaves as on Linux: the page cache has the new bytes and treats them as written (they
 *   are not dirty), but only some of the sectors are on the medium. `evict` drops the clean part of the page cache, so
 *   it exposes a program that trusts what it reads after a failed write.
 * - `fail` makes a later step fail, also a read.
 * - `loseRename`: no sync makes this rename durable.
 * - `lying`: for these files and directories, a sync reports success but makes nothing durable.
 * - `latency`: slow writes.
 * - `capacity` can change at any time. With `copies`, an overwrite needs free space, too, as in a file system that
 *   never writes in place. If such a write finds no space, any part of it may be on the medium, as after a failure with
 *   `io`.
 *
 * ## Invariants that the disk checks
 *
 * There is only one write at a time in a file. The bytes of a write do not change before its callback. No callback runs
 * within `write`. The same calls with the same `random` and `schedule` give the same disk.
 */
import { catchDiskError } from './disk-errors.js';
import { type DataDirLock, type Disk, DiskError, type DiskFile, type OpenOptions } from './env.js';

export const SIM_SECTOR = 512;

export interface SimDiskOptions {
  /** Calls the callback later, never at once. It determines when a write ends. */
  readonly schedule: (callback: () => void) => void;
  /** Returns a number in [0, 1). It determines what survives a crash. */
  readonly random: () => number;
  /** Calls the callback after `ms` milliseconds. Without it, `latency` has no effect. */
  readonly after?: (ms: number, callback: () => void) => void;
  /** The size of the disk in bytes. Default: unlimited. */
  readonly capacity?: number;
  /** Called whenever an injected fault occurs. */
  readonly struck?: (what: DiskStep | 'full' | 'lie' | 'lost rename' | 'stuck') => void;
}

export type CrashMode = 'drop' | 'tear' | 'kill';
/**
 * The disk operations into which `fail` can inject an error. `onStep` reports all except `read`. `complete` is the end
 * of an asynchronous write.
 */
export type DiskStep = 'create' | 'write' | 'complete' | 'sync' | 'rename' | 'unlink' | 'syncDir' | 'read';

type Sector = Uint8Array;

interface Content {
  sectors: Sector[];
  size: number;
}

interface Inode {
  seen: Content;
  durable: Content;
  /** Indexes of the sectors in the page cache that the next sync will make durable. */
  readonly dirty: Set<number>;
}

type NameChange =
  | { readonly kind: 'create'; readonly path: string; readonly inode: Inode }
  | { readonly kind: 'rename'; readonly path: string; readonly to: string; readonly lost: boolean }
  | { readonly kind: 'unlink'; readonly path: string };

interface UnfinishedWrite {
  readonly inode: Inode;
  /** A copy of the data, taken when the write started. */
  readonly bytes: Uint8Array;
  readonly position: number;
}

interface Fault {
  readonly step: DiskStep;
  remaining: number;
  readonly code: DiskError['code'];
  readonly path: (path: string) => boolean;
}

const ZEROS: Sector = new Uint8Array(SIM_SECTOR);

function directoryOf(path: string): string {
  const end = path.lastIndexOf('/');
  return end <= 0 ? (end === 0 ? '/' : '.') : path.slice(0, end);
}

function trimTrailingSlash(path: string): string {
  return path.length > 1 && path.endsWith('/') ? path.slice(0, -1) : path;
}

/**
 * Writes `bytes` into a content, and returns the numbers of the changed sectors. Full sectors are views of `bytes`, so
 * the caller must not change `bytes` afterwards.
 */
function overwrite(content: Content, bytes: Uint8Array, position: number): number[] {
  const touchedSectors: number[] = [];
  const end = position + bytes.length;
  while (content.sectors.length * SIM_SECTOR < end) content.sectors.push(ZEROS);
  for (let sectorIndex = Math.floor(position / SIM_SECTOR); sectorIndex * SIM_SECTOR < end; sectorIndex++) {
    const start = sectorIndex * SIM_SECTOR;
    const from = Math.max(position, start);
    const to = Math.min(end, start + SIM_SECTOR);
    let sector = bytes.subarray(from - position, to - position);
    if (sector.length < SIM_SECTOR) {
      const part = sector;
      sector = content.sectors[sectorIndex]!.slice();
      sector.set(part, from - start);
    }
    content.sectors[sectorIndex] = sector;
    touchedSectors.push(sectorIndex);
  }
  content.size = Math.max(content.size, end);
  return touchedSectors;
}

function isLost(change: NameChange): boolean {
  return change.kind === 'rename' && change.lost;
}

function copyOf(content: Content): Content {
  return { sectors: [...content.sectors], size: content.size };
}

/** Copies one sector from the page cache to the medium. */
function persistSector(inode: Inode, sectorIndex: number): void {
  const { durable, seen } = inode;
  while (durable.sectors.length <= sectorIndex) durable.sectors.push(ZEROS);
  durable.sectors[sectorIndex] = seen.sectors[sectorIndex]!;
  durable.size = Math.max(durable.size, Math.min(seen.size, (sectorIndex + 1) * SIM_SECTOR));
}

/** Reads from `position` on into `bytes`. Returns the number of bytes that were there. */
function readInto(content: Content, bytes: Uint8Array, position: number): number {
  const end = Math.min(position + bytes.length, content.size);
  for (let at = position; at < end; ) {
    const inside = at % SIM_SECTOR;
    const length = Math.min(SIM_SECTOR - inside, end - at);
    bytes.set(content.sectors[Math.floor(at / SIM_SECTOR)]!.subarray(inside, inside + length), at - position);
    at += length;
  }
  return Math.max(0, end - position);
}

function bytesOf({ sectors, size }: Content): Uint8Array {
  const bytes = new Uint8Array(sectors.length * SIM_SECTOR);
  for (const [sectorIndex, sector] of sectors.entries()) bytes.set(sector, sectorIndex * SIM_SECTOR);
  return bytes.subarray(0, size);
}

function contentOf(bytes: Uint8Array): Content {
  const content: Content = { sectors: [], size: 0 };
  overwrite(content, bytes.slice(), 0);
  return content;
}

export class SimDisk implements Disk {
  /** Called before each `DiskStep` takes effect. A test can call `fork` in it, to try a crash at that point. */
  onStep: (step: DiskStep, path: string) => void = () => {};
  /** The size of the disk in bytes. */
  capacity: number;
  /** Simulates a copy-on-write file system, where even an overwrite needs free space while it is in progress. */
  copies = false;
  /** Selects the files and directories for which syncs, and writes with `dsync`, make nothing durable. */
  lying: (path: string) => boolean = () => false;
  /** The duration of an asynchronous write to a file, in ms. */
  latency: (path: string) => number = () => 0;
  /** The number of writes so far, including synchronous ones. */
  writes = 0;
  /** The byte range of each file's last durable asynchronous write. The most recently written file comes last. */
  readonly lastWrites = new Map<string, { readonly position: number; readonly bytes: number }>();
  readonly #schedule: SimDiskOptions['schedule'];
  readonly #random: SimDiskOptions['random'];
  readonly #after: SimDiskOptions['after'];
  readonly #onFault: NonNullable<SimDiskOptions['struck']>;
  #renamesToLose: { remaining: number; readonly path: (path: string) => boolean }[] = [];
  readonly #directories = new Set<string>(['/', '.']);
  #seenNames = new Map<string, Inode>();
  #durableNames = new Map<string, Inode>();
  /** Directory changes that are not durable yet, in order. */
  #pendingNameChanges: NameChange[] = [];
  #unfinishedWrites = new Set<UnfinishedWrite>();
  #faults: Fault[] = [];
  #locks = new Set<string>();
  /** The number of open handles per file. A removed file keeps its space until it is closed. */
  #openFiles = new Map<Inode, number>();
  /** Write completions delayed until `letGo`. Undefined if `hold` is not in effect. */
  #heldCompletions: (() => void)[] | undefined;
  #life = 1;

  constructor(options: SimDiskOptions) {
    this.#schedule = options.schedule;
    this.#random = options.random;
    this.#after = options.after;
    this.#onFault = options.struck ?? (() => {});
    this.capacity = options.capacity ?? Number.POSITIVE_INFINITY;
  }

  mkdir(path: string): void {
    const fullPath = trimTrailingSlash(path);
    if (this.#seenNames.has(fullPath)) throw new DiskError('io', `${fullPath} is not a directory`);
    for (let directory = fullPath; !this.#directories.has(directory); directory = directoryOf(directory))
      this.#directories.add(directory);
  }

  list(path: string): string[] {
    const directory = trimTrailingSlash(path);
    this.#checkDirectory(directory);
    const allPaths = [...this.#seenNames.keys(), ...this.#directories];
    const inside = allPaths.filter((name) => name !== directory && directoryOf(name) === directory);
    return inside.map((name) => name.slice(name.lastIndexOf('/') + 1)).sort();
  }

  exists(path: string): boolean {
    return this.#seenNames.has(trimTrailingSlash(path)) || this.#directories.has(trimTrailingSlash(path));
  }

  open(path: string, options: OpenOptions = {}): DiskFile {
    let inode = this.#seenNames.get(path);
    if (inode && options.create && options.exclusive) throw new DiskError('exists', `cannot open ${path}: it exists`);
    if (!inode) {
      if (!options.create) throw new DiskError('missing', `cannot open ${path}: no such file`);
      this.#checkDirectory(directoryOf(path));
      this.#step('create', path);
      inode = { seen: { sectors: [], size: 0 }, durable: { sectors: [], size: 0 }, dirty: new Set() };
      this.#seenNames.set(path, inode);
      this.#pendingNameChanges.push({ kind: 'create', path, inode });
    }
    return this.#file(path, inode, options.dsync === true);
  }

  rename(from: string, to: string): void {
    const inode = this.#seenNames.get(from);
    if (!inode) throw new DiskError('missing', `cannot rename ${from}: no such file`);
    this.#checkDirectory(directoryOf(to));
    this.#step('rename', from);
    this.#seenNames.delete(from);
    this.#seenNames.set(to, inode);
    this.#pendingNameChanges.push({ kind: 'rename', path: from, to, lost: this.#shouldLoseRename(from) });
  }

  unlink(path: string): void {
    if (!this.#seenNames.has(path)) throw new DiskError('missing', `cannot remove ${path}: no such file`);
    this.#step('unlink', path);
    this.#seenNames.delete(path);
    this.#pendingNameChanges.push({ kind: 'unlink', path });
  }

  remove(path: string, done: (error?: DiskError) => void): void {
    this.#runLater(() => this.unlink(path), done);
  }

  read(path: string, done: (error: DiskError | undefined, bytes: Uint8Array) => void): void {
    let bytes = ZEROS.subarray(0, 0);
    const work = (): void => {
      const file = this.open(path);
      bytes = new Uint8Array(file.size());
      file.readSync(bytes, 0);
      file.close();
    };
    this.#runLater(work, (error) => done(error, bytes));
  }

  /** Does the work at a later moment, unless the process or the machine crashes before. */
  #runLater(work: () => void, done: (error?: DiskError) => void): void {
    const life = this.#life;
    this.#schedule(() => {
      if (life !== this.#life) return;
      done(catchDiskError(work));
    });
  }

  rmdir(path: string): void {
    const directory = trimTrailingSlash(path);
    this.#checkDirectory(directory);
    if (this.list(directory).length > 0) throw new DiskError('io', `cannot remove ${directory}: it is not empty`);
    this.#directories.delete(directory);
  }

  free(path: string): number {
    this.#checkDirectory(trimTrailingSlash(path));
    if (this.capacity !== Number.POSITIVE_INFINITY) this.#onFault('full');
    return Math.max(0, this.capacity - this.#usedBytes());
  }

  syncDir(path: string): void {
    const directory = trimTrailingSlash(path);
    this.#checkDirectory(directory);
    this.#step('syncDir', directory);
    const pendingChanges: NameChange[] = [];
    for (const change of this.#pendingNameChanges) {
      const durable = directoryOf(change.path) === directory && !this.#fakesSync(directory) && !isLost(change);
      if (durable) this.#changeDurable(change);
      else pendingChanges.push(change);
    }
    this.#pendingNameChanges = pendingChanges;
  }

  lock(path: string): Promise<DataDirLock | undefined> {
    const directory = trimTrailingSlash(path);
    if (this.#locks.has(directory)) return Promise.resolve(undefined);
    this.#locks.add(directory);
    const life = this.#life;
    const release = (): void => {
      if (life === this.#life) this.#locks.delete(directory);
    };
    return Promise.resolve({ release });
  }

  /** Crashes the machine or, with `kill`, only the process. The disk can be used again at once. */
  crash(mode: CrashMode): void {
    if (mode === 'kill') {
      for (const { inode, bytes, position } of this.#unfinishedWrites) {
        const writtenBytes = Math.floor(this.#random() * (Math.ceil(bytes.length / SIM_SECTOR) + 1)) * SIM_SECTOR;
        this.#writeToCache(inode, bytes.subarray(0, writtenBytes), position);
      }
    } else {
      this.#powerOff(mode === 'tear' ? () => this.#random() < 0.5 : () => false);
    }
    this.#life++;
    this.#unfinishedWrites = new Set();
    this.#locks = new Set();
    this.#openFiles = new Map();
    this.#faults = [];
    this.#renamesToLose = [];
    if (this.#heldCompletions) this.#heldCompletions = [];
  }

  /**
   * Returns a copy of this disk, including unfinished writes, so that a test can crash the copy. Files and locks that
   * are open here are not open in the copy.
   */
  fork(options: SimDiskOptions): SimDisk {
    const copy = new SimDisk({ capacity: this.capacity, ...options });
    copy.copies = this.copies;
    const copies = new Map<Inode, Inode>();
    const inodeCopy = (inode: Inode): Inode => {
      let copiedInode = copies.get(inode);
      if (!copiedInode) {
        copiedInode = { seen: copyOf(inode.seen), durable: copyOf(inode.durable), dirty: new Set(inode.dirty) };
        copies.set(inode, copiedInode);
      }
      return copiedInode;
    };
    for (const directory of this.#directories) copy.#directories.add(directory);
    for (const [path, inode] of this.#seenNames) copy.#seenNames.set(path, inodeCopy(inode));
    for (const [path, inode] of this.#durableNames) copy.#durableNames.set(path, inodeCopy(inode));
    copy.#pendingNameChanges = this.#pendingNameChanges.map((change) =>
      change.kind === 'create' ? { ...change, inode: inodeCopy(change.inode) } : change,
    );
    for (const unfinishedWrite of this.#unfinishedWrites)
      copy.#unfinishedWrites.add({ ...unfinishedWrite, inode: inodeCopy(unfinishedWrite.inode) });
    return copy;
  }

  /**
   * Makes the `nth` step of this kind from now on (1: the next) fail with `code`. Only steps on paths that `path`
   * accepts count.
   */
  fail(step: DiskStep, nth: number, code: DiskError['code'], path: (path: string) => boolean = () => true): void {
    this.#faults.push({ step, remaining: nth, code, path });
  }

  /**
   * Makes the `nth` rename from now on (1: the next) never become durable, although programs see it. Only renames of
   * paths that `path` accepts count.
   */
  loseRename(nth: number, path: (path: string) => boolean = () => true): void {
    this.#renamesToLose.push({ remaining: nth, path });
  }

  /** Cancels the failures from `fail` that have not occurred yet. */
  forgetFaults(): void {
    this.#faults = [];
  }

  /** Delays the completion of all writes until `letGo`. */
  hold(): void {
    this.#heldCompletions ??= [];
  }

  /** Completes the delayed writes in order, and ends `hold`. */
  letGo(): void {
    const heldCompletions = this.#heldCompletions ?? [];
    this.#heldCompletions = undefined;
    for (const complete of heldCompletions) this.#schedule(complete);
  }

  /** Drops the clean part of the page cache, so that programs see the medium again, except for dirty sectors. */
  evict(): void {
    for (const inode of this.#inodes()) {
      for (let sectorIndex = 0; sectorIndex < inode.seen.sectors.length; sectorIndex++) {
        if (!inode.dirty.has(sectorIndex))
          inode.seen.sectors[sectorIndex] = inode.durable.sectors[sectorIndex] ?? ZEROS;
      }
    }
  }

  /** The content of a file that programs see. */
  content(path: string): Uint8Array {
    return bytesOf(this.#inode(path).seen);
  }

  /** Creates a file that is seen and durable at once, as if another machine had written it. */
  plant(path: string, bytes: Uint8Array): void {
    this.mkdir(directoryOf(path));
    const inode = { seen: contentOf(bytes), durable: contentOf(bytes), dirty: new Set<number>() };
    this.#seenNames.set(path, inode);
    this.#durableNames.set(path, inode);
  }

  /** Flips one bit of a file, both on the medium and in the page cache, as if the medium had decayed. */
  flipBit(path: string, bit: number): void {
    const inode = this.#inode(path);
    const at = Math.floor(bit / 8);
    for (const content of [inode.seen, inode.durable]) {
      if (at >= content.size) continue;
      const byte = content.sectors[Math.floor(at / SIM_SECTOR)]![at % SIM_SECTOR]!;
      overwrite(content, new Uint8Array([byte ^ (1 << (bit % 8))]), at);
    }
  }

  #inodes(): Set<Inode> {
    return new Set([...this.#seenNames.values(), ...this.#durableNames.values()]);
  }

  #inode(path: string): Inode {
    const inode = this.#seenNames.get(path);
    if (!inode) throw new DiskError('missing', `no file ${path}`);
    return inode;
  }

  #checkDirectory(path: string): void {
    if (!this.#directories.has(path)) throw new DiskError('missing', `no directory ${path}`);
  }

  /** Reports a disk operation to `onStep`, and throws if `fail` has scheduled an error for it. */
  #step(step: DiskStep, path: string): void {
    const fault = this.#takeFault(step, path);
    if (fault) throw fault;
  }

  #takeFault(step: DiskStep, path: string): DiskError | undefined {
    if (step !== 'read') this.onStep(step, path);
    for (const fault of this.#faults) {
      if (fault.step !== step || !fault.path(path) || --fault.remaining > 0) continue;
      this.#faults = this.#faults.filter((other) => other !== fault);
      this.#onFault(step);
      return new DiskError(fault.code, `cannot ${step} ${path}: ordered to fail (${fault.code})`);
    }
    return undefined;
  }

  #usedBytes(): number {
    let usedBytes = 0;
    for (const inode of new Set([...this.#seenNames.values(), ...this.#openFiles.keys()])) usedBytes += inode.seen.size;
    return usedBytes;
  }

  #lacksSpace(inode: Inode, position: number, end: number): boolean {
    if (this.capacity === Number.POSITIVE_INFINITY) return false;
    const extraBytes = end - (this.copies ? position : inode.seen.size);
    return extraBytes > 0 && this.#usedBytes() + extraBytes > this.capacity;
  }

  #shouldLoseRename(path: string): boolean {
    const renameFault = this.#renamesToLose.find((each) => each.path(path) && --each.remaining === 0);
    if (renameFault) {
      this.#renamesToLose = this.#renamesToLose.filter((each) => each !== renameFault);
      this.#onFault('lost rename');
    }
    return renameFault !== undefined;
  }

  /** Whether the disk only pretends to make this path durable. */
  #fakesSync(path: string): boolean {
    const isLying = this.lying(path);
    if (isLying) this.#onFault('lie');
    return isLying;
  }

  #writeToCache(inode: Inode, bytes: Uint8Array, position: number): number[] {
    const touchedSectors = bytes.length === 0 ? [] : overwrite(inode.seen, bytes, position);
    for (const sectorIndex of touchedSectors) inode.dirty.add(sectorIndex);
    return touchedSectors;
  }

  /**
   * Executes a write. A failed write is visible and clean in the page cache, but only partly on the medium. A disk that
   * lies writes nothing to the medium, so it cannot overtake the writes that it has only pretended.
   */
  #execute(
    path: string,
    { inode, bytes, position }: UnfinishedWrite,
    dsync: boolean,
    error: DiskError | undefined,
  ): void {
    const extendsFile = position + bytes.length > inode.seen.size;
    if (error && error.code !== 'io' && (error.code !== 'full' || extendsFile)) return;
    const sectorIndexes = this.#writeToCache(inode, bytes, position);
    if (this.lying(path)) return;
    for (const sectorIndex of sectorIndexes) {
      if (error ? this.#random() < 0.5 : dsync) persistSector(inode, sectorIndex);
      if (error || dsync) inode.dirty.delete(sectorIndex);
    }
  }

  #sync(inode: Inode, error: DiskError | undefined): void {
    for (const sectorIndex of inode.dirty) if (!error || this.#random() < 0.5) persistSector(inode, sectorIndex);
    inode.dirty.clear();
    if (!error) inode.durable.size = inode.seen.size;
  }

  #changeDurable(change: NameChange): void {
    if (change.kind === 'create') {
      this.#durableNames.set(change.path, change.inode);
      return;
    }
    const inode = this.#durableNames.get(change.path);
    if (!inode) return;
    this.#durableNames.delete(change.path);
    if (change.kind === 'rename') this.#durableNames.set(change.to, inode);
  }

  #powerOff(survives: () => boolean): void {
    for (const { inode, bytes, position } of this.#unfinishedWrites) this.#writeToCache(inode, bytes, position);
    for (const inode of new Set([
      ...this.#inodes(),
      ...[...this.#unfinishedWrites].map((unfinishedWrite) => unfinishedWrite.inode),
    ])) {
      for (const sectorIndex of inode.dirty) if (survives()) persistSector(inode, sectorIndex);
      inode.dirty.clear();
    }
    for (const change of this.#pendingNameChanges) if (survives() && !isLost(change)) this.#changeDurable(change);
    this.#pendingNameChanges = [];
    this.#seenNames = new Map(this.#durableNames);
    for (const inode of this.#inodes()) inode.seen = copyOf(inode.durable);
  }

  #file(path: string, inode: Inode, dsync: boolean): DiskFile {
    const life = this.#life;
    let closed = false;
    let isWriting = false;
    this.#openFiles.set(inode, (this.#openFiles.get(inode) ?? 0) + 1);
    const alive = (): boolean => life === this.#life && !closed;
    const check = (): void => {
      if (life !== this.#life) throw new DiskError('io', `${path}: the machine that had it open has crashed`);
      if (closed) throw new DiskError('io', `${path} is closed`);
      if (isWriting) throw new Error(`two writes at once to ${path}`);
    };
    return {
      path,
      write: (bytes, position, done) => {
        check();
        isWriting = true;
        this.#submit(path, { inode, bytes: bytes.slice(), position }, bytes, dsync, (error) => {
          isWriting = false;
          if (alive()) done(error);
        });
      },
      writeSync: (bytes, position) => {
        check();
        const error = this.#beginWrite(path, inode, position, position + bytes.length);
        this.#execute(path, { inode, bytes: bytes.slice(), position }, dsync && !this.#fakesSync(path), error);
        if (error) throw error;
      },
      readSync: (bytes, position) => {
        if (life !== this.#life || closed) check();
        this.#step('read', path);
        return readInto(inode.seen, bytes, position);
      },
      syncSync: () => {
        check();
        const error = this.#takeFault('sync', path);
        if (!this.#fakesSync(path)) this.#sync(inode, error);
        if (error) throw error;
      },
      size: () => {
        if (life !== this.#life || closed) check();
        return inode.seen.size;
      },
      close: () => {
        if (!closed && life === this.#life) this.#closeInode(inode);
        closed = true;
      },
    };
  }

  #closeInode(inode: Inode): void {
    const openHandles = this.#openFiles.get(inode)! - 1;
    if (openHandles > 0) this.#openFiles.set(inode, openHandles);
    else this.#openFiles.delete(inode);
  }

  #recordLastWrite(path: string, position: number, bytes: number): void {
    this.lastWrites.delete(path);
    this.lastWrites.set(path, { position, bytes });
  }

  #beginWrite(path: string, inode: Inode, position: number, end: number): DiskError | undefined {
    this.writes++;
    const error = this.#takeFault('write', path);
    if (error || !this.#lacksSpace(inode, position, end)) return error;
    this.#onFault('full');
    return new DiskError('full', `cannot write ${path}: no space left`);
  }

  #submit(
    path: string,
    unfinishedWrite: UnfinishedWrite,
    callerBytes: Uint8Array,
    dsync: boolean,
    done: (error?: DiskError) => void,
  ): void {
    const { inode, bytes, position } = unfinishedWrite;
    const error = this.#beginWrite(path, inode, position, position + bytes.length);
    const life = this.#life;
    this.#unfinishedWrites.add(unfinishedWrite);
    const complete = (): void => {
      if (life !== this.#life) return;
      if (Buffer.compare(bytes, callerBytes) !== 0) throw new Error(`bytes of a write to ${path} changed under way`);
      const failure = this.#takeFault('complete', path) ?? error;
      this.#unfinishedWrites.delete(unfinishedWrite);
      const durable = dsync && !this.#fakesSync(path);
      this.#execute(path, unfinishedWrite, durable, failure);
      if (!failure && durable) this.#recordLastWrite(path, position, bytes.length);
      done(failure);
    };
    const ms = this.latency(path);
    if (this.#heldCompletions) {
      this.#onFault('stuck');
      this.#heldCompletions.push(complete);
    } else if (ms > 0 && this.#after) this.#after(ms, complete);
    else this.#schedule(complete);
  }
}

/** The disk of a node that keeps nothing. */
export const memoryDisk = (defer: SimDiskOptions['schedule']): SimDisk =>
  new SimDisk({ schedule: defer, random: Math.random });

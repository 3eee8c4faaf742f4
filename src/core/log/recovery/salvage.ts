/**
 * Makes a damaged directory valid again, so that the host can restore the rest from the other members.
 *
 * ## What is kept
 *
 * Salvage keeps everything that is verifiably valid and of use:
 *
 * - the log up to the first invalid batch, if it continues the newest valid snapshot; otherwise that snapshot alone
 *   with an empty log; otherwise nothing;
 * - of term and vote, the valid copy. If there is none, it writes the highest term of log and snapshot, no vote, and a
 *   start counter that no real node reaches;
 * - the bootstrap record, if it is valid. Every other member has it too.
 *
 * Salvage never sees a directory without a valid `meta`: openLog rejects it, because nothing proves which node it
 * belongs to.
 *
 * ## Rules
 *
 * - *The mark comes first.* The file `damaged` is durable before salvage changes anything. It stays until the host
 *   reports that the directory again holds everything that it may have acknowledged (`Log.markRepaired`). After a crash
 *   at any point, the next start finishes the work.
 * - *No damaged data is deleted at once.* Files that are damaged or of no use any more move to `damaged-<n>/`. If the
 *   start of a segment stays in the log, a copy of the whole segment goes there. The newest three of these directories
 *   are kept, and the operator is told.
 * - After salvage, normal recovery reads the directory again, and must find it valid.
 */

import type { Disk } from '../../../shared/env/env.js';
import type { LogEvent } from '../../../shared/env/log-event.js';
import { BOOTSTRAP_FILE, readBootstrap } from '../bootstrap-record.js';
import { type DataDir, join, readWhole, unlessCorrupt, writeAtomically } from '../files.js';
import { EntryTable } from '../segments/entry-table.js';
import {
  FIRST_GENERATION,
  FIRST_SEGMENT_BYTES,
  makeSegment,
  parseSegmentName,
  refill,
  segmentName,
} from '../segments/segment.js';
import { encodeSnapshotHeader, parseSnapshotName, snapshotName } from '../snapshots/snapshot-file.js';
import { type FoundSnapshots, readSnapshots, type StoredSnapshot } from '../snapshots/snapshots.js';
import { encodeVote, readVotes, VOTE_FILES, type VoteCopy } from '../vote.js';
import { Scan, type ScanPosition } from './recovery.js';

/**
 * The marker file of a damaged directory. Its text is for the operator; code reads only the `FORGOTTEN_PREFIX` prefix.
 */
export const DAMAGED_FILE = 'damaged';
const KEPT_DIRECTORIES = 3;
const DAMAGED_DIRECTORY = /^damaged-(\d+)$/;
/**
 * A lost start counter is replaced by a value above this, which is higher than any real counter and leaves room for
 * later losses.
 */
export const LOST_STARTS = 0x4000_0000;
const STARTS_PER_LOSS = 0x1_0000;
const COPY_BYTES = 1024 * 1024;

interface SalvageOptions extends DataDir {
  readonly segmentBytes: number;
  readonly onWarning: (message: string, event: LogEvent) => void;
}

export function isMarkedDamaged(disk: Disk, directory: string): boolean {
  return disk.exists(join(directory, DAMAGED_FILE));
}

/** Marks the directory as damaged, durably. */
export function markDamaged(disk: Disk, directory: string, why: string): void {
  if (!isMarkedDamaged(disk, directory))
    writeAtomically(disk, directory, DAMAGED_FILE, new TextEncoder().encode(`${why}\n`));
}

/** Prefix of the marker file's text if the term and vote were lost too. */
const FORGOTTEN_PREFIX = 'forgotten: ';

/** Marks a directory that is intact but may lack acknowledged entries and votes, as after a restore from a backup. */
export function markForgotten(disk: Disk, directory: string, why: string): void {
  writeAtomically(disk, directory, DAMAGED_FILE, new TextEncoder().encode(`${FORGOTTEN_PREFIX}${why}\n`));
}

export function isMarkedForgotten(disk: Disk, directory: string): boolean {
  const markerBytes = readWhole(disk, join(directory, DAMAGED_FILE));
  return markerBytes !== undefined && new TextDecoder().decode(markerBytes).startsWith(FORGOTTEN_PREFIX);
}

/** Durably removes the `damaged` marker file. Throws DiskError. */
export function clearDamagedMark(disk: Disk, directory: string): void {
  if (!isMarkedDamaged(disk, directory)) return;
  disk.unlink(join(directory, DAMAGED_FILE));
  disk.syncDir(directory);
}

function directoryNumbers(disk: Disk, directory: string): number[] {
  const numbers = disk.list(directory).flatMap((name) => Number(DAMAGED_DIRECTORY.exec(name)?.[1] ?? Number.NaN));
  return numbers.filter((number) => !Number.isNaN(number)).sort((a, b) => a - b);
}

/** The directory for damaged files. It is created when the first file goes there. */
export class QuarantineDirectory {
  readonly #options: Pick<SalvageOptions, 'disk' | 'directory' | 'onWarning'>;
  #directory: string | undefined;

  constructor(options: Pick<SalvageOptions, 'disk' | 'directory' | 'onWarning'>) {
    this.#options = options;
  }

  /** The n of this quarantine directory's name, `damaged-<n>`. The directory may not exist yet. */
  get number(): number {
    return (directoryNumbers(this.#options.disk, this.#options.directory).at(-1) ?? 0) + (this.#directory ? 0 : 1);
  }

  /** Durably moves a file into the quarantine directory. Ignores a missing file. */
  move(name: string): void {
    const { disk, directory } = this.#options;
    if (!disk.exists(join(directory, name))) return;
    const dir = this.#createDirectory();
    disk.rename(join(directory, name), join(dir, name));
    disk.syncDir(dir);
    disk.syncDir(directory);
  }

  /** Durably copies a file into the quarantine directory. */
  copy(name: string): void {
    const { disk, directory } = this.#options;
    const bytes = readWhole(disk, join(directory, name));
    if (bytes) writeAtomically(disk, this.#createDirectory(), name, bytes);
  }

  #createDirectory(): string {
    if (this.#directory !== undefined) return this.#directory;
    const { disk, directory, onWarning } = this.#options;
    const numbers = directoryNumbers(disk, directory);
    const number = (numbers.at(-1) ?? 0) + 1;
    for (const oldNumber of numbers.slice(0, Math.max(0, numbers.length - KEPT_DIRECTORIES + 1))) {
      const dir = join(directory, `damaged-${oldNumber}`);
      onWarning(`removing ${dir}: only the newest ${KEPT_DIRECTORIES} folders of damaged files are kept`, {
        event: 'quarantine.removed',
        path: dir,
      });
      for (const name of disk.list(dir)) disk.unlink(join(dir, name));
      disk.rmdir(dir);
    }
    this.#directory = join(directory, `damaged-${number}`);
    disk.mkdir(this.#directory);
    onWarning(`keeping damaged files in ${this.#directory}`, { event: 'quarantine.created', path: this.#directory });
    return this.#directory;
  }
}

export class Salvage {
  readonly #options: SalvageOptions;
  readonly #quarantine: QuarantineDirectory;

  constructor(options: SalvageOptions) {
    this.#options = options;
    this.#quarantine = new QuarantineDirectory(options);
  }

  /** Salvages the snapshots, log and votes. The directory must already be marked as damaged. Rejects with DiskError. */
  async run(verifiedSnapshotPath: string | undefined): Promise<void> {
    const snapshots = readSnapshots(this.#options, verifiedSnapshotPath);
    for (const { path } of snapshots.bad) this.#quarantine.move(nameOf(path));
    const table = new EntryTable();
    const term = await this.#salvageLog(snapshots, table);
    const bootstrap = unlessCorrupt(() => readBootstrap(this.#options));
    if (!bootstrap) this.#quarantine.move(BOOTSTRAP_FILE);
    this.#salvageVotes(term, bootstrap !== undefined);
  }

  /** Makes the log valid, and returns the highest term in log and snapshot. */
  async #salvageLog({ newest }: FoundSnapshots, table: EntryTable): Promise<number> {
    const generation = newest?.generation ?? FIRST_GENERATION;
    const stop = this.#findFirstInvalid(generation, newest, table);
    if (stop === 'nothing') {
      await this.#replaceLog(newest);
      return newest?.info.term ?? 0;
    }
    for (const { name, generation: segmentGeneration, segment } of this.#segments()) {
      const isAfterStop =
        stop &&
        segmentGeneration === generation &&
        (segment > stop.segment || (segment === stop.segment && stop.offset === 0));
      if (segmentGeneration > generation || isAfterStop) this.#quarantine.move(name);
    }
    if (stop && stop.offset > 0) await this.#truncateSegment(generation, stop);
    return table.term(table.last);
  }

  /**
   * Finds the first invalid place in the log. Returns undefined if there is none, and `nothing` if no part of the log
   * is of use. Fills the table with the valid entries.
   */
  #findFirstInvalid(
    generation: number,
    newestSnapshot: StoredSnapshot | undefined,
    table: EntryTable,
  ): ScanPosition | 'nothing' | undefined {
    const snapshot = newestSnapshot && {
      index: newestSnapshot.info.index,
      term: newestSnapshot.info.term,
      begins: newestSnapshot.begins,
    };
    let stop: ScanPosition | undefined;
    for (;;) {
      table.reset(0, 0);
      // Passing a `stop` excludes higher generations, which are useless without their snapshot.
      const scan = new Scan({
        ...this.#options,
        generation,
        snapshot,
        table,
        stop: stop ?? { segment: Number.MAX_SAFE_INTEGER, offset: 0 },
      });
      const result = unlessCorrupt(() => scan.run());
      if (result) return result.end ? stop : 'nothing';
      const at = scan.at;
      const isEarlier =
        at && (!stop || at.segment < stop.segment || (at.segment === stop.segment && at.offset < stop.offset));
      if (!isEarlier) return 'nothing';
      stop = at;
    }
  }

  /** Quarantines a copy of the segment, then overwrites the original from `offset` on with the fill pattern. */
  async #truncateSegment(generation: number, { segment, offset }: ScanPosition): Promise<void> {
    const { disk, directory, identity } = this.#options;
    const name = segmentName(generation, segment);
    this.#quarantine.copy(name);
    const file = disk.open(join(directory, name));
    const size = file.size();
    file.close();
    await refill(disk, join(directory, name), { identity, generation, segment }, offset, size);
  }

  /** Quarantines all segments and creates an empty log. If a snapshot exists, the new log starts a new generation. */
  async #replaceLog(newestSnapshot: StoredSnapshot | undefined): Promise<void> {
    const { identity, segmentBytes } = this.#options;
    const segments = this.#segments();
    for (const { name } of segments) this.#quarantine.move(name);
    const highestGeneration = Math.max(0, newestSnapshot?.generation ?? 0, ...segments.map((each) => each.generation));
    const generation = newestSnapshot ? highestGeneration + 1 : FIRST_GENERATION;
    const size = Math.min(segmentBytes, FIRST_SEGMENT_BYTES);
    const segmentId = { identity, generation, segment: 1 };
    await makeSegment({ ...this.#options, place: segmentId, size, background: false });
    if (newestSnapshot) this.#beginGeneration(newestSnapshot, generation);
  }

  /** Copies the snapshot with a new header that makes it the start of log generation `generation`. */
  #beginGeneration({ path, info }: StoredSnapshot, generation: number): void {
    const { disk, directory, identity, crc32c } = this.#options;
    const name = snapshotName(generation, info.index);
    const from = disk.open(path);
    const to = disk.open(join(directory, `${name}.tmp`), { create: true });
    const header = encodeSnapshotHeader({ info, generation, begins: true }, identity, crc32c);
    to.writeSync(header, 0);
    const bytes = new Uint8Array(COPY_BYTES);
    for (let at = header.length, bytesRead = 1; bytesRead > 0; at += bytesRead) {
      bytesRead = from.readSync(bytes, at);
      to.writeSync(bytes.subarray(0, bytesRead), at);
    }
    to.syncSync();
    to.close();
    from.close();
    disk.rename(join(directory, `${name}.tmp`), join(directory, name));
    disk.syncDir(directory);
    for (const otherName of disk.list(directory))
      if (parseSnapshotName(otherName) && otherName !== name) disk.unlink(join(directory, otherName));
  }

  /** Writes valid copies of term and vote, which also say whether there is a bootstrap record. */
  #salvageVotes(term: number, bootstrapped: boolean): void {
    const { disk, directory, identity, crc32c, onWarning } = this.#options;
    const foundVotes = unlessCorrupt(() => readVotes(this.#options));
    if (foundVotes && foundVotes.newest.bootstrapped === bootstrapped) return;
    let copy: VoteCopy;
    if (foundVotes) copy = { ...foundVotes.newest, generation: foundVotes.newest.generation + 1, bootstrapped };
    else {
      const starts = LOST_STARTS + this.#quarantine.number * STARTS_PER_LOSS;
      copy = { generation: 1, term, vote: 0, starts, bootstrapped, nonce: 0 };
      onWarning(`term and vote are lost; continuing in term ${term}`, { event: 'vote.lost', term });
    }
    const bytes = encodeVote(copy, identity, crc32c);
    for (const name of VOTE_FILES) {
      if (!foundVotes) this.#quarantine.move(name);
      writeAtomically(disk, directory, name, bytes);
    }
  }

  #segments(): { name: string; generation: number; segment: number }[] {
    const { disk, directory } = this.#options;
    return disk.list(directory).flatMap((name) => {
      const parsedName = parseSegmentName(name);
      return parsedName ? [{ name, ...parsedName }] : [];
    });
  }
}

function nameOf(path: string): string {
  return path.slice(path.lastIndexOf('/') + 1);
}

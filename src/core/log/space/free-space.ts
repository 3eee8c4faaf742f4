/**
 * Decides whether the disk has space for the log, from measurements and from the results of writes.
 *
 * ## Concept
 *
 * `space.ts` derives limits from the free space that the system reports. That number may be wrong: there may be a
 * quota, the file system may not know, or other programs may write to the same disk. So the result of writes counts as
 * well: after a write that found the disk full, the disk counts as full until a write succeeds or files are removed.
 *
 * If the disk reported plenty of space at that moment, another program may have filled it for an instant, so the next
 * attempt decides. If that attempt also fails despite reported space, the directory's current size becomes its inferred
 * size *limit*, which rises whenever more data turns out to fit. A limit may be wrong nevertheless, or become wrong,
 * because other files under the same quota are removed. So if nothing but the limit prevents the log from accepting
 * client data, the log creates a spare segment beyond the limit once a minute. If that succeeds, the limit is removed.
 *
 * A log that needs space may still get it without help, because a new snapshot makes its older segments obsolete. As
 * long as that is possible, the node accepts writes from clients; they wait in the log, unacknowledged. The node
 * refuses them when the space has not come after a few checks in a row, or when a snapshot would free nothing.
 *
 * ## Invariants
 *
 * - The space for one more snapshot stays free, except for writes that cannot wait for a snapshot.
 * - This class only measures. It removes neither segments nor quarantined files.
 */
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Disk, DiskError } from '../../../shared/env/env.js';
import { readableSize } from '../recovery/quarantine.js';
import { MIN_SEGMENT, type Space, spaceOf } from './space.js';

/** Upper bound for the reported entry size limit. No chain of entries is larger. */
const MAX_ENTRY_BYTES = 1024 ** 3;
/** Number of `check` calls between attempts to create a segment beyond the directory's inferred size limit. */
const CHECKS_BETWEEN_TRIALS = 60;
/** The disk counts as full once a log write has waited for space through this many consecutive `check` calls. */
const MAX_WAITING_CHECKS = 3;
/** Waiting entries count as at least this many bytes. */
const MIN_BACKLOG_BYTES = 1024 ** 2;
/**
 * A directory may try to grow to this multiple of its inferred size limit. The excess is smaller than the minimum space
 * of a log, so the space for a snapshot stays free nevertheless.
 */
const LIMIT_GROWTH_FACTOR = 1.02;

interface SpaceHost {
  readonly disk: Disk;
  readonly directory: string;
  readonly segmentBytes: number;
  /** Total size of the log's segments in bytes. */
  logFileBytes(): number;
  /** Bytes of snapshots: the newest one, and the part of the next one that is written. */
  snapshotBytes(): number;
  /** Unused bytes in existing segments. */
  unusedSegmentBytes(): number;
  /** Bytes of the files that are being removed. */
  removalBytes(): number;
  /** Bytes of the next snapshot that are already written. */
  snapshotWritten(): number;
  /** Whether a newer snapshot would make segments obsolete. */
  canShorten(): boolean;
  /** Whether the node has applied no entry since its start. */
  hasAppliedNothing(): boolean;
  /** Whether a log write is waiting for disk space. */
  batchWaits(): boolean;
  /** Bytes of entries that are not yet durable. */
  pendingBytes(): number;
  /** Whether the disk had no space for a spare segment. */
  lacksSpare(): boolean;
  /** Frees the space of snapshots that were replaced, but are still being read. Returns false if there are none. */
  reclaim(): boolean;
  /** Called when the free space of the data directory cannot be determined. */
  onDataDirLost(error: DiskError): void;
  /** Called when `entryBytes`, `deletionBytes` or `pressed` has changed. */
  onChange(): void;
}

export class DiskFreeSpace {
  readonly #host: SpaceHost;
  #snapshotReserveBytes: number;
  /** Free bytes as the disk reports them. */
  #reportedFreeBytes = 0;
  /** Free bytes, capped by `#inferredLimitBytes`. */
  #freeBytes = 0;
  /** The result of the last measurement. */
  space: Space;
  /** The directory's size limit in bytes, inferred from writes that failed with a full disk. */
  #inferredLimitBytes = Number.POSITIVE_INFINITY;
  /** Size of the file passed to `expectFile`, if it does not fit on the disk; otherwise 0. */
  #expectedBytes = 0;
  /**
   * The result of the last write that needed new disk space. `doubtful` means a first disk-full error while the disk
   * reported plenty of space.
   */
  #lastWriteResult: 'stored' | 'doubtful' | 'full' = 'stored';
  /** Number of `check` calls since `#inferredLimitBytes` was set or last probed. */
  #checksWithLimit = 0;
  /** Whether a spare segment is being created to test if `#inferredLimitBytes` still applies. */
  #isProbingLimit = false;
  /** Size in bytes of the segment that a waiting log write last requested. */
  #requestedSegmentBytes = 0;
  /** Number of consecutive `check` calls that found a log write waiting for disk space. */
  #checksWithWaitingBatch = 0;
  /** The largest entry with client data that may be appended now, in bytes: a power of two, or 0 if none may. */
  entryBytes = 0;
  /**
   * The largest delete-only entry that may be appended now. Such an entry may use the space that is reserved for a
   * snapshot, because it makes the snapshot smaller.
   */
  deletionBytes = 0;
  #neededSnapshot = false;

  /** `reserve` is the size in bytes of one more snapshot. */
  constructor(host: SpaceHost, reserve: number) {
    this.#host = host;
    this.#snapshotReserveBytes = reserve;
    this.space = this.#measure();
    this.#setLimits();
  }

  /** Whether the log needs space that a new snapshot would free. */
  get pressed(): boolean {
    return this.#lacksSpace && this.#host.canShorten();
  }

  /**
   * Whether `bytes` of new entries might fit only after a snapshot, although the disk is not full. The bytes count
   * three times: in the log, as unused segment ends, and in the snapshot reserve once applied.
   */
  isTightFor(bytes: number): boolean {
    const freeSpace =
      this.#host.unusedSegmentBytes() + this.#freeBytes - this.#remainingReserve - this.space.segmentBytes;
    return this.space.entryBytes > 0 && 3 * bytes > freeSpace;
  }

  get #lacksSpace(): boolean {
    const { batchWaits, lacksSpare } = this.#host;
    return this.#lastWriteResult === 'full' || batchWaits() || lacksSpare() || this.#expectedBytes > this.#freeBytes;
  }

  /**
   * The space for the entries that wait for a full disk, counted as in `isTightFor`; 0 if none wait. The node may have
   * applied them, and then cannot finish a snapshot before all are stored. Rounded up, so that it rarely changes.
   */
  get backlogBytes(): number {
    const bytes = this.#checksWithWaitingBatch > 0 ? this.#host.pendingBytes() : 0;
    return bytes === 0 ? 0 : 3 * 2 ** Math.ceil(Math.log2(Math.max(bytes, MIN_BACKLOG_BYTES)));
  }

  /** The size that the directory could have. */
  get capacityBytes(): number {
    return this.#usedBytes + this.#freeBytes;
  }

  /** The space that must be added to accept client data, as far as it is known. May be negative. */
  get missingBytes(): number {
    return this.#remainingReserve + this.#bytesForLog - this.#freeBytes;
  }

  get #bytesForLog(): number {
    const waitingBytes = this.#host.batchWaits() ? this.#requestedSegmentBytes : 0;
    return Math.max(this.space.neededBytes - this.#remainingReserve, waitingBytes, this.backlogBytes);
  }

  /** Describes for the operator why there is no space for client data. */
  describe(): string {
    const reserve = this.#remainingReserve;
    const bytesForLog = this.#bytesForLog;
    const { missingBytes } = this;
    if (missingBytes <= 0 || this.#freeBytes < this.#reportedFreeBytes)
      return `a write found no space, although the disk reports ${readableSize(this.#reportedFreeBytes)} free`;
    const snapshotPurpose = reserve > 0 ? [`${readableSize(reserve)} for the next snapshot`] : [];
    const purposes =
      bytesForLog > 0 ? [...snapshotPurpose, `${readableSize(bytesForLog)} for the log`] : snapshotPurpose;
    return `${readableSize(this.#freeBytes)} are free, and ${readableSize(missingBytes)} more are needed: ${purposes.join(' and ')}`;
  }

  reserve(bytes: number): void {
    this.#snapshotReserveBytes = bytes;
    this.update();
  }

  /** Announces an incoming file of this size. If it does not fit, `pressed` becomes true to request log compaction. */
  expectFile(bytes: number): void {
    this.#expectedBytes = bytes;
    this.update();
    if (bytes <= this.#freeBytes) this.#expectedBytes = 0;
  }

  /** Size in bytes of the spare segment that there is space for now; 0 if there is none. */
  spaceForSpare(): number {
    this.space = this.#measure();
    if (this.#freeBytes >= this.space.spareBytes) return this.space.segmentBytes;
    if (this.space.entryBytes > 0 || this.#checksWithLimit < CHECKS_BETWEEN_TRIALS) return 0;
    this.#checksWithLimit = 0;
    const { spareBytes, segmentBytes } = this.#spaceWith(this.#reportedFreeBytes);
    this.#isProbingLimit = this.#reportedFreeBytes >= spareBytes;
    return this.#isProbingLimit ? segmentBytes : 0;
  }

  /**
   * Whether a waiting batch may get a new segment of this size now. The batch may use the snapshot reserve if a new
   * snapshot would free no space. It may also use the reserve after a long wait if the node has applied nothing since
   * its start: that node can take no snapshot until this batch is committed.
   */
  hasSegment(bytes: number): boolean {
    this.space = this.#measure();
    this.#requestedSegmentBytes = bytes;
    this.#isProbingLimit = false;
    if (this.#freeBytes >= bytes + this.#remainingReserve) return true;
    const isDeadlocked = this.#checksWithWaitingBatch >= MAX_WAITING_CHECKS && this.#host.hasAppliedNothing();
    return isDeadlocked || this.space.entryBytes === 0 || !this.#host.canShorten();
  }

  /** Reports whether the disk had space for a new segment. The parameters are those of `reportWrite`. */
  reportSegment(hadSpace: boolean, writtenBytes: number): void {
    const isTrial = this.#isProbingLimit;
    this.#isProbingLimit = false;
    if (isTrial && hadSpace) this.#inferredLimitBytes = Number.POSITIVE_INFINITY;
    if (isTrial && !hadSpace) this.update();
    else this.reportWrite(hadSpace, writtenBytes);
  }

  /**
   * Records whether a write that needed new disk space succeeded. After a failure, `writtenBytes` is the number of
   * bytes that fitted; they have been freed again.
   */
  reportWrite(hadSpace: boolean, writtenBytes = 0): void {
    this.space = this.#measure();
    const isContradictory = !hadSpace && this.#freeBytes >= this.space.spareBytes;
    if (hadSpace) this.#checksWithWaitingBatch = 0;
    if (isContradictory && this.#lastWriteResult === 'doubtful') {
      this.#inferredLimitBytes = this.#usedBytes + writtenBytes;
      this.#checksWithLimit = 0;
      this.#lastWriteResult = 'full';
    } else this.#lastWriteResult = hadSpace ? 'stored' : isContradictory ? 'doubtful' : 'full';
    this.update();
  }

  /** Reports that files are being removed, so that a write that found the disk full may succeed now. */
  reportRemoval(): void {
    this.reportWrite(true);
  }

  /** Updates the wait counters and measures the free space. The owner calls this about once a second. */
  check(): void {
    const isWriteWaiting = this.#lastWriteResult !== 'stored' || this.#host.batchWaits();
    this.#checksWithWaitingBatch = isWriteWaiting ? this.#checksWithWaitingBatch + 1 : 0;
    if (this.#inferredLimitBytes !== Number.POSITIVE_INFINITY) this.#checksWithLimit++;
    this.update();
  }

  /** Measures again, and calls `onChange` if that changes a result. */
  update(): void {
    const [entryBytes, deletionBytes, pressed] = [this.entryBytes, this.deletionBytes, this.#neededSnapshot];
    this.space = this.#measure();
    if ((this.#host.batchWaits() || this.#lastWriteResult === 'full') && this.#host.reclaim())
      this.space = this.#measure();
    this.#setLimits();
    const areLimitsUnchanged = entryBytes === this.entryBytes && deletionBytes === this.deletionBytes;
    if (!areLimitsUnchanged || pressed !== this.#neededSnapshot) this.#host.onChange();
  }

  get #usedBytes(): number {
    return this.#host.logFileBytes() + this.#host.snapshotBytes();
  }

  get #remainingReserve(): number {
    return Math.max(0, this.#snapshotReserveBytes - this.#host.snapshotWritten());
  }

  #setLimits(): void {
    const { canShorten, unusedSegmentBytes, segmentBytes } = this.#host;
    const isFull =
      this.#checksWithWaitingBatch >= MAX_WAITING_CHECKS || (this.#lastWriteResult === 'full' && !canShorten());
    this.entryBytes = isFull ? 0 : floorToPowerOfTwo(this.space.entryBytes);
    // Reserve some disk space for no-op entries: a new leader must append one before it can commit anything.
    const reservedBytes = Math.min(MIN_SEGMENT, segmentBytes);
    this.deletionBytes = floorToPowerOfTwo(
      unusedSegmentBytes() + (this.#lastWriteResult === 'full' ? 0 : this.#freeBytes) - reservedBytes,
    );
    this.#neededSnapshot = this.pressed;
  }

  #measure(): Space {
    const { disk, directory, removalBytes } = this.#host;
    const error = catchDiskError(() => {
      const usedBytes = this.#usedBytes;
      if (this.#inferredLimitBytes !== Number.POSITIVE_INFINITY)
        this.#inferredLimitBytes = Math.max(this.#inferredLimitBytes, usedBytes);
      this.#reportedFreeBytes = disk.free(directory) + removalBytes();
      this.#freeBytes = Math.max(
        0,
        Math.min(this.#reportedFreeBytes, this.#inferredLimitBytes * LIMIT_GROWTH_FACTOR - usedBytes),
      );
    });
    if (error) {
      this.#reportedFreeBytes = 0;
      this.#freeBytes = 0;
      this.#host.onDataDirLost(error);
    }
    return this.#spaceWith(this.#freeBytes);
  }

  #spaceWith(free: number): Space {
    const { logFileBytes, segmentBytes } = this.#host;
    return spaceOf({ free, held: logFileBytes(), reserve: this.#remainingReserve, segmentBytes });
  }
}

/** Rounds down to a power of two, so that small changes are not reported to other nodes. */
function floorToPowerOfTwo(bytes: number): number {
  return bytes < 1 ? 0 : Math.min(2 ** Math.floor(Math.log2(bytes)), MAX_ENTRY_BYTES);
}

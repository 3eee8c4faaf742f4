/**
 * Provides the next segment to write, and keeps one spare segment ready.
 *
 * Segment numbers have no gaps: while the log writes segment n, the spare is segment n + 1. A batch that is too large
 * for the spare gets a segment of its own size. That segment replaces the spare under the same number, which is safe
 * because nothing is ever written to a spare.
 */
import { assert } from '../../../shared/base/assert.js';
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import { DiskError, type DiskFile } from '../../../shared/env/env.js';
import { type DataDir, join } from '../files.js';
import { batchBytes } from './batch.js';
import { SECTOR, type SegmentId } from './sector.js';
import { SEGMENT_HEADER_BYTES, SegmentCreation, segmentName } from './segment.js';

/** The segment that the log is writing. */
export interface OpenSegment {
  readonly place: SegmentId;
  readonly size: number;
  /** The segment file, opened with O_DSYNC. */
  readonly file: DiskFile;
}

interface SupplyOptions extends DataDir {
  readonly generation: number;
  readonly current: number;
  /** The segment size to use when a batch is waiting for a segment. A batch that needs more gets more. */
  readonly segmentBytes: () => number;
  readonly minBytes: number;
  /** Size in bytes of the spare segment that the disk has space for. If it is 0, the owner must call `retry` later. */
  readonly spaceForSpare: () => number;
  /**
   * Whether the disk has room for a segment of this size for a waiting batch. If not, the owner must call `retry`
   * later.
   */
  readonly hasSegment: (bytes: number) => boolean;
  /**
   * Called when a spare segment is created or handed out, or when its creation fails on a full disk. In the last case
   * `full` is set, `writtenBytes` is the number of bytes that fitted, and the owner must call `retry` later.
   */
  readonly onChange: (full: DiskError | undefined, writtenBytes: number) => void;
  /** Called when a batch must wait for disk space. The owner must call `retry` later. */
  readonly onWait: () => void;
  /** Called when the disk has failed, which is fatal. */
  readonly onError: (error: DiskError) => void;
}

type SegmentCallback = (error: DiskError | undefined, segment?: OpenSegment) => void;

export class SegmentSupply {
  readonly #options: SupplyOptions;
  /** Number of the spare segment, which may not exist yet. */
  #nextSegment: number;
  /** Size in bytes of the spare segment; 0 if there is none. */
  spareBytes = 0;
  #creation: SegmentCreation | undefined;
  #creationBytes = 0;
  /** Whether the disk had no space for a spare segment. */
  lacksSpare = false;
  /** The callback that waits for the next segment. */
  #waiter: SegmentCallback | undefined;
  /** Minimum size of the segment that the waiting callback needs. */
  #waiterBytes = 0;
  /**
   * Cap on the size of a segment created for a waiting batch, unless the batch needs more. The reported free space may
   * be wrong, so the cap halves after two disk-full errors in a row, and doubles after each success. It does not halve
   * after the first error: the real free space is still unknown, and a smaller segment could take the space that a
   * snapshot needs.
   */
  #maxSegmentBytes = Number.POSITIVE_INFINITY;
  /** Whether the last attempt to create a segment failed because the disk was full. */
  #wasDiskFull = false;
  closed = false;

  constructor(options: SupplyOptions) {
    this.#options = options;
    this.#nextSegment = options.current + 1;
  }

  /** Bytes of the next segment that are on disk so far. */
  get bytes(): number {
    return this.#creation ? this.#creationBytes - this.#creation.unwrittenBytes : this.spareBytes;
  }

  /** Whether a batch waits for a segment that does not fit on the disk. */
  get stalled(): boolean {
    return this.#waiter !== undefined && this.#creation === undefined;
  }

  /**
   * Begins to create the spare segment, unless it exists, is being created, or the supply is closed. Also does nothing
   * while a batch is waiting, because the spare might be too small for that batch.
   */
  prepare(): void {
    if (this.closed || this.#creation || this.#waiter || this.spareBytes > 0) return;
    const bytes = this.#options.spaceForSpare();
    this.lacksSpare = bytes === 0;
    if (bytes > 0) this.#create(bytes);
  }

  /** Tries again to create the segment that did not fit on the disk. */
  retry(): void {
    if (this.closed) return;
    if (this.stalled) this.#createForWaiter();
    else this.prepare();
  }

  /**
   * Provides the next segment, which has space for a batch with `length` bytes of records. Calls `onSegment` at once if
   * the spare is large enough, otherwise when a segment is ready.
   */
  take(length: number, onSegment: SegmentCallback): void {
    assert(this.#waiter === undefined, 'log: two takers of one segment');
    const neededBytes = SEGMENT_HEADER_BYTES + batchBytes(length);
    if (this.spareBytes >= neededBytes) {
      this.#handOut(onSegment);
      return;
    }
    this.#waiter = onSegment;
    this.#waiterBytes = neededBytes;
    if (!this.#creation) this.#createForWaiter();
    else if (this.#creationBytes < neededBytes) this.#stopCreation(this.#creation, () => this.#createForWaiter());
    else this.#creation.hurry();
  }

  #createForWaiter(): void {
    const { segmentBytes, minBytes, hasSegment, onWait } = this.#options;
    const bytes = Math.max(this.#waiterBytes, Math.min(segmentBytes(), Math.max(this.#maxSegmentBytes, minBytes)));
    if (hasSegment(bytes)) this.#create(bytes);
    else onWait();
  }

  /** Deletes the spare segment to free disk space. Returns false if there is no spare. Throws DiskError. */
  release(): boolean {
    if (this.spareBytes === 0) return false;
    const { disk, directory, generation } = this.#options;
    this.spareBytes = 0;
    disk.unlink(join(directory, segmentName(generation, this.#nextSegment)));
    disk.syncDir(directory);
    return true;
  }

  /** Stops creating segments. Calls `done` when no write is in progress any more. */
  close(done: () => void): void {
    this.closed = true;
    this.#waiter = undefined;
    if (this.#creation) this.#stopCreation(this.#creation, done);
    else done();
  }

  #stopCreation(creation: SegmentCreation, onStopped: () => void): void {
    creation.stop(() => {
      this.#creation = undefined;
      onStopped();
    });
  }

  #create(size: number): void {
    const { identity, generation } = this.#options;
    const segmentId = { identity, generation, segment: this.#nextSegment };
    this.#creationBytes = size;
    const error = catchDiskError(() => {
      this.release();
      const spec = { ...this.#options, place: segmentId, size, background: true };
      this.#creation = new SegmentCreation(spec, (error) => this.#onCreated(error));
      if (this.#waiter) this.#creation.hurry();
    });
    if (error) this.#onCreated(error);
  }

  #onCreated(error: DiskError | undefined): void {
    const writtenBytes = this.bytes;
    this.#creation = undefined;
    const wasFull = this.#wasDiskFull;
    this.#wasDiskFull = error?.code === 'full';
    if (error?.code === 'full') {
      if (wasFull) this.#maxSegmentBytes = Math.floor(this.#creationBytes / 2 / SECTOR) * SECTOR;
      this.#options.onChange(error, writtenBytes);
      return;
    }
    this.#maxSegmentBytes *= 2;
    const waiter = this.#waiter;
    this.#waiter = undefined;
    if (!error) this.spareBytes = this.#creationBytes;
    if (!error) this.#options.onChange(undefined, 0);
    if (waiter) {
      if (error) waiter(error);
      else this.#handOut(waiter);
    } else if (error) this.#options.onError(error);
  }

  #handOut(onSegment: SegmentCallback): void {
    const { disk, directory, identity, generation } = this.#options;
    const segmentId = { identity, generation, segment: this.#nextSegment };
    let file: DiskFile;
    try {
      file = disk.open(join(directory, segmentName(generation, this.#nextSegment)), { dsync: true });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      onSegment(error);
      return;
    }
    const size = this.spareBytes;
    this.spareBytes = 0;
    this.#nextSegment++;
    this.#options.onChange(undefined, 0);
    onSegment(undefined, { place: segmentId, size, file });
  }
}

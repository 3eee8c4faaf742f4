/**
 * Provides the next segment to write, and keeps one spare segment ready.
 *
 * Segment numbers have no gaps: while the log writes segment n, the spare is segment n + 1. A batch that is too large
 * for the spare gets a segment of its own size. That segment replaces the spare under the same number, which is safe
 * because nothing is ever written to a spare.
 */
import { assert } from '../../base/assert.js';
import { catchDiskError } from '../../env/disk-errors.js';
import { DiskError, type DiskFile } from '../../env/env.js';
import { type DataDir, join } from '../files.js';
import { batchBytes } from './batch.js';
import { SECTOR, type SegmentId } from './sector.js';
import { SEGMENT_HEADER_BYTES, SegmentCreation, segmentName } from './segment.js';

/** The segment that the log is writing. */
export interface OpenSegment {
  readonly place: SegmentId;
  readonly size: number;
  /** Opened with O_DSYNC. */
  readonly file: DiskFile;
}

interface SupplyOptions extends DataDir {
  readonly generation: number;
  readonly current: number;
  /** Size in bytes of a segment for a batch that waits, unless the batch needs more. */
  readonly segmentBytes: () => number;
  readonly minBytes: number;
  /** Size in bytes of the spare segment that the disk has space for. If it is 0, the owner must call `retry` later. */
  readonly spaceForSpare: () => number;
  /**
   * Whether the disk has space for a segment of this size, which a batch waits for. If not, the owner must call `retry`
   * later.
   */
  readonly hasSegment: (bytes: number) => boolean;
  /**
   * Called when there is a new spare segment, or when the spare was handed out. Or, with `full`, when the disk had
   * space for only `written` bytes of a segment; the owner must then call `retry` later.
   */
  readonly onChange: (full: DiskError | undefined, written: number) => void;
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
   * Maximum bytes of a segment for a batch that waits, unless the batch needs more. If the disk has no space for a
   * segment twice in a row, this becomes half its size, because the reported free space may be wrong. It doubles with
   * every segment that fits. After a single failure, a smaller segment could take the space that a snapshot needs: the
   * owner does not know yet how much there is.
   */
  #maxBytes = Number.POSITIVE_INFINITY;
  /** The disk had no space for the last segment. */
  #wasFull = false;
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
   * Begins to create the spare segment, unless it exists, is being created, or the supply is closed. A batch that waits
   * for space comes first: it would be handed the spare, which may be too small for it.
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
   * Provides the next segment, which has space for a batch with `length` bytes of records. Calls `taken` at once if the
   * spare is large enough, otherwise when a segment is ready.
   */
  take(length: number, taken: SegmentCallback): void {
    assert(this.#waiter === undefined, 'log: two takers of one segment');
    const needed = SEGMENT_HEADER_BYTES + batchBytes(length);
    if (this.spareBytes >= needed) {
      this.#handOut(taken);
      return;
    }
    this.#waiter = taken;
    this.#waiterBytes = needed;
    if (!this.#creation) this.#createForWaiter();
    else if (this.#creationBytes < needed) this.#stopCreation(this.#creation, () => this.#createForWaiter());
    else this.#creation.hurry();
  }

  #createForWaiter(): void {
    const { segmentBytes, minBytes, hasSegment, onWait } = this.#options;
    const bytes = Math.max(this.#waiterBytes, Math.min(segmentBytes(), Math.max(this.#maxBytes, minBytes)));
    if (hasSegment(bytes)) this.#create(bytes);
    else onWait();
  }

  /**
   * Removes the spare segment, because something else needs its space more. Returns false if there is none. Throws
   * DiskError.
   */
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

  #stopCreation(creation: SegmentCreation, then: () => void): void {
    creation.stop(() => {
      this.#creation = undefined;
      then();
    });
  }

  #create(size: number): void {
    const { identity, generation } = this.#options;
    const place = { identity, generation, segment: this.#nextSegment };
    this.#creationBytes = size;
    const error = catchDiskError(() => {
      this.release();
      const spec = { ...this.#options, place, size, background: true };
      this.#creation = new SegmentCreation(spec, (error) => this.#onCreated(error));
      if (this.#waiter) this.#creation.hurry();
    });
    if (error) this.#onCreated(error);
  }

  #onCreated(error: DiskError | undefined): void {
    const written = this.bytes;
    this.#creation = undefined;
    const wasFull = this.#wasFull;
    this.#wasFull = error?.code === 'full';
    if (error?.code === 'full') {
      if (wasFull) this.#maxBytes = Math.floor(this.#creationBytes / 2 / SECTOR) * SECTOR;
      this.#options.onChange(error, written);
      return;
    }
    this.#maxBytes *= 2;
    const taker = this.#waiter;
    this.#waiter = undefined;
    if (!error) this.spareBytes = this.#creationBytes;
    if (!error) this.#options.onChange(undefined, 0);
    if (taker) {
      if (error) taker(error);
      else this.#handOut(taker);
    } else if (error) this.#options.onError(error);
  }

  #handOut(taken: SegmentCallback): void {
    const { disk, directory, identity, generation } = this.#options;
    const place = { identity, generation, segment: this.#nextSegment };
    let file: DiskFile;
    try {
      file = disk.open(join(directory, segmentName(generation, this.#nextSegment)), { dsync: true });
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      taken(error);
      return;
    }
    const size = this.spareBytes;
    this.spareBytes = 0;
    this.#nextSegment++;
    this.#options.onChange(undefined, 0);
    taken(undefined, { place, size, file });
  }
}

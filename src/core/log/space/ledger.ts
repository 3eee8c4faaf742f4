/**
 * The segments of the log, and what each one holds. From this the log knows which segments a snapshot has made
 * obsolete, and how much was written since.
 *
 * The log may drop a segment when a snapshot covers the index of every record ever written to it, superseded records
 * included. It never drops the segment with the last durable batch. So the remaining log begins at most one entry after
 * the snapshot, and ends with the snapshot's last entry or later. If a crash interrupts the removal, any suffix of the
 * segments that recovery finds is a valid log.
 */
import { assert } from '../../../shared/base/assert.js';
import { SEGMENT_HEADER_BYTES } from '../segments/segment.js';

/** A place in the log. */
export interface Position {
  readonly segment: number;
  readonly offset: number;
}

export interface LedgerRow {
  readonly segment: number;
  readonly path: string;
  /** Bytes of the file. */
  readonly size: number;
  /** The highest index of all records that were ever written to the segment; 0 if it is empty. */
  highest: number;
  /** Offset at which the last record ends. */
  end: number;
}

export class SegmentLedger {
  readonly rows: LedgerRow[];

  constructor(rows: readonly LedgerRow[]) {
    this.rows = [...rows];
  }

  /** Where the log begins. */
  get start(): Position {
    return { segment: this.rows[0]!.segment, offset: SEGMENT_HEADER_BYTES };
  }

  /** Total size of the segments in bytes. */
  get bytes(): number {
    return this.rows.reduce((sum, { size }) => sum + size, 0);
  }

  /** Adds a new segment. */
  open(segment: number, path: string, size: number): void {
    assert(segment === this.rows.at(-1)!.segment + 1, 'log: the ledger misses a segment');
    this.rows.push({ segment, path, size, highest: 0, end: SEGMENT_HEADER_BYTES });
  }

  /** Notes that a record was written to the newest segment and ends at `end`. */
  recordWrite(index: number, end: number): void {
    const row = this.rows.at(-1)!;
    assert(end > row.end, 'log: a record would overwrite another one');
    row.highest = Math.max(row.highest, index);
    row.end = end;
  }

  /** Bytes of batches between a position and the end of the log. */
  bytesFrom({ segment, offset }: Position): number {
    let bytes = 0;
    for (const row of this.rows) {
      if (row.segment > segment) bytes += row.end - SEGMENT_HEADER_BYTES;
      else if (row.segment === segment) bytes += Math.max(0, row.end - offset);
    }
    return bytes;
  }

  /**
   * Removes the segments that are obsolete, and returns them, oldest first.
   *
   * A snapshot must hold all entries up to `index`, and `snapshotEnd` is the position of the snapshot's last entry.
   * `tailBytes` bytes before that position stay for slow followers. Segments from number `durableSegment` on always
   * stay.
   */
  drop(index: number, snapshotEnd: Position, tailBytes: number, durableSegment: number): LedgerRow[] {
    const bytesBeforeSnapshotEnd = this.bytesFrom(this.start) - this.bytesFrom(snapshotEnd);
    let droppedBytes = 0;
    let dropCount = 0;
    for (const [i, row] of this.rows.entries()) {
      droppedBytes += row.end - SEGMENT_HEADER_BYTES;
      if (row.segment >= durableSegment || row.highest > index || bytesBeforeSnapshotEnd - droppedBytes < tailBytes)
        break;
      // An empty segment is dropped only together with a later segment that holds records. A generation that an
      // installed snapshot began keeps its first segment until then, because recovery expects it.
      if (row.highest > 0) dropCount = i + 1;
    }
    assert(dropCount < this.rows.length, 'log: the last segment would be dropped');
    return this.rows.splice(0, dropCount);
  }
}

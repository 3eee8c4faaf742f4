/**
 * Recovery: reads the segments, tells a torn write from corruption, and makes what it found durable again.
 *
 * ## Torn or corrupt
 *
 * A crash leaves sectors unwritten; corruption changes sectors that were written. The disk writes a sector completely
 * or not at all, and new segments are filled with a pattern (sector.ts). So recovery looks at the place of the next
 * batch header:
 *
 * - *A valid header* with the next number begins a batch. If the body is valid, the log continues after it. If the body
 *   is invalid, one of its sectors still holds the pattern, and no valid header follows anywhere, then this is the torn
 *   last batch. Recovery cuts it off. It was never acknowledged, and neither was anything after it, because batch n + 1
 *   is written only after batch n is durable. Every other invalid body is corruption.
 * - *The pattern* means that nothing was written here. The log ends, or it continues in a later segment that begins
 *   with the next number: a segment stays empty when the batch is too large for it. If a valid header follows anywhere
 *   else, a sector that was written is lost, which is corruption.
 * - *Anything else* is corruption. So is a batch number out of order, and a record that does not continue the log.
 *
 * The CRC of a header is seeded with directory, generation, segment and offset, so bytes from another place are never a
 * valid header.
 *
 * ## Snapshots and generations
 *
 * The newest snapshot names the *generation* in which the log continues after it. Segments of lower generations are
 * obsolete. Segments of a higher generation are obsolete if nothing was written to them: the node was about to install
 * a snapshot. If something was written to them, the snapshot that names them is lost.
 *
 * - A generation that *begins* after its snapshot, because that snapshot was installed, has all its segments from
 *   number 1 on. Its first record follows the snapshot.
 * - Otherwise the snapshot was taken from this log. The log was durable up to the snapshot's last entry before the
 *   snapshot got its name, so it ends with that entry or later, and holds it with the snapshot's term. Compaction may
 *   have removed older segments, and a crash during the removal may have left any of them. So the log consists of the
 *   newest segments without a gap between them, and its first record is at most one after the snapshot. Superseded
 *   records in the older segments do not matter, because a record with index i supersedes all earlier ones from i on.
 *
 * Recovery knows the term of the entry before the first one only if that entry is the snapshot's last. Otherwise it
 * drops the log's first entry, so that the term before the new first entry is known.
 *
 * ## Making it durable again
 *
 * `scan` changes nothing, so a corrupt log stays as it was found. `persistScanResult` runs only after the whole
 * directory has proved valid. It does not trust the page cache, which may hold data that a failed write never brought
 * to the disk:
 *
 * 1. It removes obsolete segments, and the segments after the last one of the log. It removes the latter from the
 *    highest number down, and syncs the directory after each.
 * 2. It durably fills everything after the last valid batch with the pattern. A torn batch only gains sectors of the
 *    pattern, so a crash in between leaves a torn batch or none.
 * 3. It writes the last valid batch again through O_DSYNC, with the same bytes in the same place. If a crash tears this
 *    write, the disk never had the batch, so it was never acknowledged.
 *
 * The log appends nothing before all three steps are done, so another recovery finds the same end of the log.
 *
 * Dropped segments are removed without syncing the directory. A crash may bring any of them back, so recovery takes the
 * newest run without a gap.
 */
import type { Disk } from '../../../shared/env/env.js';
import { corrupt, type DataDir, join, readWhole } from '../files.js';
import { RECORD_HEADER_BYTES, verifyHeader, verifyRecord } from '../record.js';
import {
  BATCH_HEADER_BYTES,
  type BatchHeader,
  batchBytes,
  payloadCrcsMatch,
  readBatchHeader,
  type SegmentBytes,
  verifyBody,
} from '../segments/batch.js';
import type { EntryTable } from '../segments/entry-table.js';
import { isPattern, SECTOR, type SegmentId } from '../segments/sector.js';
import {
  FIRST_GENERATION,
  parseSegmentName,
  refill,
  SEGMENT_HEADER_BYTES,
  segmentFault,
  segmentName,
} from '../segments/segment.js';
import type { LedgerRow } from '../space/ledger.js';
import type { LogOptions } from '../types.js';

export interface LogEnd {
  readonly place: SegmentId;
  readonly path: string;
  /** The size of the segment file in bytes. */
  readonly size: number;
  /** Offset of the next batch. */
  readonly offset: number;
  /** The last valid batch, if it lies in this segment. */
  readonly lastBatch: { readonly offset: number; readonly bytes: Uint8Array } | undefined;
}

export interface ScanResult {
  /** Where the log ends, or undefined if there is no segment. */
  readonly end: LogEnd | undefined;
  readonly nextBatch: number;
  /** Paths of the empty segments after `end`, in order. */
  readonly emptyTailPaths: readonly string[];
  /**
   * Paths of obsolete segments: those of lower generations, those that compaction should have removed, and empty ones
   * of higher generations.
   */
  readonly obsoletePaths: readonly string[];
  /** One row for each segment of the log, in order. */
  readonly rows: readonly LedgerRow[];
  /** The indexes at which a CONFIG entry was ever written, in order. */
  readonly configs: readonly number[];
  /** Describes the torn batch that `persistScanResult` will cut off. */
  readonly torn: string | undefined;
}

/** A position at which a batch may begin. Offset 0 stands for the whole segment. */
export interface ScanPosition {
  readonly segment: number;
  readonly offset: number;
}

interface ScanOptions extends DataDir, Pick<LogOptions, 'onScan' | 'configType'> {
  readonly generation: number;
  /**
   * The snapshot that the log continues; undefined if there is none. `begins` is true if the generation begins after
   * it.
   */
  readonly snapshot: { readonly index: number; readonly term: number; readonly begins: boolean } | undefined;
  /** Receives every entry in the order of writing. */
  readonly table: EntryTable;
  /** The scan ignores everything from here on (salvage.ts). */
  readonly stop?: ScanPosition | undefined;
}

/** The segments in the directory. */
interface SegmentListing {
  /** Segments of the log: the newest ones of its generation, in order and without a gap. */
  readonly log: readonly SegmentId[];
  /** Segments of the same generation that precede a gap in the numbering, in order. */
  readonly olderSegments: readonly SegmentId[];
  readonly obsoletePaths: string[];
  /** Segments of higher generations. */
  readonly laterGenerations: readonly SegmentId[];
}

function listSegments({ disk, directory, identity, generation, stop }: ScanOptions): SegmentListing {
  const path = (segment: number): string => join(directory, segmentName(generation, segment));
  const segmentIds: SegmentId[] = [];
  const obsoletePaths: string[] = [];
  for (const name of disk.list(directory)) {
    const parsedName = parseSegmentName(name);
    if (parsedName && parsedName.generation < generation) obsoletePaths.push(join(directory, name));
    else if (parsedName) segmentIds.push({ identity, ...parsedName });
  }
  const end = stop ? stop.segment + (stop.offset > 0 ? 1 : 0) : Number.POSITIVE_INFINITY;
  const ownSegments = segmentIds
    .filter((segmentId) => segmentId.generation === generation && segmentId.segment < end)
    .sort((a, b) => a.segment - b.segment);
  let from = Math.max(0, ownSegments.length - 1);
  while (from > 0 && ownSegments[from - 1]!.segment === ownSegments[from]!.segment - 1) from--;
  obsoletePaths.push(...ownSegments.slice(0, from).map(({ segment }) => path(segment)));
  const laterGenerations = stop ? [] : segmentIds.filter((segmentId) => segmentId.generation > generation);
  return { log: ownSegments.slice(from), olderSegments: ownSegments.slice(0, from), obsoletePaths, laterGenerations };
}

/** The segment that the scan is reading. */
interface ScannedSegment extends SegmentBytes {
  readonly path: string;
}

export class Scan {
  readonly #options: ScanOptions;
  /** Whether the log's first index is unknown, because compaction may have removed entries. */
  #isStartUnknown = false;
  /** Number of the next batch; 0 if it is not known yet. */
  #nextBatch = 1;
  #logEnd: LogEnd | undefined;
  #tornBatch: string | undefined;
  /** The scan has found the torn last batch, so no valid header may follow. */
  #hasFoundTornBatch = false;
  #emptySegments: string[] = [];
  #ledgerRows: LedgerRow[] = [];
  readonly #configIndexes = new Set<number>();
  /**
   * The current scan position, or undefined outside the log. If `run` throws, everything before this position is valid.
   */
  at: ScanPosition | undefined;

  constructor(options: ScanOptions) {
    this.#options = options;
  }

  /** Scans all segments. Throws LogError `corrupt`. */
  run(): ScanResult {
    const { log, olderSegments, obsoletePaths, laterGenerations } = listSegments(this.#options);
    this.#checkStart(log[0], olderSegments);
    for (const segmentId of log) {
      this.at = { segment: segmentId.segment, offset: 0 };
      this.#scanSegment(this.#read(segmentId));
      this.#options.onScan?.(this.#ledgerRows.length / log.length);
    }
    this.at = undefined;
    this.#checkSnapshot();
    for (const segmentId of laterGenerations) obsoletePaths.push(this.#checkEmpty(segmentId));
    return {
      end: this.#logEnd,
      nextBatch: this.#nextBatch,
      emptyTailPaths: this.#emptySegments,
      obsoletePaths,
      rows: this.#ledgerRows.slice(0, this.#ledgerRows.length - this.#emptySegments.length),
      configs: [...this.#configIndexes].sort((a, b) => a - b),
      torn: this.#tornBatch,
    };
  }

  /** Determines the log's first index, or marks it as unknown. Throws if a required first segment is missing. */
  #checkStart(first: SegmentId | undefined, olderSegments: readonly SegmentId[]): void {
    const { snapshot, generation, table, directory } = this.#options;
    if (first && first.segment > 1 && (!snapshot || snapshot.begins)) {
      let segment = 1;
      while (olderSegments[segment - 1]?.segment === segment) segment++;
      if (segment > 1) this.at = { segment, offset: 0 };
      throw corrupt(join(directory, segmentName(generation, segment)), 0, 'the segment is missing');
    }
    if (snapshot?.begins) table.reset(snapshot.index, snapshot.term);
    else if (snapshot && (generation > FIRST_GENERATION || (first?.segment ?? 1) > 1)) this.#isStartUnknown = true;
    if (first && first.segment > 1) this.#nextBatch = 0;
  }

  /** Checks that the log continues the snapshot. */
  #checkSnapshot(): void {
    const { snapshot, table, directory } = this.#options;
    if (!snapshot) return;
    const { index, term } = snapshot;
    const first = join(directory, segmentName(this.#options.generation, 1));
    if (!this.#logEnd) throw corrupt(first, 0, 'the segment is missing');
    const { path, offset } = this.#logEnd;
    if (table.last < index || table.base > index)
      throw corrupt(path, offset, `the log has ${table.base + 1} to ${table.last}, the snapshot ends with ${index}`);
    if (table.base < index || !this.#isStartUnknown) {
      const found = table.term(index);
      if (found !== term) throw corrupt(path, offset, `entry ${index} has term ${found}, in the snapshot ${term}`);
      if (this.#isStartUnknown && table.base > 0) table.dropTo(table.base + 1);
      return;
    }
    const fault = table.last > index && table.term(index + 1) < term;
    if (fault) throw corrupt(path, offset, `entry ${index + 1} has a lower term than the snapshot before it`);
    table.rebase(term);
  }

  /** Checks that a segment of a generation without a snapshot is empty, and returns its path. Throws otherwise. */
  #checkEmpty(segmentId: SegmentId): string {
    const { disk, directory } = this.#options;
    const path = join(directory, segmentName(segmentId.generation, segmentId.segment));
    const file = readWhole(disk, path) ?? new Uint8Array(0);
    for (let at = SEGMENT_HEADER_BYTES; at + BATCH_HEADER_BYTES <= file.length; at += SECTOR) {
      if (readBatchHeader({ file, place: segmentId }, at, this.#options.crc32c))
        throw corrupt(path, at, `the snapshot that begins generation ${segmentId.generation} of the log is missing`);
    }
    return path;
  }

  #read(segmentId: SegmentId): ScannedSegment {
    const { disk, directory, crc32c } = this.#options;
    const path = join(directory, segmentName(segmentId.generation, segmentId.segment));
    const file = readWhole(disk, path) ?? new Uint8Array(0);
    const fault = segmentFault(file, segmentId, crc32c);
    if (fault) throw corrupt(path, 0, fault);
    return { place: segmentId, path, file };
  }

  #scanSegment(segmentFile: ScannedSegment): void {
    const { path, place, file } = segmentFile;
    const size = file.length;
    this.#ledgerRows.push({ segment: place.segment, path, size, highest: 0, end: SEGMENT_HEADER_BYTES });
    const end = this.#hasFoundTornBatch
      ? this.#checkNoBatchAfter(segmentFile, SEGMENT_HEADER_BYTES)
      : this.#readBatches(segmentFile);
    if (end) {
      this.#logEnd = end;
      this.#emptySegments = [];
    } else this.#emptySegments.push(path);
  }

  /**
   * Reads the batches of a segment up to their end, and checks that nothing follows there. Returns undefined if the
   * segment adds nothing to the log.
   */
  #readBatches(segmentFile: ScannedSegment): LogEnd | undefined {
    const { place, path, file } = segmentFile;
    let offset = SEGMENT_HEADER_BYTES;
    let lastBatchOffset: number | undefined;
    const { stop } = this.#options;
    while (offset + BATCH_HEADER_BYTES <= file.length) {
      if (stop && stop.segment === place.segment && stop.offset <= offset) break;
      this.at = { segment: place.segment, offset };
      const header = this.#readHeaderAt(segmentFile, offset);
      if (!header) {
        this.#checkNoBatchAfter(segmentFile, offset + SECTOR);
        break;
      }
      const end = offset + batchBytes(header.length);
      if (!verifyBody(segmentFile, header, offset, this.#options.crc32c)) {
        this.#acceptTornBatch(segmentFile, offset, end);
        break;
      }
      this.#readRecords(segmentFile, offset, header);
      this.#nextBatch++;
      lastBatchOffset = offset;
      offset = end;
    }
    if (lastBatchOffset === undefined && this.#logEnd) return undefined;
    const lastBatch =
      lastBatchOffset === undefined
        ? undefined
        : { offset: lastBatchOffset, bytes: file.slice(lastBatchOffset, offset) };
    return { place, path, size: file.length, offset, lastBatch };
  }

  /**
   * Reads the batch header at `offset`. Returns undefined if the sector is unwritten (still holds the fill pattern).
   */
  #readHeaderAt(segmentFile: ScannedSegment, offset: number): BatchHeader | undefined {
    const { place, path, file } = segmentFile;
    const header = readBatchHeader(segmentFile, offset, this.#options.crc32c);
    if (!header) {
      if (isPattern(place, file, offset)) return undefined;
      throw corrupt(path, offset, 'neither a batch nor unwritten space');
    }
    if (this.#nextBatch === 0) this.#nextBatch = header.number;
    if (header.number !== this.#nextBatch) {
      throw corrupt(path, offset, `batch ${header.number} stands where batch ${this.#nextBatch} belongs`);
    }
    if (offset + batchBytes(header.length) > file.length) {
      throw corrupt(path, offset, `batch ${header.number} goes past the end of its segment`);
    }
    return header;
  }

  /** Accepts a batch with an invalid body as the torn last one. Throws if it is corrupt. */
  #acceptTornBatch(segmentFile: ScannedSegment, offset: number, end: number): void {
    let hasUnwrittenSector = false;
    for (let at = offset + BATCH_HEADER_BYTES; at < end; at += SECTOR) {
      hasUnwrittenSector ||= isPattern(segmentFile.place, segmentFile.file, at);
    }
    if (!hasUnwrittenSector)
      throw corrupt(segmentFile.path, offset, `batch ${this.#nextBatch} was written and has changed`);
    this.#checkNoBatchAfter(segmentFile, end);
    this.#hasFoundTornBatch = true;
    this.#tornBatch = `batch ${this.#nextBatch} at offset ${offset} of ${segmentFile.path}`;
  }

  /** Throws if there is a valid header in this segment at offset `from` or later. */
  #checkNoBatchAfter(segmentFile: ScannedSegment, from: number): undefined {
    const { path, file } = segmentFile;
    for (let at = from; at + BATCH_HEADER_BYTES <= file.length; at += SECTOR) {
      const header = readBatchHeader(segmentFile, at, this.#options.crc32c);
      if (header) throw corrupt(path, at, `batch ${header.number} follows a gap: batch ${this.#nextBatch} is lost`);
    }
  }

  #readRecords(segmentFile: ScannedSegment, offset: number, header: BatchHeader): void {
    const { path, file, place } = segmentFile;
    const { table, crc32c } = this.#options;
    const row = this.#ledgerRows.at(-1)!;
    const end = offset + BATCH_HEADER_BYTES + header.length;
    const body = file.subarray(0, end);
    const verify = payloadCrcsMatch(segmentFile, header, offset, crc32c) ? verifyHeader : verifyRecord;
    let at = offset + BATCH_HEADER_BYTES;
    let count = 0;
    for (; at < end; count++) {
      const record = verify(body, at, crc32c);
      if (!record) throw corrupt(path, at, 'a record in a valid batch is damaged');
      if (this.#isStartUnknown && (table.last === 0 || record.index <= table.base)) table.reset(record.index - 1, 0);
      const fault = table.fault(record.index, record.term);
      if (fault) throw corrupt(path, at, fault);
      const length = RECORD_HEADER_BYTES + record.payloadLength;
      table.put(record.index, record.term, length);
      table.place(record.index, place.segment, at);
      if (record.type === this.#options.configType) this.#configIndexes.add(record.index);
      at += length;
      row.highest = Math.max(row.highest, record.index);
      row.end = at;
    }
    if (count !== header.count)
      throw corrupt(path, offset, `the batch has ${count} records, its header says ${header.count}`);
  }
}

/** Reads all segments and changes nothing. Throws LogError `corrupt`. */
export function scan(options: ScanOptions): ScanResult {
  return new Scan(options).run();
}

/** Makes durable what `scan` found, and clears everything after it. Rejects with DiskError. */
export async function persistScanResult(disk: Disk, directory: string, found: ScanResult): Promise<void> {
  for (const path of found.obsoletePaths) disk.unlink(path);
  for (const path of [...found.emptyTailPaths].reverse()) {
    disk.unlink(path);
    disk.syncDir(directory);
  }
  const end = found.end;
  if (!end) return;
  await refill(disk, end.path, end.place, end.offset, end.size);
  if (!end.lastBatch) return;
  const file = disk.open(end.path, { dsync: true });
  try {
    file.writeSync(end.lastBatch.bytes, end.lastBatch.offset);
  } finally {
    file.close();
  }
}

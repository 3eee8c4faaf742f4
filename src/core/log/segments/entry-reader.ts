/**
 * Reads old entries back from the segments. One read fetches neighbouring entries, and each entry is returned only
 * after its CRC was verified.
 */

import { assert } from '../../../shared/base/assert.js';
import { descriptors } from '../../../shared/env/descriptors.js';
import type { DiskFile } from '../../../shared/env/env.js';
import type { Entry } from '../../raft/types.js';
import { corrupt, type DataDir, join } from '../files.js';
import { verifyRecord } from '../record.js';
import type { EntryTable } from './entry-table.js';
import { segmentName } from './segment.js';

/**
 * The largest gap in bytes that one read spans. Records of neighbouring batches are separated by padding and a header,
 * which take less than this.
 */
const MAX_GAP_BYTES = 1024;

export class EntryReader {
  readonly #dataDir: DataDir;
  readonly #generation: number;
  readonly #table: EntryTable;
  /** Open files by segment number, in order of last use. */
  readonly #files = new Map<number, DiskFile>();

  constructor(dataDir: DataDir, generation: number, table: EntryTable) {
    this.#dataDir = dataDir;
    this.#generation = generation;
    this.#table = table;
  }

  /**
   * Reads entries from `from` on that lie close together in one segment: at least one, and none after `to`. Throws
   * LogError `corrupt` or DiskError.
   */
  read(from: number, to: number): Entry[] {
    const firstLocation = this.#table.location(from);
    assert(firstLocation.segment !== 0, 'log: an entry is neither in the cache nor on disk');
    let lastIndex = from;
    let end = firstLocation.offset + firstLocation.length;
    while (lastIndex < to) {
      const nextLocation = this.#table.location(lastIndex + 1);
      if (
        nextLocation.segment !== firstLocation.segment ||
        nextLocation.offset < end ||
        nextLocation.offset - end > MAX_GAP_BYTES
      )
        break;
      end = nextLocation.offset + nextLocation.length;
      lastIndex++;
    }
    const bytes = new Uint8Array(end - firstLocation.offset);
    const bytesRead = this.#file(firstLocation.segment).readSync(bytes, firstLocation.offset);
    return this.#split(bytes.subarray(0, bytesRead), from, lastIndex);
  }

  /** Closes the segments up to and including `segment`, because the log is removing them. */
  forget(segment: number): void {
    for (const [segmentNumber, file] of this.#files) {
      if (segmentNumber > segment) continue;
      file.close();
      this.#files.delete(segmentNumber);
    }
  }

  close(): void {
    for (const file of this.#files.values()) file.close();
    this.#files.clear();
  }

  #split(bytes: Uint8Array, from: number, lastIndex: number): Entry[] {
    const baseOffset = this.#table.location(from).offset;
    const entries: Entry[] = [];
    for (let index = from; index <= lastIndex; index++) {
      const { segment, offset, length } = this.#table.location(index);
      const at = offset - baseOffset;
      const record = bytes.subarray(at, at + length);
      const header = verifyRecord(record, 0, this.#dataDir.crc32c);
      const term = this.#table.term(index);
      if (header?.index !== index || header.term !== term) {
        throw corrupt(this.#path(segment), offset, `entry ${index} of term ${term} was written there and has changed`);
      }
      entries.push({ index, term, bytes: record });
    }
    return entries;
  }

  #path(segment: number): string {
    return join(this.#dataDir.directory, segmentName(this.#generation, segment));
  }

  #file(segment: number): DiskFile {
    const file = this.#files.get(segment) ?? this.#dataDir.disk.open(this.#path(segment));
    this.#files.delete(segment);
    this.#files.set(segment, file);
    if (this.#files.size > descriptors.segmentsForReading) {
      const [oldestSegment, oldestFile] = this.#files.entries().next().value!;
      this.#files.delete(oldestSegment);
      oldestFile.close();
    }
    return file;
  }
}

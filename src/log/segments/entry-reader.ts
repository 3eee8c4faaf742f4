/**
 * Reads old entries back from the segments. One read fetches neighbouring entries, and each entry is returned only
 * after its CRC was verified.
 */
import { assert } from '../../base/assert.js';
import type { DiskFile } from '../../env/env.js';
import type { Entry } from '../../raft/types.js';
import { corrupt, type DataDir, join } from '../files.js';
import { verifyRecord } from '../record.js';
import type { EntryTable } from './entry-table.js';
import { segmentName } from './segment.js';

/** Number of segments that stay open for reading. */
const OPEN_FILES = 8;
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
    const first = this.#table.location(from);
    assert(first.segment !== 0, 'log: an entry is neither in the cache nor on disk');
    let last = from;
    let end = first.offset + first.length;
    while (last < to) {
      const next = this.#table.location(last + 1);
      if (next.segment !== first.segment || next.offset < end || next.offset - end > MAX_GAP_BYTES) break;
      end = next.offset + next.length;
      last++;
    }
    const bytes = new Uint8Array(end - first.offset);
    const read = this.#file(first.segment).readSync(bytes, first.offset);
    return this.#split(bytes.subarray(0, read), from, last);
  }

  /** Closes the segments up to and including `segment`, because the log is removing them. */
  forget(segment: number): void {
    for (const [number, file] of this.#files) {
      if (number > segment) continue;
      file.close();
      this.#files.delete(number);
    }
  }

  close(): void {
    for (const file of this.#files.values()) file.close();
    this.#files.clear();
  }

  #split(bytes: Uint8Array, from: number, last: number): Entry[] {
    const base = this.#table.location(from).offset;
    const entries: Entry[] = [];
    for (let index = from; index <= last; index++) {
      const { segment, offset, length } = this.#table.location(index);
      const at = offset - base;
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
    if (this.#files.size > OPEN_FILES) {
      const [oldest, unused] = this.#files.entries().next().value!;
      this.#files.delete(oldest);
      unused.close();
    }
    return file;
  }
}

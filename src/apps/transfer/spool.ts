/** Values that an export or import needs again at its end: the newest in memory, and the others in a temporary file. */
import { randomBytes } from 'node:crypto';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { getHeapStatistics } from 'node:v8';
import { DiskError, type DiskFile } from '../../shared/env/env.js';
import { realDisk } from '../../shared/env/real-disk.js';
import { CliError } from '../terminal/report.js';

const LENGTH_BYTES = 4;
/** Estimated heap use per value, and the maximum count: the caller indexes values in a Map, limited to 2^24 entries. */
const heapBytesOfValue = 200;
const maxValues = 16_000_000;

export class Spool {
  readonly #buffer: Buffer;
  #bufferedBytes = 0;
  /** The file is unlinked, so it disappears however the process ends. */
  #file: DiskFile | undefined;
  #fileBytes = 0;
  #count = 0;
  #freeHeapBytes = 0.75 * getHeapStatistics().heap_size_limit;

  /** `bufferBytes` must exceed the largest value. */
  constructor(bufferBytes = 64 * 1024 ** 2) {
    this.#buffer = Buffer.allocUnsafe(bufferBytes);
  }

  /** Stores a value, and returns its position for `read`. Throws CliError if memory or disk space runs out. */
  add(value: Uint8Array, keyBytes: number): number {
    this.#freeHeapBytes -= heapBytesOfValue + keyBytes;
    if (++this.#count > maxValues || this.#freeHeapBytes < 0)
      throw new CliError('too many collections for the memory here; export by prefixes, or on a larger machine');
    return this.append(value);
  }

  /** Like `add`, for a caller that cannot afford memory for each value. */
  append(value: Uint8Array): number {
    if (this.#bufferedBytes + LENGTH_BYTES + value.length > this.#buffer.length) this.#flush();
    const at = this.#bufferedBytes;
    this.#buffer.set(value, this.#buffer.writeUInt32LE(value.length, at));
    this.#bufferedBytes += LENGTH_BYTES + value.length;
    return this.#fileBytes + at;
  }

  /** The value as Latin-1 text. */
  read(position: number): string {
    return this.bytes(position).toString('latin1');
  }

  /** The value, which is valid until the next one is added. */
  bytes(position: number): Buffer {
    const length = this.#bytesAt(position, LENGTH_BYTES).readUInt32LE();
    return this.#bytesAt(position + LENGTH_BYTES, length);
  }

  #bytesAt(position: number, length: number): Buffer {
    const at = position - this.#fileBytes;
    if (at >= 0) return this.#buffer.subarray(at, at + length);
    const bytes = Buffer.allocUnsafe(length);
    this.#withFile((file) => file.readSync(bytes, position));
    return bytes;
  }

  #flush(): void {
    this.#withFile((file) => file.writeSync(this.#buffer.subarray(0, this.#bufferedBytes), this.#fileBytes));
    this.#fileBytes += this.#bufferedBytes;
    this.#bufferedBytes = 0;
  }

  #withFile(work: (file: DiskFile) => void): void {
    try {
      if (!this.#file) {
        const path = join(tmpdir(), `distributed-export-${randomBytes(8).toString('hex')}`);
        this.#file = realDisk().open(path, { create: true, exclusive: true });
        realDisk().unlink(path);
      }
      work(this.#file);
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      throw new CliError(
        `${error.message}; set TMPDIR to a directory with space for all collections, tables and keys with a TTL`,
      );
    }
  }
}

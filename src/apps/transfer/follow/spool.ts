/**
 * A queue of bytes in a temporary file. It takes what Redis sends while the cluster is slow or elects a leader, because
 * Redis disconnects a replica that does not read, and its backlog may last only seconds.
 */
import { randomBytes } from 'node:crypto';
import { closeSync, ftruncateSync, openSync, readSync, unlinkSync, writeSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { FatalError } from './errors.js';

const pieceBytes = 256 * 1024;
/** When the queue becomes empty, the file is truncated if it has grown beyond this size. */
const truncateAboveBytes = 16 * 1024 ** 2;

/** A ring buffer on disk, for one writer and one reader. */
export class Spool {
  readonly #capacity: number;
  /** The file is unlinked, so it disappears however the process ends. */
  readonly #file: number;
  #writeOffset = 0;
  #readOffset = 0;
  #end: Error | true | undefined;
  /** Wakes the waiting side. One is enough: the writer waits only when full, and the reader only when empty. */
  #wake = (): void => {};

  constructor(capacity = 8 * 1024 ** 3) {
    this.#capacity = capacity;
    const path = join(tmpdir(), `distributed-import-${randomBytes(8).toString('hex')}`);
    this.#file = onDisk(() => openSync(path, 'wx+', 0o600));
    unlinkSync(path);
  }

  async write(bytes: Buffer): Promise<void> {
    for (let from = 0; from < bytes.length && !this.#end; ) {
      const at = this.#writeOffset % this.#capacity;
      const length = Math.min(
        bytes.length - from,
        this.#capacity - at,
        this.#capacity - this.#writeOffset + this.#readOffset,
      );
      if (length === 0) await this.#waitForChange();
      else {
        const count = onDisk(() => writeSync(this.#file, bytes, from, length, at));
        from += count;
        this.#writeOffset += count;
        this.#wake();
      }
    }
  }

  /** Ends the input. The reader gets `error`, if given, after all bytes written so far. */
  end(error?: Error): void {
    this.#end ??= error ?? true;
    this.#wake();
  }

  async *pieces(): AsyncGenerator<Buffer, void> {
    try {
      while (this.#readOffset < this.#writeOffset || !this.#end) {
        if (this.#readOffset === this.#writeOffset) await this.#waitForChange();
        else yield this.#next();
      }
      if (this.#end !== true) throw this.#end;
    } finally {
      this.end();
      closeSync(this.#file);
    }
  }

  #next(): Buffer {
    const at = this.#readOffset % this.#capacity;
    const bytes = Buffer.allocUnsafe(Math.min(pieceBytes, this.#writeOffset - this.#readOffset, this.#capacity - at));
    const count = onDisk(() => readSync(this.#file, bytes, 0, bytes.length, at));
    this.#readOffset += count;
    if (this.#readOffset === this.#writeOffset) {
      if (this.#writeOffset > truncateAboveBytes) onDisk(() => ftruncateSync(this.#file));
      this.#readOffset = this.#writeOffset = 0;
    }
    this.#wake();
    return bytes.subarray(0, count);
  }

  #waitForChange(): Promise<void> {
    return new Promise((resolve) => {
      this.#wake = resolve;
    });
  }
}

function onDisk<T>(work: () => T): T {
  try {
    return work();
  } catch (error) {
    throw new FatalError(`cannot buffer what Redis sends: ${(error as Error).message}; set TMPDIR to a larger disk`);
  }
}

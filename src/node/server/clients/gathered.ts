/** Accumulates a large request or MULTI queue (large-requests.ts) as its bytes arrive. */

import { ArgBlocks } from '../../../core/store/packed-args.js';
import type { Failure } from '../../../execution/commands/replies/reply.js';

/**
 * The most chunks that are buffered before an argument's block is allocated, in case it arrives a few bytes at a time.
 */
const maxBufferedChunks = 1_024;

export class LargeInputBuffer {
  args: ArgBlocks;
  refusal: Failure | undefined;
  /** The number of bytes received so far. */
  bytes = 0;
  /** The lengths of the request's longest argument and of its second argument. */
  longestArgBytes = 0;
  secondArgBytes = 0;
  /** Bytes still to come of the current argument, including its CRLF. */
  remainingArgBytes = 0;
  /** The current argument's length and received chunks, kept here until its block is allocated. */
  #unallocatedArgLength: number | undefined;
  #bufferedChunks: Buffer[] = [];

  constructor(args: ArgBlocks) {
    this.args = args;
  }

  begin(length: number): void {
    this.remainingArgBytes = length + 2;
    this.#unallocatedArgLength = length;
  }

  /**
   * Appends bytes of the current argument. Its block is allocated once it is complete, or with `mayAllocate`.
   * Allocating earlier would let a client claim megabytes just by announcing a length.
   */
  write(bytes: Buffer, start: number, end: number, mayAllocate: boolean): void {
    const argEnd = Math.max(start, Math.min(end, start + this.remainingArgBytes - 2));
    this.remainingArgBytes -= end - start;
    if (mayAllocate || this.remainingArgBytes <= 2 || this.#bufferedChunks.length === maxBufferedChunks)
      this.#allocateBlock();
    if (this.#unallocatedArgLength === undefined) this.args.write(bytes, start, argEnd);
    else this.#bufferedChunks.push(Buffer.from(bytes.subarray(start, argEnd)));
  }

  #allocateBlock(): void {
    if (this.#unallocatedArgLength === undefined) return;
    this.args.begin(this.#unallocatedArgLength);
    this.#unallocatedArgLength = undefined;
    for (const piece of this.#bufferedChunks) this.args.write(piece, 0, piece.length);
    this.#bufferedChunks.length = 0;
  }

  refuse(refusal: Failure): void {
    this.refusal = refusal;
    this.bytes = 0;
    this.args = new ArgBlocks();
    this.#bufferedChunks = [];
  }
}

/**
 * The arguments of a request as the kernel hands them over (assembly/front/output.ts): for each a u32 length, its
 * bytes, and padding to a multiple of 4. A request may have four million arguments, and decoding them would block the
 * main thread for a second. So a request with more than `maxArgs`, or with very many bytes, stays packed, and is read
 * in slices or on another thread.
 */

import { pad4 } from '../../shared/base/format.js';
import { allocateMapped, isLarge, largeBuffer } from '../../shared/base/large-buffer.js';

/**
 * Requests with more than this many arguments stay packed. Just above 2^17, because a script with that many arguments
 * still fits a round's step budget and must not wait for a worker thread.
 */
export const maxArgs = 132_000;
/** Arguments decoded per slice, which takes a few milliseconds. */
const argsPerSlice = 16_384;
/** Blocks for short arguments start small, and grow with the request. */
const firstBlockBytes = 4 * 1024;
const fullBlockBytes = 256 * 1024;
const noBytes: Buffer = Buffer.alloc(0);

export interface Packed {
  /** Each block holds one or more whole arguments. */
  readonly blocks: readonly Uint8Array[];
  readonly count: number;
}

/** A sequential reader of Latin-1 arguments. */
export interface ArgStream {
  readonly isDone: boolean;
  /** Returns the next `count` arguments, or fewer at the end. Each may be truncated to `maxBytes`. */
  take(count: number, maxBytes?: number): readonly string[];
  /** Skips up to `count` arguments, and returns how many it skipped. */
  skip(count: number): number;
}

export class PackedArgs implements ArgStream {
  readonly #blocks: readonly Uint8Array[];
  #nextBlock = 0;
  #bytes = noBytes;
  #at = 0;
  /** Offset of the bytes of the argument read last. */
  #lastArgOffset = 0;

  constructor(blocks: readonly Uint8Array[]) {
    this.#blocks = blocks;
  }

  get isDone(): boolean {
    return this.#at >= this.#bytes.length && !this.#blocks[this.#nextBlock]?.length;
  }

  take(count: number, maxBytes = Number.POSITIVE_INFINITY): string[] {
    const args: string[] = [];
    while (args.length < count && !this.isDone) {
      const length = Math.min(this.#advance(), maxBytes);
      args.push(this.#bytes.toString('latin1', this.#lastArgOffset, this.#lastArgOffset + length));
    }
    return args;
  }

  skip(count: number): number {
    let skipCount = 0;
    for (; skipCount < count && !this.isDone; skipCount++) this.#advance();
    return skipCount;
  }

  /** The untruncated length of the argument read last. */
  get lastLength(): number {
    return this.#bytes.readUInt32LE(this.#lastArgOffset - 4);
  }

  /** Advances over the next argument, and returns its length. */
  #advance(): number {
    if (this.#at >= this.#bytes.length) {
      const { buffer, byteOffset, length } = this.#blocks[this.#nextBlock++]!;
      this.#bytes = Buffer.from(buffer, byteOffset, length);
      this.#at = 0;
    }
    const length = this.#bytes.readUInt32LE(this.#at);
    this.#lastArgOffset = this.#at + 4;
    this.#at = this.#lastArgOffset + pad4(length);
    return length;
  }
}

/**
 * Pairs each shared block with an untouched ArrayBuffer of the same size, because V8 ignores shared memory when it
 * schedules garbage collection. The extra buffer has its own mapping, so it uses no physical memory; `malloc` would
 * give it resident pages.
 */
const ballast = new WeakMap<SharedArrayBuffer, ArrayBuffer>();

function sharedBlock(bytes: number): Buffer {
  const memory = isLarge(bytes) ? allocateMapped(SharedArrayBuffer, bytes) : new SharedArrayBuffer(bytes);
  ballast.set(memory, allocateMapped(ArrayBuffer, bytes));
  return Buffer.from(memory, 0, bytes);
}

/** Packs arguments as they arrive. The blocks are shared memory, so a thread reads them without a copy. */
export class ArgBlocks {
  count = 0;
  bytes = 0;
  readonly #blocks: Uint8Array[] = [];
  #block = noBytes;
  /** The end offset of the last argument, and the write position within it. */
  #end = 0;
  #at = 0;
  readonly #privateBytes: number;

  /**
   * The first `privateBytes` use unshared memory without a `ballast` buffer, because short requests never go to a
   * thread.
   */
  constructor(privateBytes = 0) {
    this.#privateBytes = privateBytes;
  }

  get packed(): Packed {
    this.#closeBlock();
    return { blocks: this.#blocks, count: this.count };
  }

  /** Starts an argument of this length. `write` supplies its bytes. */
  begin(length: number): void {
    this.#reserve(4 + pad4(length), 1);
    this.#at = this.#block.writeUInt32LE(length, this.#at);
  }

  write(bytes: Buffer, start: number, end: number): void {
    if (end - start > 32) this.#at += bytes.copy(this.#block, this.#at, start, end);
    else for (let at = start; at < end; at++) this.#block[this.#at++] = bytes[at]!;
  }

  add(arg: string): void {
    this.begin(arg.length);
    this.#block.write(arg, this.#at, 'latin1');
  }

  /** Adds an argument that is a u32. */
  addCount(count: number): void {
    this.begin(4);
    this.#block.writeUInt32LE(count, this.#at);
  }

  /** Adds `count` arguments that are packed already. */
  copy(packed: Buffer, count: number): void {
    this.#reserve(packed.length, count);
    this.write(packed, 0, packed.length);
  }

  /** Adds the arguments of `other` without a copy. */
  adopt(other: ArgBlocks): void {
    this.#closeBlock();
    for (const block of other.packed.blocks) this.#blocks.push(block);
    this.count += other.count;
    this.bytes += other.bytes;
  }

  #reserve(bytes: number, count: number): void {
    if (this.#end + bytes > this.#block.length) {
      this.#closeBlock();
      const size = Math.max(bytes, firstBlockBytes, Math.min(this.bytes, fullBlockBytes));
      this.#block = this.bytes + size <= this.#privateBytes ? largeBuffer(size, Buffer.alloc) : sharedBlock(size);
    }
    this.#at = this.#end;
    this.#end += bytes;
    this.bytes += bytes;
    this.count += count;
  }

  #closeBlock(): void {
    if (this.#end > 0) this.#blocks.push(this.#block.subarray(0, this.#end));
    this.#block = noBytes;
    this.#end = 0;
  }
}

export class ListedArgs implements ArgStream {
  readonly #args: readonly string[];
  #at = 0;

  constructor(args: readonly string[]) {
    this.#args = args;
  }

  get isDone(): boolean {
    return this.#at === this.#args.length;
  }

  take(count: number): readonly string[] {
    return this.#args.slice(this.#at, this.#at + this.skip(count));
  }

  skip(count: number): number {
    const skipCount = Math.min(count, this.#args.length - this.#at);
    this.#at += skipCount;
    return skipCount;
  }
}

/** Reads the next `count` arguments, by default all. `pause` lets other work run between slices. */
export async function takeInSlices(stream: ArgStream, pause: () => Promise<void>, count = Infinity) {
  const args: string[] = [];
  for (;;) {
    for (const arg of stream.take(Math.min(argsPerSlice, count - args.length))) args.push(arg);
    if (stream.isDone || args.length === count) return args;
    await pause();
  }
}

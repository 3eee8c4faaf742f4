/**
 * The file format of a snapshot: a header, the content in blocks, and a trailer. Each of them fills whole sectors.
 *
 * The header:
 *
 * ```
 *  0  u32   magic 0x314e4c44 ("DLN1")
 *  4  u32   CRC32C of everything from 8 to the first block
 *  8  u32   format: 1
 * 12  u32   generation of the log that continues the snapshot
 * 16  u64   index of the last entry in the snapshot
 * 24  u64   its term
 * 32  u64   its log time, ms
 * 40  u64   state hash
 * 48  u32   flags: 1 the generation begins after this snapshot
 * 52  u32   length of the host's bytes
 * 56  16 B  directory identity
 * 72  the host's bytes, then zeros up to a whole sector
 * ```
 *
 * A block has 262,144 bytes. Only the last one is shorter, and ends with zeros up to a whole sector:
 *
 * ```
 *  0  u32  magic 0x314b4c44 ("DLK1")
 *  4  u32  CRC32C of everything from 8 to the next block, seeded with the snapshot
 *  8  u32  number of the block, from 0
 * 12  u32  length of its content
 * 16  content
 * ```
 *
 * The trailer is one sector and ends the file:
 *
 * ```
 *  0  u32  magic 0x31544c44 ("DLT1")
 *  4  u32  CRC32C of bytes 8 … 511, seeded with the snapshot
 *  8  u64  length of the content
 * 16  u64  number of records, as the host counts them
 * 24  u64  state hash
 * 32  u32  number of blocks
 * 36  zeros
 * 512 end
 * ```
 *
 * "Seeded with the snapshot" means: with the CRC32C of directory identity, u64 index, u64 term, u64 state hash and the
 * u32 CRC32C of the host's bytes. So a block of another snapshot is never valid here, not even if both snapshots hold
 * the same state, whose records may be in another order. Every byte of the file is covered by a CRC.
 */
import { assert } from '../../../shared/base/assert.js';
import { equalBytes, getHash, getU32, getU64, putHash, putU32, putU64 } from '../../../shared/base/bytes.js';
import { DiskError, type DiskFile } from '../../../shared/env/env.js';
import { asLogError, corrupt, type DataDir, write } from '../files.js';
import { padToSector, SECTOR } from '../segments/sector.js';
import {
  type Crc32c,
  LogError,
  type NewSnapshot,
  type SnapshotInfo,
  type SnapshotReader,
  type SnapshotTrailer,
} from '../types.js';

export const SNAPSHOT_MAGIC = 0x314e4c44;
export const BLOCK_MAGIC = 0x314b4c44;
export const TRAILER_MAGIC = 0x31544c44;
const SNAPSHOT_FORMAT = 1;
/** Size of a block on disk in bytes. One read verifies a block. */
export const BLOCK_BYTES = 256 * 1024;
export const BLOCK_HEADER_BYTES = 16;
/** Bytes of content in every block except the last. */
export const BLOCK_CONTENT = BLOCK_BYTES - BLOCK_HEADER_BYTES;
/** Maximum blocks per write. Each write costs an event-loop iteration, and iterations are slow on a busy node. */
export const MAX_WRITE_BLOCKS = 16;
export const TRAILER_BYTES = SECTOR;
const FLAG_BEGINS = 1;
const MAX_META_BYTES = 16 * 1024 * 1024;

/** Field offsets of the layouts above. */
export const SnapshotOffset = {
  magic: 0,
  crc: 4,
  format: 8,
  generation: 12,
  index: 16,
  term: 24,
  logTime: 32,
  stateHash: 40,
  flags: 48,
  metaLength: 52,
  identity: 56,
  meta: 72,
} as const;
export const BlockOffset = { magic: 0, crc: 4, number: 8, length: 12, content: 16 } as const;
export const TrailerOffset = {
  magic: 0,
  crc: 4,
  size: 8,
  count: 16,
  stateHash: 24,
  blocks: 32,
  zeros: 36,
} as const;

/** Identifies a snapshot within a cluster before its size is known. No two snapshots have the same `meta`. */
type SnapshotKey = Pick<SnapshotInfo, 'index' | 'term' | 'stateHash' | 'meta'>;

/** The content of the header. */
interface SnapshotHeader {
  readonly info: Omit<SnapshotInfo, 'size' | 'count'>;
  readonly generation: number;
  /** Whether the log generation starts right after this snapshot, and so has no earlier entries. */
  readonly begins: boolean;
}

interface Trailer extends SnapshotTrailer {
  /** Bytes of content. */
  readonly size: number;
}

/** Size of the header in bytes, which is the offset of the first block. */
export function headerBytes(meta: Uint8Array): number {
  if (meta.length > MAX_META_BYTES)
    throw new Error(`log: the host may add ${MAX_META_BYTES} bytes to a snapshot, not ${meta.length}`);
  return padToSector(SnapshotOffset.meta + meta.length);
}

/** Computes the seed for the CRCs of blocks and trailer. */
export function snapshotSeed(identity: Uint8Array, key: SnapshotKey, crc32c: Crc32c): number {
  const bytes = new Uint8Array(44);
  bytes.set(identity);
  putU64(bytes, 16, 'log: index of the snapshot', key.index);
  putU64(bytes, 24, 'log: term of the snapshot', key.term);
  putHash(bytes, 32, key.stateHash);
  putU32(bytes, 40, crc32c(key.meta));
  return crc32c(bytes) >>> 0;
}

export function encodeSnapshotHeader(header: SnapshotHeader, identity: Uint8Array, crc32c: Crc32c): Uint8Array {
  const { info, generation, begins } = header;
  const bytes = new Uint8Array(headerBytes(info.meta));
  putU32(bytes, SnapshotOffset.magic, SNAPSHOT_MAGIC);
  putU32(bytes, SnapshotOffset.format, SNAPSHOT_FORMAT);
  putU32(bytes, SnapshotOffset.generation, generation);
  putU64(bytes, SnapshotOffset.index, 'log: index of the snapshot', info.index);
  putU64(bytes, SnapshotOffset.term, 'log: term of the snapshot', info.term);
  putU64(bytes, SnapshotOffset.logTime, 'log: log time of the snapshot', info.logTime);
  putHash(bytes, SnapshotOffset.stateHash, info.stateHash);
  putU32(bytes, SnapshotOffset.flags, begins ? FLAG_BEGINS : 0);
  putU32(bytes, SnapshotOffset.metaLength, info.meta.length);
  bytes.set(identity, SnapshotOffset.identity);
  bytes.set(info.meta, SnapshotOffset.meta);
  putU32(bytes, SnapshotOffset.crc, crc32c(bytes.subarray(SnapshotOffset.format)));
  return bytes;
}

/** Reads the size of the header from its first sector. Returns undefined if that is not the start of a snapshot. */
function headerLength(firstSector: Uint8Array): number | undefined {
  if (firstSector.length < SECTOR) return undefined;
  const length = getU32(firstSector, SnapshotOffset.metaLength);
  if (getU32(firstSector, SnapshotOffset.magic) !== SNAPSHOT_MAGIC || length > MAX_META_BYTES) return undefined;
  return padToSector(SnapshotOffset.meta + length);
}

/** Decodes the whole header. Returns a string that says what is wrong if it is not a valid header of this directory. */
export function decodeSnapshotHeader(bytes: Uint8Array, identity: Uint8Array, crc32c: Crc32c): SnapshotHeader | string {
  if (getU32(bytes, SnapshotOffset.magic) !== SNAPSHOT_MAGIC) return 'it does not begin with DLN1';
  const crc = crc32c(bytes.subarray(SnapshotOffset.format)) >>> 0;
  if (crc !== getU32(bytes, SnapshotOffset.crc)) return 'wrong CRC of the header';
  if (getU32(bytes, SnapshotOffset.format) !== SNAPSHOT_FORMAT) return 'unknown format of the snapshot';
  if (!equalBytes(bytes.subarray(SnapshotOffset.identity, SnapshotOffset.meta), identity))
    return 'the snapshot belongs to another directory';
  const length = getU32(bytes, SnapshotOffset.metaLength);
  return {
    info: {
      index: getU64(bytes, SnapshotOffset.index),
      term: getU64(bytes, SnapshotOffset.term),
      logTime: getU64(bytes, SnapshotOffset.logTime),
      stateHash: getHash(bytes, SnapshotOffset.stateHash),
      meta: bytes.slice(SnapshotOffset.meta, SnapshotOffset.meta + length),
    },
    generation: getU32(bytes, SnapshotOffset.generation),
    begins: (getU32(bytes, SnapshotOffset.flags) & FLAG_BEGINS) !== 0,
  };
}

/** Size on disk of a block with `length` bytes of content. */
export function blockBytes(length: number): number {
  return padToSector(BLOCK_HEADER_BYTES + length);
}

/** Fills in the header and the padding of a block. `block` is the whole block, with the content from byte 16 on. */
export function sealBlock(block: Uint8Array, blockNumber: number, length: number, seed: number, crc32c: Crc32c): void {
  block.fill(0, BLOCK_HEADER_BYTES + length);
  putU32(block, BlockOffset.magic, BLOCK_MAGIC);
  putU32(block, BlockOffset.number, blockNumber);
  putU32(block, BlockOffset.length, length);
  putU32(block, BlockOffset.crc, crc32c(block.subarray(BlockOffset.number), seed));
}

/** Whether `block` is valid, and is block `number` of the snapshot with `length` bytes of content. */
export function verifyBlock(
  block: Uint8Array,
  blockNumber: number,
  length: number,
  seed: number,
  crc32c: Crc32c,
): boolean {
  if (block.length !== blockBytes(length)) return false;
  return (
    getU32(block, BlockOffset.magic) === BLOCK_MAGIC &&
    getU32(block, BlockOffset.number) === blockNumber &&
    getU32(block, BlockOffset.length) === length &&
    getU32(block, BlockOffset.crc) === crc32c(block.subarray(BlockOffset.number), seed) >>> 0
  );
}

function blockCount(size: number): number {
  return Math.ceil(size / BLOCK_CONTENT);
}

/** Bytes of content in block `number` of a snapshot with `size` bytes of content. */
export function blockContentBytes(size: number, blockNumber: number): number {
  return Math.min(BLOCK_CONTENT, size - blockNumber * BLOCK_CONTENT);
}

/** Size on disk of all blocks that hold `size` bytes of content. */
export function bodyBytes(size: number): number {
  const lastBlock = blockCount(size) - 1;
  return lastBlock < 0 ? 0 : lastBlock * BLOCK_BYTES + blockBytes(blockContentBytes(size, lastBlock));
}

export function encodeTrailer(trailer: Trailer, seed: number, crc32c: Crc32c): Uint8Array {
  const bytes = new Uint8Array(TRAILER_BYTES);
  putU32(bytes, TrailerOffset.magic, TRAILER_MAGIC);
  putU64(bytes, TrailerOffset.size, 'log: size of the snapshot', trailer.size);
  putU64(bytes, TrailerOffset.count, 'log: records of the snapshot', trailer.count);
  putHash(bytes, TrailerOffset.stateHash, trailer.stateHash);
  putU32(bytes, TrailerOffset.blocks, blockCount(trailer.size));
  putU32(bytes, TrailerOffset.crc, crc32c(bytes.subarray(TrailerOffset.size), seed));
  return bytes;
}

/** Decodes the last sector of the file. Returns undefined if it is not a valid trailer of this snapshot. */
export function decodeTrailer(bytes: Uint8Array, seed: number, crc32c: Crc32c): Trailer | undefined {
  if (bytes.length !== TRAILER_BYTES) return undefined;
  if (getU32(bytes, TrailerOffset.magic) !== TRAILER_MAGIC) return undefined;
  const crc = crc32c(bytes.subarray(TrailerOffset.size), seed) >>> 0;
  if (crc !== getU32(bytes, TrailerOffset.crc)) return undefined;
  return {
    size: getU64(bytes, TrailerOffset.size),
    count: getU64(bytes, TrailerOffset.count),
    stateHash: getHash(bytes, TrailerOffset.stateHash),
  };
}

const NAME_PATTERN = /^snapshot-(\d{10})-(\d{16})\.snap$/;

export function snapshotName(generation: number, index: number): string {
  return `snapshot-${String(generation).padStart(10, '0')}-${String(index).padStart(16, '0')}.snap`;
}

/** Reads generation and index from the name of a snapshot. Returns undefined for every other name. */
export function parseSnapshotName(name: string): { generation: number; index: number } | undefined {
  const match = NAME_PATTERN.exec(name);
  return match ? { generation: Number(match[1]), index: Number(match[2]) } : undefined;
}

/** Suffix of a snapshot that the node is receiving. Such a file survives a restart. */
export const PARTIAL_SUFFIX = '.part';

/** The file name of a partly received snapshot. It identifies the snapshot fully, so the transfer can resume. */
export function partialName({ index, term, stateHash, size, meta }: SnapshotInfo, crc32c: Crc32c): string {
  const crc = (crc32c(meta) >>> 0).toString(16).padStart(8, '0');
  return `incoming-${index}-${term}-${stateHash}-${size}-${crc}${PARTIAL_SUFFIX}`;
}

/** The index in a name that `partialName` has made; undefined for any other name. */
export function partialIndex(name: string): number | undefined {
  const digits = name.endsWith(PARTIAL_SUFFIX) ? /^incoming-(\d+)-/.exec(name)?.[1] : undefined;
  return digits === undefined ? undefined : Number(digits);
}

// Writing

/**
 * Writes the content of a snapshot in blocks, one write at a time, through an O_DSYNC descriptor. Each block is durable
 * when its write ends. So no long fsync is left for the end, and the event loop is never blocked.
 */
export class SnapshotBody {
  readonly #file: DiskFile;
  readonly #dataDir: DataDir;
  readonly #seed: number;
  /** Offset of the first block. */
  readonly #firstBlockOffset: number;
  /** The write buffer, which grows to the size of the largest write. */
  #buffer = new Uint8Array(BLOCK_BYTES);
  /** Number of complete but unwritten blocks at the start of the buffer. Always 0 between calls. */
  #sealedBlocks = 0;
  /** Content bytes in the block that is being filled, which will be block `#blockNumber`. */
  #filledBytes = 0;
  #blockNumber: number;
  /** The number of content bytes appended so far. */
  size: number;
  #busy = false;

  /**
   * `file` is open with O_DSYNC and already holds `existingBytes` bytes of content: whole blocks, or all of the
   * content.
   */
  constructor(dataDir: DataDir, file: DiskFile, info: NewSnapshot, existingBytes = 0) {
    this.#file = file;
    this.#dataDir = dataDir;
    this.#seed = snapshotSeed(dataDir.identity, info, dataDir.crc32c);
    this.#firstBlockOffset = headerBytes(info.meta);
    this.#blockNumber = Math.ceil(existingBytes / BLOCK_CONTENT);
    this.size = existingBytes;
  }

  /** Appends content. The caller must not change `bytes` before the promise resolves. Rejects with DiskError. */
  append(bytes: Uint8Array): Promise<void> {
    return this.#exclusively(async () => {
      this.#reserve(Math.min(Math.floor((this.#filledBytes + bytes.length) / BLOCK_CONTENT), MAX_WRITE_BLOCKS));
      for (let at = 0; at < bytes.length; ) {
        const part = bytes.subarray(at, at + BLOCK_CONTENT - this.#filledBytes);
        this.#buffer.set(part, this.#sealedBlocks * BLOCK_BYTES + BLOCK_HEADER_BYTES + this.#filledBytes);
        this.#filledBytes += part.length;
        this.size += part.length;
        at += part.length;
        if (this.#filledBytes < BLOCK_CONTENT) break;
        const end = this.#seal();
        if (end === this.#buffer.length || bytes.length - at < BLOCK_CONTENT) await this.#flush(end);
      }
    });
  }

  /** Writes the last block and the trailer. Rejects with DiskError. */
  end({ count, stateHash }: SnapshotTrailer): Promise<void> {
    return this.#exclusively(async () => {
      if (this.#filledBytes > 0) await this.#flush(this.#seal());
      const trailer = encodeTrailer({ size: this.size, count, stateHash }, this.#seed, this.#dataDir.crc32c);
      await write(this.#file, trailer, this.#firstBlockOffset + bodyBytes(this.size));
    });
  }

  /**
   * Writes the header. This is the last write, because only now is it known which generation of the log continues the
   * snapshot. Rejects with DiskError.
   */
  async writeHeader(header: SnapshotHeader): Promise<void> {
    await write(this.#file, encodeSnapshotHeader(header, this.#dataDir.identity, this.#dataDir.crc32c), 0);
  }

  close(): void {
    this.#file.close();
  }

  #reserve(blocks: number): void {
    if (this.#buffer.length >= blocks * BLOCK_BYTES) return;
    const partialBlock = this.#buffer.subarray(0, BLOCK_HEADER_BYTES + this.#filledBytes);
    this.#buffer = new Uint8Array(blocks * BLOCK_BYTES);
    this.#buffer.set(partialBlock);
  }

  /** Ends the block that is being filled. Returns its end in the buffer. */
  #seal(): number {
    const start = this.#sealedBlocks++ * BLOCK_BYTES;
    const end = start + blockBytes(this.#filledBytes);
    sealBlock(
      this.#buffer.subarray(start, end),
      this.#blockNumber++,
      this.#filledBytes,
      this.#seed,
      this.#dataDir.crc32c,
    );
    this.#filledBytes = 0;
    return end;
  }

  async #flush(end: number): Promise<void> {
    const position = this.#firstBlockOffset + (this.#blockNumber - this.#sealedBlocks) * BLOCK_BYTES;
    await write(this.#file, this.#buffer.subarray(0, end), position);
    this.#sealedBlocks = 0;
  }

  async #exclusively(work: () => Promise<void>): Promise<void> {
    assert(!this.#busy, 'log: two writes to a snapshot at once');
    this.#busy = true;
    await work();
    assert(this.#sealedBlocks === 0, 'log: a whole block of a snapshot is left unwritten');
    this.#busy = false;
  }
}

// Reading: each block is verified before any of its content is returned.

export function supersededError(path: string): LogError {
  return new LogError('superseded', `${path}: a newer snapshot or another log has replaced it`);
}

/** Reads `length` bytes, or fewer at the end of the file. */
function readAt(file: DiskFile, position: number, length: number): Uint8Array {
  const bytes = new Uint8Array(length);
  return bytes.subarray(0, file.readSync(bytes, position));
}

/**
 * A finished snapshot of this directory. `open` verifies header and trailer; `read` verifies each block that it needs.
 */
export class SnapshotFile implements SnapshotReader {
  readonly info: SnapshotInfo;
  readonly generation: number;
  readonly begins: boolean;
  readonly #file: DiskFile;
  readonly #crc32c: Crc32c;
  readonly #seed: number;
  /** Offset of the first block. */
  readonly #bodyOffset: number;
  #block: Uint8Array = new Uint8Array(0);
  /** Number of the block in `#block`; -1 if there is none. */
  #blockNumber = -1;
  /** Number of leading blocks that have been verified. */
  #validBlocks = 0;
  closed = false;

  private constructor(
    file: DiskFile,
    header: SnapshotHeader,
    bodyOffset: number,
    identity: Uint8Array,
    crc32c: Crc32c,
  ) {
    this.#file = file;
    this.#crc32c = crc32c;
    this.#bodyOffset = bodyOffset;
    this.#seed = snapshotSeed(identity, header.info, crc32c);
    this.generation = header.generation;
    this.begins = header.begins;
    const { size, count } = this.#readTrailer(header);
    this.info = { ...header.info, size, count };
  }

  /** Opens a snapshot. Throws LogError `corrupt` (header or trailer) or DiskError. */
  static open({ disk, identity, crc32c }: DataDir, path: string): SnapshotFile {
    const file = disk.open(path);
    try {
      const bodyOffset = headerLength(readAt(file, 0, SECTOR));
      if (bodyOffset === undefined) throw corrupt(path, 0, 'it does not begin like a snapshot');
      const bytes = readAt(file, 0, bodyOffset);
      if (bytes.length < bodyOffset) throw corrupt(path, bytes.length, 'it is cut short');
      const header = decodeSnapshotHeader(bytes, identity, crc32c);
      if (typeof header === 'string') throw corrupt(path, 0, header);
      return new SnapshotFile(file, header, bodyOffset, identity, crc32c);
    } catch (error) {
      file.close();
      throw error;
    }
  }

  get path(): string {
    return this.#file.path;
  }

  get size(): number {
    return this.info.size;
  }

  read(offset: number, into: Uint8Array): number {
    if (this.closed) throw supersededError(this.path);
    const end = Math.min(offset + into.length, this.size);
    for (let at = offset; at < end; ) {
      const blockNumber = Math.floor(at / BLOCK_CONTENT);
      const from = at - blockNumber * BLOCK_CONTENT;
      const part = this.#contentOrLogError(blockNumber).subarray(from, from + end - at);
      into.set(part, at - offset);
      at += part.length;
    }
    return Math.max(0, end - offset);
  }

  /** Whether reads have verified every block. */
  get isVerified(): boolean {
    return this.#validBlocks === blockCount(this.size);
  }

  /** Verifies every block. Throws LogError `corrupt` or DiskError. */
  verify(): void {
    for (let blockNumber = 0; blockNumber < blockCount(this.size); blockNumber++) this.#readBlockContent(blockNumber);
  }

  close(): void {
    this.closed = true;
    this.#file.close();
  }

  #contentOrLogError(blockNumber: number): Uint8Array {
    try {
      return this.#readBlockContent(blockNumber);
    } catch (error) {
      throw asLogError(error);
    }
  }

  #readBlockContent(blockNumber: number): Uint8Array {
    const length = blockContentBytes(this.size, blockNumber);
    if (this.#blockNumber !== blockNumber) {
      const position = this.#bodyOffset + blockNumber * BLOCK_BYTES;
      this.#blockNumber = -1;
      if (this.#block.length !== blockBytes(length)) this.#block = new Uint8Array(blockBytes(length));
      const block = this.#block.subarray(0, this.#file.readSync(this.#block, position));
      if (!verifyBlock(block, blockNumber, length, this.#seed, this.#crc32c))
        throw corrupt(this.path, position, `block ${blockNumber} of the snapshot has changed`);
      this.#blockNumber = blockNumber;
      if (blockNumber === this.#validBlocks) this.#validBlocks++;
    }
    return this.#block.subarray(BLOCK_HEADER_BYTES, BLOCK_HEADER_BYTES + length);
  }

  #readTrailer({ info }: SnapshotHeader): { size: number; count: number } {
    const end = this.#file.size();
    const at = Math.max(0, end - TRAILER_BYTES);
    const trailer = decodeTrailer(readAt(this.#file, at, TRAILER_BYTES), this.#seed, this.#crc32c);
    if (!trailer) throw corrupt(this.path, at, 'it does not end with the trailer of a snapshot');
    if (this.#bodyOffset + bodyBytes(trailer.size) + TRAILER_BYTES !== end)
      throw corrupt(this.path, at, `the snapshot has ${end} bytes, but its trailer says otherwise`);
    if (trailer.stateHash !== info.stateHash) throw corrupt(this.path, at, 'header and trailer disagree');
    return trailer;
  }
}

/** Like `readAt`, but returns undefined if the disk cannot read there. */
function tryReadAt(file: DiskFile, position: number, length: number): Uint8Array | undefined {
  try {
    return readAt(file, position, length);
  } catch (error) {
    if (!(error instanceof DiskError)) throw error;
    return undefined;
  }
}

/**
 * Counts the bytes of content that an unfinished snapshot already holds in complete, valid blocks from the first one
 * on.
 *
 * The first `durableBytes` bytes of content are known to be durable. The remaining bytes may exist only in the page
 * cache, where a failed write has left them. So each of these blocks is written again through O_DSYNC before it counts.
 *
 * After each block the function awaits `pause`, so that a large file does not block the event loop, and ends early with
 * 0 if `isStopped` returns true. Rejects with DiskError.
 */
export async function verifiedBytes(
  file: DiskFile,
  { meta, size }: SnapshotInfo,
  seed: number,
  crc32c: Crc32c,
  durableBytes: number,
  pause: () => Promise<void>,
  isStopped: () => boolean,
): Promise<number> {
  const bodyOffset = headerBytes(meta);
  for (let blockNumber = 0; blockNumber < blockCount(size); blockNumber++) {
    const length = blockContentBytes(size, blockNumber);
    const position = bodyOffset + blockNumber * BLOCK_BYTES;
    const block = tryReadAt(file, position, blockBytes(length));
    if (!block || !verifyBlock(block, blockNumber, length, seed, crc32c)) return blockNumber * BLOCK_CONTENT;
    if (blockNumber * BLOCK_CONTENT + length > durableBytes) await write(file, block, position);
    await pause();
    if (isStopped()) return 0;
  }
  return size;
}

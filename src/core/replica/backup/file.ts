/**
 * The backup file: one state of a cluster, independent of any data directory. Later releases keep reading this format.
 *
 * A backup is written and read from front to back, so that it can go through a pipe:
 *
 * ```
 *  0  12 B  "DISTRIBUTED\n"
 * 12  u32   format: 1
 * 16  frames: one header, any number of records, one end
 * ```
 *
 * A frame:
 *
 * ```
 *  0  u32  kind: 1 header, 2 records, 3 end
 *  4  u32  length of the body
 *  8  u32  CRC32C of the bodies of all frames up to and including this one
 * 12  u32  CRC32C of bytes 0 … 11
 * 16  body. Header: `BackupHeader` as JSON. Records: whole entries of a snapshot (docs/internals/formats.md).
 *     End: empty
 * ```
 *
 * Invariants: a reader returns no byte that it has not verified. The CRC of the bodies runs through the file, so a
 * frame that is missing, repeated, moved or from another backup is detected. Only the end frame completes a backup.
 */

import { getU32, putU32 } from '../../../shared/base/bytes.js';
import { dateText } from '../../../shared/env/date-text.js';
import { catchDiskError } from '../../../shared/env/disk-errors.js';
import type { Disk } from '../../../shared/env/env.js';
import { NodeError } from '../../config/options.js';
import { write } from '../../log/files.js';
import { crc32c } from '../../store/crc32c.js';
import { isValidState, type SnapshotState } from '../../store/snapshot.js';
import { type Store, versions } from '../../store/store.js';

const MAGIC = 'DISTRIBUTED\n';
const FORMAT = 1;
const START_BYTES = 16;
const HEAD_BYTES = 16;
/** The maximum size of a frame body. It exceeds the largest record and the largest log entry. */
const MAX_BODY_BYTES = 64 * 1024 ** 2;

/** A backup file has only the first three kinds. The others are for transfer.ts, feed.ts and an archive's segments. */
export const FrameKind = {
  header: 1,
  records: 2,
  end: 3,
  entry: 5,
  failure: 6,
  alive: 7,
  mark: 8,
  segment: 9,
} as const;

export interface Frame {
  readonly kind: number;
  /** The frame's body. The receiver may keep it, and it is 4-byte aligned. */
  readonly body: Uint8Array;
}

export interface BackupHeader {
  /** The data version in force in `state`. */
  readonly dataVersion: number;
  /** The wall clock at the log time of `state`, in ms since the Unix epoch. */
  readonly dateMs: number;
  /** When the backup was saved, which in an idle cluster is later than `dateMs`. Default: `dateMs`. */
  readonly savedMs?: number | undefined;
  /** The id of the cluster that was saved, 32 hexadecimal digits. */
  readonly cluster: string;
  /** True if no key can belong to a lease of etcd's API. Otherwise only the records show it. */
  readonly lacksEtcdLeases?: boolean;
  /** The snapshot metadata to pass to `Store.loadEnd`. */
  readonly state: SnapshotState;
}

/** The date of a backup, as all commands show it. */
export const dateOf = ({ savedMs, dateMs }: BackupHeader): string => dateText(savedMs ?? dateMs);

/** Encodes the frames of one backup, in order. */
export class FrameEncoder {
  #crc = 0;
  #hasBegun = false;
  readonly #checksum: typeof crc32c;

  /** `checksum` lets a node use its store's faster CRC32C implementation. */
  constructor(checksum = crc32c) {
    this.#checksum = checksum;
  }

  /** Encodes the next frame. The first frame is preceded by the file's magic and format number. */
  frame(kind: number, body: Uint8Array = new Uint8Array(0)): Uint8Array {
    const at = this.#hasBegun ? 0 : START_BYTES;
    const bytes = Buffer.allocUnsafe(at + HEAD_BYTES + body.length);
    if (!this.#hasBegun) putU32(bytes, bytes.write(MAGIC, 'latin1'), FORMAT);
    this.#hasBegun = true;
    this.#crc = this.#checksum(body, this.#crc);
    putU32(bytes, at, kind);
    putU32(bytes, at + 4, body.length);
    putU32(bytes, at + 8, this.#crc);
    putU32(bytes, at + 12, crc32c(bytes, 0, at, at + 12));
    bytes.set(body, at + HEAD_BYTES);
    return bytes;
  }

  header(header: BackupHeader): Uint8Array {
    return this.frame(FrameKind.header, Buffer.from(JSON.stringify(header)));
  }
}

/** Splits a byte stream into frames and verifies their checksums. Its methods throw NodeError. */
export class FrameDecoder {
  /** The backup's name in error messages. */
  readonly #name: string;
  #part: 'start' | 'head' | 'body' | 'ended' = 'start';
  /** The buffer for the part being read (see `#part`), which starts at `#offset` in the file. */
  #bytes = new Uint8Array(START_BYTES);
  #filledBytes = 0;
  #offset = 0;
  #kind = 0;
  #crc = 0;
  #expectedCrc = 0;

  constructor(name: string) {
    this.#name = name;
  }

  /** Returns the frames that these bytes complete. */
  push(bytes: Uint8Array): Frame[] {
    const frames: Frame[] = [];
    for (let at = 0; at < bytes.length; ) {
      if (this.#part === 'ended') throw this.damagedError('more bytes follow its end');
      const piece = bytes.subarray(at, at + this.#bytes.length - this.#filledBytes);
      this.#bytes.set(piece, this.#filledBytes);
      this.#filledBytes += piece.length;
      at += piece.length;
      if (this.#part === 'start') this.#checkMagic();
      while (this.#filledBytes === this.#bytes.length) this.#complete(frames);
    }
    return frames;
  }

  /** Signals the end of the input. Throws if the backup is incomplete. */
  end(): void {
    if (this.#part === 'ended') return;
    const size = this.#offset + this.#filledBytes;
    const what = size === 0 ? 'is empty' : `is cut short after ${size} bytes`;
    throw new NodeError(`${this.#name} ${what}; copy it again, or use another backup`);
  }

  damagedError(what: string): NodeError {
    return new NodeError(`${this.#name} is damaged: ${what}; copy it again, or use another backup`);
  }

  /** Decodes the first frame. */
  header({ kind, body }: Frame): BackupHeader {
    const header = kind === FrameKind.header ? parseHeader(body) : undefined;
    if (!header) throw this.damagedError('it has no valid header');
    if (header.dataVersion > versions.newest)
      throw this.#tooNewError('data version', header.dataVersion, versions.newest);
    return header;
  }

  #tooNewError(what: string, found: number, newestSupported: number): NodeError {
    const problemText = `has ${what} ${found}, and this program reads up to ${newestSupported}`;
    return new NodeError(`${this.#name} ${problemText}; use a newer release of Distributed`);
  }

  #checkMagic(): void {
    const found = String.fromCharCode(...this.#bytes.subarray(0, Math.min(this.#filledBytes, MAGIC.length)));
    if (MAGIC.startsWith(found)) return;
    throw new NodeError(`${this.#name} is not a backup of Distributed; "distributed backup save" makes one`);
  }

  #complete(frames: Frame[]): void {
    const bytes = this.#bytes;
    if (this.#part === 'start') {
      const format = getU32(bytes, MAGIC.length);
      if (format > FORMAT) throw this.#tooNewError('backup format', format, FORMAT);
      if (format < FORMAT) throw this.damagedError('its format is 0');
      this.#expect('head', HEAD_BYTES);
    } else if (this.#part === 'head') {
      this.#verify(getU32(bytes, 12) === crc32c(bytes, 0, 0, 12) && getU32(bytes, 4) <= MAX_BODY_BYTES);
      this.#kind = getU32(bytes, 0);
      this.#expectedCrc = getU32(bytes, 8);
      this.#expect('body', getU32(bytes, 4));
    } else {
      this.#crc = crc32c(bytes, this.#crc);
      this.#verify(this.#crc === this.#expectedCrc);
      frames.push({ kind: this.#kind, body: bytes });
      this.#expect(this.#kind === FrameKind.end ? 'ended' : 'head', HEAD_BYTES);
    }
  }

  #verify(isChecksumValid: boolean): void {
    if (!isChecksumValid) throw this.damagedError(`the checksum of the part at byte ${this.#offset} is wrong`);
  }

  #expect(part: 'head' | 'body' | 'ended', length: number): void {
    this.#offset += this.#bytes.length;
    this.#part = part;
    this.#bytes = new Uint8Array(length);
    this.#filledBytes = 0;
  }
}

function parseHeader(body: Uint8Array): BackupHeader | undefined {
  try {
    const header = JSON.parse(Buffer.from(body).toString()) as BackupHeader;
    const { dataVersion, dateMs, cluster, state } = header;
    const hasNumbers = Number.isSafeInteger(dataVersion) && dataVersion >= 1 && Number.isSafeInteger(dateMs);
    return hasNumbers && /^[0-9a-f]{32}$/.test(cluster) && isValidState(state) ? header : undefined;
  } catch {
    return undefined;
  }
}

/** The content of a backup: a header and the records of one state. */
export interface Backup {
  readonly header: BackupHeader;
  /** The state's records, in chunks that never split a snapshot entry. */
  readonly chunks: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
}

/** A backup that is being read. */
export interface OpenedBackup extends Backup {
  /** The backup's name in error messages. */
  readonly name: string;
  /** Returns the fraction of the backup that has been read, from 0 to 1. Undefined if the size is unknown. */
  readonly share?: (() => number) | undefined;
  /** A store that has already loaded the backup's state, so that a restore need not hold a second copy in memory. */
  readonly store?: Store;
}

/** The bytes of a backup file. The end frame comes only if `chunks` ends without an error. */
export async function* encodeBackup({ header, chunks }: Backup): AsyncGenerator<Uint8Array> {
  const encoder = new FrameEncoder();
  yield encoder.header(header);
  for await (const chunk of chunks) if (chunk.length > 0) yield encoder.frame(FrameKind.records, chunk);
  yield encoder.frame(FrameKind.end);
}

/**
 * Writes a backup under the name `temporaryPath`, which must be unused and in the directory of `path`, and renames it
 * when it is complete and durable. Returns its size. After an error neither name has changed.
 */
export async function writeBackup(disk: Disk, path: string, temporaryPath: string, backup: Backup): Promise<number> {
  const file = disk.open(temporaryPath, { create: true, exclusive: true });
  let size = 0;
  try {
    for await (const bytes of encodeBackup(backup)) {
      await write(file, bytes, size);
      size += bytes.length;
    }
    file.syncSync();
    file.close();
    disk.rename(temporaryPath, path);
  } catch (error) {
    file.close();
    catchDiskError(() => disk.unlink(temporaryPath));
    throw error;
  }
  disk.syncDir(path.replace(/[^/\\]*$/, '') || '.');
  return size;
}

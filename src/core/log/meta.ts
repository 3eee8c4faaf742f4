/**
 * The identity of the data directory. The file `meta` is durable before any other file of the directory exists.
 *
 * ```
 *  0  u32   magic 0x314d4c44 ("DLM1")
 *  4  u32   CRC32C of all bytes from 8 on
 *  8  u32   format of the directory: 1
 * 12  u32   node id
 * 16  16 B  directory identity
 * 32  end
 * ```
 *
 * Magic, CRC and format have the same place in every format, so that a program can name a format that it does not know.
 */

import { getU32, putU32 } from '../../shared/base/bytes.js';
import type { Disk } from '../../shared/env/env.js';
import { corrupt, join, readWhole, writeAtomically } from './files.js';
import { type Crc32c, type DataDirIdentity, LogError, type LogOptions } from './types.js';

export const META_FILE = 'meta';
export const META_BYTES = 32;
export const META_MAGIC = 0x314d4c44;
/** The data directory format version that this release writes, and the only one that it reads. */
const DATA_DIR_FORMAT = 1;
export const IDENTITY_BYTES = 16;

/** Field offsets of the layout above. */
export const MetaOffset = { magic: 0, crc: 4, format: 8, nodeId: 12, identity: 16 } as const;

/** Reads and checks `meta`. Returns undefined if there is none. Throws LogError `corrupt` or `format`. */
export function readMeta(disk: Disk, directory: string, crc32c: Crc32c): DataDirIdentity | undefined {
  const path = join(directory, META_FILE);
  const bytes = readWhole(disk, path);
  if (!bytes) return undefined;
  if (bytes.length < MetaOffset.nodeId) throw corrupt(path, bytes.length, 'it is cut short');
  if (getU32(bytes, MetaOffset.magic) !== META_MAGIC) throw corrupt(path, 0, 'it does not begin with DLM1');
  if (crc32c(bytes.subarray(8)) >>> 0 !== getU32(bytes, MetaOffset.crc)) throw corrupt(path, 4, 'wrong CRC');
  const format = getU32(bytes, MetaOffset.format);
  if (format !== DATA_DIR_FORMAT) {
    throw new LogError(
      'format',
      `${path}: the directory has format ${format}; this program supports only ${DATA_DIR_FORMAT}`,
    );
  }
  if (bytes.length !== META_BYTES) throw corrupt(path, bytes.length, `it must have ${META_BYTES} bytes`);
  return {
    format,
    nodeId: getU32(bytes, MetaOffset.nodeId),
    identity: bytes.slice(MetaOffset.identity, MetaOffset.identity + IDENTITY_BYTES),
  };
}

/** Gives an empty directory its identity and makes it durable. */
export function createMeta({ disk, directory, nodeId, random, crc32c }: LogOptions): DataDirIdentity {
  const identity = random.bytes(IDENTITY_BYTES);
  const bytes = new Uint8Array(META_BYTES);
  putU32(bytes, MetaOffset.magic, META_MAGIC);
  putU32(bytes, MetaOffset.format, DATA_DIR_FORMAT);
  putU32(bytes, MetaOffset.nodeId, nodeId);
  bytes.set(identity, MetaOffset.identity);
  putU32(bytes, MetaOffset.crc, crc32c(bytes.subarray(8)));
  writeAtomically(disk, directory, META_FILE, bytes);
  return { format: DATA_DIR_FORMAT, nodeId, identity };
}

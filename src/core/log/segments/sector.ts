/**
 * Sectors: the unit that a disk writes completely or not at all (512 bytes), and the pattern that fills unwritten ones.
 *
 * A sector of the pattern repeats this block of 32 bytes 16 times:
 *
 * ```
 *  0  u32   magic 0x50464c44 ("DLFP")
 *  4  u32   generation
 *  8  u32   number of the segment
 * 12  u32   number of the sector in the file
 * 16  16 B  directory identity
 * 32  the same again
 * ```
 *
 * Invariant: a sector that equals the pattern of its own place was not written since its segment was created or
 * refilled.
 *
 * Caveat: a client that knows the directory identity could store a value that holds a pattern at the right offset. If
 * exactly the last batch were then corrupted, recovery would take it for torn. Members tell the identity only to each
 * other.
 */
import { getU32, putU32 } from '../../../shared/base/bytes.js';
import type { Crc32c } from '../types.js';

export const SECTOR = 512;
export const PATTERN_MAGIC = 0x50464c44;
export const PATTERN_BLOCK_BYTES = 32;

/** Field offsets of the layout above. */
export const PatternOffset = { magic: 0, generation: 4, segment: 8, sector: 12, identity: 16 } as const;

/** Identifies a segment. These fields go into its fill pattern and seed its CRCs, so misplaced data is never valid. */
export interface SegmentId {
  /** 16 bytes: the directory's identity. */
  readonly identity: Uint8Array;
  readonly generation: number;
  readonly segment: number;
}

/** Rounds `bytes` up to whole sectors. */
export function padToSector(bytes: number): number {
  return Math.ceil(bytes / SECTOR) * SECTOR;
}

const expectedSector = new Uint8Array(SECTOR);

/** Fills `into` (whole sectors) with the pattern of the sectors from `offset` of the file on. */
export function fillPattern(segmentId: SegmentId, offset: number, into: Uint8Array): void {
  putU32(into, PatternOffset.magic, PATTERN_MAGIC);
  putU32(into, PatternOffset.generation, segmentId.generation);
  putU32(into, PatternOffset.segment, segmentId.segment);
  into.set(segmentId.identity, PatternOffset.identity);
  for (let filledBytes = PATTERN_BLOCK_BYTES; filledBytes < into.length; filledBytes *= 2)
    into.copyWithin(filledBytes, 0, filledBytes);
  for (let at = 0; at < into.length; at += PATTERN_BLOCK_BYTES) {
    putU32(into, at + PatternOffset.sector, Math.floor((offset + at) / SECTOR));
  }
}

/** Whether the sector at `offset` still holds its pattern. `file` is the whole file, or its beginning. */
export function isPattern(segmentId: SegmentId, file: Uint8Array, offset: number): boolean {
  if (getU32(file, offset) !== PATTERN_MAGIC) return false;
  fillPattern(segmentId, offset, expectedSector);
  for (let i = 0; i < SECTOR; i++) if (file[offset + i] !== expectedSector[i]) return false;
  return true;
}

const seedBytes = new Uint8Array(32);

/**
 * The CRC of a place in the log: identity, generation, segment and offset. It seeds the CRCs of the data at that place.
 */
export function placeSeed(segmentId: SegmentId, offset: number, crc32c: Crc32c): number {
  seedBytes.set(segmentId.identity);
  putU32(seedBytes, 16, segmentId.generation);
  putU32(seedBytes, 20, segmentId.segment);
  putU32(seedBytes, 24, offset);
  return crc32c(seedBytes, 0, 0, 28) >>> 0;
}

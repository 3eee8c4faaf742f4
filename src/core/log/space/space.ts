/**
 * Decides how much disk space the log may use, depending on the free space.
 *
 *     | newest snapshot | segments of the log | free …               |
 *                       |───────── space ─────────────|── reserve ──|
 *
 * The *reserve* is the size of one more snapshot. It stays free, because only a newer snapshot lets the log drop
 * segments. The *space* of the log is all other free space plus the log's own files. A snapshot is due when the log
 * fills half of its space. The other half takes the entries that arrive while the node writes the snapshot. So a small
 * disk serves as well as a large one, as long as the data fits.
 *
 * The data fits as long as the space has a minimum size: a few segments, and an eighth of the snapshot. With less, the
 * node would write a large state again and again for a few new entries.
 */
import { SECTOR } from '../segments/sector.js';

/** The smallest segment in bytes, unless the configured size is smaller. */
export const MIN_SEGMENT = 65_536;
/** A segment takes at most 1 / TARGET_SEGMENT_COUNT of the log's space, so that the log shrinks in small steps. */
const TARGET_SEGMENT_COUNT = 16;
/** Number of segments' worth of space kept free beside a spare segment, because the state may grow in the meantime. */
const SEGMENTS_FREE = 4;
/**
 * A log needs MIN_SPACE bytes or MIN_SEGMENTS segments, whichever is less, and at least MIN_SHARE of the snapshot
 * reserve.
 */
const MIN_SPACE = 2 * 1024 ** 2;
const MIN_SEGMENTS = 8;
const MIN_SHARE = 1 / 8;

/** Bytes that must be free for a new directory: enough for a log and for a state of useful size. */
export function minFree(segmentBytes: number): number {
  return 4 * minSpace(segmentBytes);
}

function minSpace(segmentBytes: number): number {
  return Math.min(MIN_SPACE, MIN_SEGMENTS * segmentBytes);
}

interface SpaceMeasurement {
  /** Free bytes on the disk, including files that are being removed; Infinity if unknown. */
  readonly free: number;
  /** Total size of all segments in bytes. */
  readonly held: number;
  /** Bytes that one more snapshot takes, without the part that is already written. */
  readonly reserve: number;
  /** The configured maximum size of a segment, in bytes. */
  readonly segmentBytes: number;
}

export interface Space {
  /** Size of the next segment in bytes. */
  readonly segmentBytes: number;
  /** Size of the log in bytes at which a snapshot is due. */
  readonly logBytes: number;
  /** The largest entry with client data that may be appended, in bytes; 0 if none may. */
  readonly entryBytes: number;
  /** Free bytes that are necessary to accept client data: for one more snapshot, and for the log. */
  readonly neededBytes: number;
  /** Free bytes that are necessary to create a spare segment. */
  readonly spareBytes: number;
}

export function spaceOf({ free, held, reserve, segmentBytes: maxSegmentBytes }: SpaceMeasurement): Space {
  const logSpaceBytes = Math.max(0, free + held - reserve);
  const targetSegmentBytes = Math.min(logSpaceBytes / TARGET_SEGMENT_COUNT, maxSegmentBytes);
  const segmentBytes = Math.max(
    Math.floor(targetSegmentBytes / SECTOR) * SECTOR,
    Math.min(MIN_SEGMENT, maxSegmentBytes),
  );
  const minBytes = Math.max(minSpace(maxSegmentBytes), reserve * MIN_SHARE);
  // Without space for a snapshot, the log can never drop any of its segments.
  const neededBytes = reserve + Math.max(0, minBytes - held);
  const entryBytes = free < neededBytes ? 0 : Math.min(logSpaceBytes / 2, logSpaceBytes - minBytes);
  const spareBytes = reserve + (1 + SEGMENTS_FREE) * segmentBytes;
  // `logBytes` has a lower bound so that deletions, which a full log still accepts, do not each trigger a snapshot.
  return {
    segmentBytes,
    logBytes: Math.max(logSpaceBytes / 2, minSpace(maxSegmentBytes) / 16),
    entryBytes,
    neededBytes,
    spareBytes,
  };
}

/**
 * Arenas: buffers outside the kernel's memory (src/core/kernel/arenas.ts), for values that are spilled (spill.ts).
 *
 *     item      0  u32  address of its stub, 0: dead      4  u32  length      8  the value
 *     handle    the address of an item in all arenas together, in units of 16 bytes; never 0
 *
 * The arenas are a log of *segments*. Items are appended to the *head* segment, and a segment is free again when all
 * its items are dead. The *cleaner* makes that happen: it moves the live items of the segment with the most garbage
 * to the head. Memory is never given back, so the cleaner runs only when free segments run out.
 *
 * Invariants:
 *
 * - Readers on other threads are interrupted before a segment is reused. So a stale handle still leads to its value.
 * - Only the cleaner opens the last free segment. That segment can hold all live items of the segment being cleaned
 *   (the victim), which then becomes free.
 */
import { check, FAIL_ARENAS } from './memory';
import { allocateRegion } from './pages';
import { ARENAS_STATE } from '../layout';
import { interruptReaders } from '../table/readers';

/** Makes a segment usable. False: the system has no memory for it. */
// @ts-ignore: decorator
@external("arenas", "commit")
declare function commitSegment(segment: u32): bool;
// @ts-ignore: decorator
@external("arenas", "write")
declare function writeItem(handle: u32, owner: u32, from: u32, length: u32): void;
// @ts-ignore: decorator
@external("arenas", "copy")
declare function copyItem(to: u32, from: u32, length: u32): void;
/** Copies `n` bytes of an item's value, from `offset` on. */
// @ts-ignore: decorator
@external("arenas", "read")
export declare function readItem(handle: u32, offset: u32, to: u32, n: u32): void;
// @ts-ignore: decorator
@external("arenas", "owner")
export declare function itemOwner(handle: u32): u32;
// @ts-ignore: decorator
@external("arenas", "setOwner")
export declare function setItemOwner(handle: u32, owner: u32): void;
// @ts-ignore: decorator
@external("arenas", "length")
declare function itemLength(handle: u32): u32;

/** State of the arenas. Sizes are in units of 16 bytes. */
@unmanaged
export class Arenas {
  live: u32;
  garbage: u32; // dead items in the segments that are in use
  maxSegments: u32; // 0: there are no arenas
  committed: u32; // segments that are usable
  free: u32; // committed segments that are free
  fillLimit: u32; // fill level at which a segment is closed
  head: u32; // handle of the next item; 0: no segment is open
  victim: u32; // handle of the next item to clean; 0: none
  region: u32; // address of the segment table, followed by the scratch buffers
}
export const arenas = changetype<Arenas>(ARENAS_STATE);


@unmanaged
class Segment {
  live: u32;
  used: u32; // units allocated; 0 if the segment is free
}

/** The longest value in an item. Part of the replicated resident size (table/resident.ts). */
export const MAX_ITEM_BYTES: u32 = 1 << 20;
const ITEM_HEAD: u32 = 8;
/**
 * Segments are 8 MiB. Their first and last units stay unused, so that no handle is 0 or points into the next segment.
 */
const SEGMENT_SHIFT: u32 = 19;
const SEGMENT_UNITS: u32 = 1 << SEGMENT_SHIFT;
const TABLE_BYTES: u32 = 65536;
const BUFFERS: u32 = 3;
/** The cleaner may start when fewer than this many segments are free. */
const SPARE_SEGMENTS: u32 = 8;

/** Initializes the arenas; the host calls this once. Returns false if the heap has no room for the segment table. */
export function initArenas(segments: u32, fillBytes: u32): bool {
  check(segments <= TABLE_BYTES / offsetof<Segment>(), FAIL_ARENAS);
  arenas.region = allocateRegion((TABLE_BYTES + BUFFERS * MAX_ITEM_BYTES) >> 16) << 16;
  arenas.maxSegments = arenas.region == 0 ? 0 : segments;
  arenas.fillLimit = fillBytes >> 4;
  return arenas.region != 0;
}

/** Frees all items at once. Reader threads must be stopped first. */
export function resetArenas(): void {
  memory.fill(arenas.region, 0, arenas.committed * offsetof<Segment>());
  arenas.live = arenas.garbage = arenas.head = arenas.victim = 0;
  arenas.free = arenas.committed;
}

/** The address of scratch buffer `n`, for reading a spilled value. The buffers are contiguous, and main-thread only. */
export function itemBuffer(n: u32): u32 {
  return arenas.region + TABLE_BYTES + n * MAX_ITEM_BYTES;
}

export function maxArenaBytes(): f64 {
  return <f64>arenas.maxSegments * <f64>arenas.fillLimit * 16;
}

export function committedBytes(): u64 {
  return (<u64>arenas.committed * arenas.fillLimit) << 4;
}

function segmentOf(handle: u32): Segment {
  return changetype<Segment>(arenas.region + (handle >> SEGMENT_SHIFT) * offsetof<Segment>());
}

function firstHandle(segment: u32): u32 {
  return (segment << SEGMENT_SHIFT) + 1;
}

function isInHead(handle: u32): bool {
  return arenas.head != 0 && segmentOf(handle) == segmentOf(arenas.head);
}

function unitsOf(length: u32): u32 {
  return (ITEM_HEAD + length + 15) >> 4;
}

function garbageIn(segment: Segment): u32 {
  return segment.used - segment.live;
}

/** Bounds-checks an arena item, because a reader on another thread may have read a stale handle or length. */
export function isItem(handle: u32, length: u32): bool {
  const committedSegments = atomic.load<u32>(ARENAS_STATE, offsetof<Arenas>('committed'));
  if (length > MAX_ITEM_BYTES || handle >> SEGMENT_SHIFT >= committedSegments) return false;
  return (handle & (SEGMENT_UNITS - 1)) + unitsOf(length) < SEGMENT_UNITS;
}

// ---- items

/** Ensures that the arenas have room for an item of any size. False if they are full or must be cleaned first. */
export function reserveItem(): bool {
  while (arenas.free < 2) {
    if (arenas.committed == arenas.maxSegments || isCleaningDue()) return false;
    if (!commitSegment(arenas.committed)) {
      arenas.maxSegments = arenas.committed;
      return false;
    }
    atomic.add<u32>(ARENAS_STATE, 1, offsetof<Arenas>('committed'));
    arenas.free++;
  }
  return true;
}

/** Appends an item, after `reserveItem`. Returns its handle. */
export function putItem(owner: u32, from: u32, length: u32): u32 {
  const handle = allocateItem(unitsOf(length));
  writeItem(handle, owner, from, length);
  return handle;
}

function allocateItem(units: u32): u32 {
  const usedUnits = segmentOf(arenas.head).used;
  if (arenas.head == 0 || usedUnits >= arenas.fillLimit || usedUnits + units > SEGMENT_UNITS - 2) openSegment();
  const handle = arenas.head;
  arenas.head += units;
  arenas.live += units;
  segmentOf(handle).used += units;
  segmentOf(handle).live += units;
  return handle;
}

/** Makes the lowest free segment the head. */
function openSegment(): void {
  check(arenas.free != 0, FAIL_ARENAS);
  let segment: u32 = 0;
  while (segmentOf(firstHandle(segment)).used != 0) segment++;
  interruptReaders();
  arenas.free--;
  arenas.head = firstHandle(segment);
}

export function freeItem(handle: u32, length: u32): void {
  const segment = segmentOf(handle);
  const units = unitsOf(length);
  check(segment.live >= units && (!CHECKS || itemOwner(handle) != 0), FAIL_ARENAS);
  setItemOwner(handle, 0);
  segment.live -= units;
  arenas.live -= units;
  arenas.garbage += units;
  if (segment.live != 0) return;
  arenas.garbage -= segment.used;
  arenas.free++;
  segment.used = 0;
  if (segment == segmentOf(arenas.head)) arenas.head = 0;
  if (segment == segmentOf(arenas.victim)) arenas.victim = 0;
}

// ---- the cleaner

/**
 * Whether the cleaner should run: it is midway through a segment, or few segments are free and a fifth of the closed
 * segments is garbage.
 */
export function isCleaningDue(): bool {
  if (arenas.victim != 0) return true;
  if (arenas.free >= SPARE_SEGMENTS) return false;
  return arenas.garbage - (arenas.head == 0 ? 0 : garbageIn(segmentOf(arenas.head))) > arenas.live >> 2;
}

/**
 * The next item, live or dead, in the segment being cleaned. Requires `isCleaningDue`. The caller must move a live item
 * at once.
 */
export function nextToClean(): u32 {
  const handle = arenas.victim != 0 ? arenas.victim : chooseVictim();
  check((handle & (SEGMENT_UNITS - 1)) <= segmentOf(handle).used, FAIL_ARENAS);
  arenas.victim = handle + unitsOf(itemLength(handle));
  return handle;
}

function chooseVictim(): u32 {
  let bestHandle: u32 = 0;
  for (let segment: u32 = 0, maxGarbage: u32 = 0; segment < arenas.committed; segment++) {
    const handle = firstHandle(segment);
    if (garbageIn(segmentOf(handle)) <= maxGarbage || isInHead(handle)) continue;
    maxGarbage = garbageIn(segmentOf(handle));
    bestHandle = handle;
  }
  check(bestHandle != 0, FAIL_ARENAS);
  return bestHandle;
}

/** Moves an item to the segment being filled, and updates its handle, which is stored at address `at`. */
export function moveItem(at: u32, length: u32): void {
  const oldHandle = load<u32>(at);
  const handle = allocateItem(unitsOf(length));
  copyItem(handle, oldHandle, length);
  atomic.store<u32>(at, handle);
  freeItem(oldHandle, length);
}

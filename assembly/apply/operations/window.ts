/**
 * Windows: up to 256 operations that are prepared together, so that cache misses overlap instead of following one
 * another. Preparing has no visible effect: it hashes every key, touches its slot and old record, and allocates the
 * new record.
 *
 *     window, at SCRATCH, 24 bytes for each operation
 *      0  16 B lookup of the key, which begins with its hash (table/touch.ts)
 *     16  u32  address of the operation
 *     20  u32  new record for it, or 0
 */
import { newBlock } from './records';
import {
  CODE_COMMIT,
  CODE_DEL,
  CODE_FENCE,
  CODE_RANGE,
  CODE_SEQ,
  CODE_SESSION,
  CODE_SET,
  HEAD,
  HEAD_KEY,
  HEAD_VALUE,
  mayExpire,
  operationBytes,
} from '../validate';
import { SCRATCH_BASE } from '../../layout';
import { hashKey } from '../../table/hash';
import { freeBlank } from '../../table/record';
import { locateFrom } from '../../table/table';
import { LOOKUP, LOOKUP_SLOT, touchRecords } from '../../table/touch';

export const WINDOW: u32 = 256;
export const WINDOW_ENTRY: u32 = LOOKUP;
export const WINDOW_OPERATION: u32 = 16;
export const WINDOW_BLOCK: u32 = 20;
/** Size in bytes of operations that ends a window. Touched data should still be in the cache when it is needed. */
const WINDOW_BYTES: u32 = 64 << 10;

/** A bit for each code of an operation that cannot be part of a window. */
const ALONE: u32 = (1 << CODE_COMMIT) | (1 << CODE_SESSION) | (1 << CODE_SEQ) | (1 << CODE_FENCE) | (1 << CODE_RANGE);

/** Whether the operation at `at` cannot be part of a window: COMMIT, SESSION, SEQ, FENCE, RANGE. */
export function standsAlone(at: u32): bool {
  return ((ALONE >> <u32>load<u8>(at)) & 1) != 0;
}

/**
 * Hashes the keys of the operations from `at` on, up to `last`, the end of the window, or an operation that cannot be
 * part of one. Returns the number of operations.
 */
export function fillWindow(at: u32, last: u32): u32 {
  const end = min(last, at + WINDOW_BYTES);
  let p = at;
  let entry = SCRATCH_BASE;
  while (p < end && entry < SCRATCH_BASE + WINDOW * WINDOW_ENTRY) {
    if (standsAlone(p)) break;
    const keyLen = load<u32>(p, HEAD_KEY);
    store<u64>(entry, inline.always(hashKey(p + HEAD, keyLen)));
    store<u32>(entry, p, WINDOW_OPERATION);
    p += operationBytes(p);
    entry += WINDOW_ENTRY;
  }
  return (entry - SCRATCH_BASE) / WINDOW_ENTRY;
}

/** Touches the slots and the records of the window's keys. */
export function touchWindow(operations: u32): void {
  touchRecords(SCRATCH_BASE, SCRATCH_BASE + operations * WINDOW_ENTRY);
}

/** Whether all operations of the window are DELs. */
export function onlyDeletes(operations: u32): bool {
  for (let i: u32 = 0; i < operations; i++) {
    if (<u32>load<u8>(load<u32>(SCRATCH_BASE + i * WINDOW_ENTRY, WINDOW_OPERATION)) != CODE_DEL) return false;
  }
  return true;
}

/** The slot that the key of an entry has now, or 0. `touchWindow` comes first. */
// @ts-ignore: decorator
@inline
export function windowSlot(entry: u32, key: u32, length: u32): u32 {
  return locateFrom(load<u32>(entry, LOOKUP_SLOT), load<u64>(entry), key, length);
}

/** Allocates the records for the window's SETs. Returns their number. */
export function allocWindow(operations: u32): u32 {
  const end = SCRATCH_BASE + operations * WINDOW_ENTRY;
  let sets: u32 = 0;
  for (let entry = SCRATCH_BASE; entry < end; entry += WINDOW_ENTRY) {
    const at = load<u32>(entry, WINDOW_OPERATION);
    let block: u32 = 0;
    if (<u32>load<u8>(at) == CODE_SET) {
      const data = load<u32>(at, HEAD_KEY) + load<u32>(at, HEAD_VALUE);
      block = inline.always(newBlock(data, mayExpire(at)));
      sets++;
    }
    store<u32>(entry, block, WINDOW_BLOCK);
  }
  return sets;
}

/** Frees the new records of the window's operations from `from` to `to`, which are not applied now. */
export function dropBlocks(from: u32, to: u32): void {
  for (let i = from; i < to; i++) {
    const block = load<u32>(SCRATCH_BASE + i * WINDOW_ENTRY, WINDOW_BLOCK);
    if (block != 0) freeBlank(block, mayExpire(load<u32>(SCRATCH_BASE + i * WINDOW_ENTRY, WINDOW_OPERATION)));
  }
}

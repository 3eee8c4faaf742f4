/**
 * Chains of blocks: one part of the kernel writes at the end, another one reads from the beginning. Outcomes
 * (apply/outcomes.ts) and replies (front/output.ts) wait in chains.
 *
 *     chain, 24 bytes, all zeros when it is empty
 *      0  u32  first block
 *      4  u32  last block
 *      8  u32  address of the next byte
 *     12  u32  end of the room in the last block
 *     16  u32  bytes in the blocks before the last
 *
 *     block
 *      0  u32  next block, 0: none    4  u32  end address of its contents    8  u32  its size in bytes    12  u32  0
 *     16       contents
 */
import { alloc, free } from './alloc';
import { check, FAIL_CHAIN } from './memory';

export const CHAIN_BYTES: u32 = 24;
const CH_FIRST: usize = 0;
const CH_LAST: usize = 4;
const CH_AT: usize = 8;
const CH_END: usize = 12;
const CH_FILLED: usize = 16;

export const BLOCK_HEADER: u32 = 16;
const BLOCK_END: usize = 4;
const BLOCK_SIZE: usize = 8;
/** Bytes after the end of a block's room that a writer may touch. */
const SLACK: u32 = 32;
const FIRST_BLOCK: u32 = 32_000;
const LARGEST_BLOCK: u32 = 1 << 20;

/** Makes an empty chain write to a fixed area, which must have room for everything. */
export function chainOver(c: usize, start: usize, end: usize): void {
  store<u32>(c, <u32>start, CH_AT);
  store<u32>(c, <u32>end, CH_END);
}

/** The address of the next byte. */
export function chainAt(c: usize): usize {
  return load<u32>(c, CH_AT);
}

/** Ends a write at `at`. */
export function chainWrote(c: usize, at: usize): void {
  store<u32>(c, <u32>at, CH_AT);
}

export function chainHasSpace(c: usize, n: u32): bool {
  return load<u32>(c, CH_AT) + n <= load<u32>(c, CH_END);
}

/** Makes room for `n` bytes in one block, with slack after them. Returns the address of the next byte. */
export function chainReserve(c: usize, n: u32): usize {
  if (!chainHasSpace(c, n)) chainAdd(c, n);
  return chainAt(c);
}

/** Adds a block with room for `n` bytes. */
export function chainAdd(c: usize, n: u32): void {
  const last: usize = load<u32>(c, CH_LAST);
  const usual = last == 0 ? FIRST_BLOCK : min(load<u32>(last, BLOCK_SIZE) * 2, LARGEST_BLOCK);
  const size = max(usual, BLOCK_HEADER + n + SLACK);
  const block: usize = alloc(size);
  check(block != 0, FAIL_CHAIN);
  store<u32>(block, 0);
  store<u32>(block, size, BLOCK_SIZE);
  store<u32>(block, 0, 12);
  if (last == 0) store<u32>(c, <u32>block, CH_FIRST);
  else {
    endBlock(c);
    store<u32>(last, <u32>block);
  }
  store<u32>(c, <u32>block, CH_LAST);
  store<u32>(c, <u32>block + BLOCK_HEADER, CH_AT);
  store<u32>(c, <u32>block + size - SLACK, CH_END);
}

/** Notes where the contents of the last block end. */
function endBlock(c: usize): void {
  const last: usize = load<u32>(c, CH_LAST);
  store<u32>(last, load<u32>(c, CH_AT), BLOCK_END);
  store<u32>(c, load<u32>(c, CH_FILLED) + load<u32>(c, CH_AT) - <u32>last, CH_FILLED);
}

export function chainFirst(c: usize): usize {
  return load<u32>(c, CH_FIRST);
}

/** The address after the contents of one of the chain's blocks. */
export function blockEnd(c: usize, block: usize): usize {
  return block == load<u32>(c, CH_LAST) ? load<u32>(c, CH_AT) : load<u32>(block, BLOCK_END);
}

/** The block after this one, or 0. */
export function nextBlock(block: usize): usize {
  return load<u32>(block);
}

/** Frees the first block, whose contents have been read. */
export function dropFirst(c: usize): void {
  const first: usize = load<u32>(c, CH_FIRST);
  if (first == load<u32>(c, CH_LAST)) memory.fill(c, 0, CHAIN_BYTES);
  else {
    store<u32>(c, load<u32>(first), CH_FIRST);
    store<u32>(c, load<u32>(c, CH_FILLED) - (load<u32>(first, BLOCK_END) - <u32>first), CH_FILLED);
  }
  free(<u32>first);
}

/** Empties a chain whose contents have been read. It keeps the block if that is a small one, for the next contents. */
export function clearLast(c: usize): void {
  const last: usize = load<u32>(c, CH_LAST);
  if (load<u32>(last, BLOCK_SIZE) > FIRST_BLOCK) dropFirst(c);
  else store<u32>(c, <u32>last + BLOCK_HEADER, CH_AT);
}

/** Empties the chain without freeing its blocks. Returns the first one, or 0. */
export function detachBlocks(c: usize): usize {
  const first: usize = load<u32>(c, CH_FIRST);
  if (first != 0) endBlock(c);
  memory.fill(c, 0, CHAIN_BYTES);
  return first;
}

/** Frees a block of a detached chain and returns the next one, or 0. */
export function freeBlock(block: usize): usize {
  const next: usize = load<u32>(block);
  free(<u32>block);
  return next;
}

/** Size in bytes of the chain's blocks, as far as they are used. */
export function chainBytes(c: usize): u32 {
  const last = load<u32>(c, CH_LAST);
  return last == 0 ? 0 : load<u32>(c, CH_FILLED) + load<u32>(c, CH_AT) - last;
}

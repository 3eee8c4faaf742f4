/**
 * Buffer chains, which are linked lists of memory blocks: one part of the kernel writes at the end, another one reads
 * from the beginning. Outcomes (apply/outcomes.ts) and replies (front/output.ts) wait in chains.
 */
import { alloc, free } from './alloc';
import { check, FAIL_CHAIN } from './memory';
import { raiseLimit } from './pages';

/** A linked list of blocks with a write position. All fields are zero when it is empty. */
@unmanaged
export class Chain {
  first: u32;
  last: u32;
  at: u32; // address of the next byte
  end: u32; // end of the free space in the last block
  filledBytes: u32; // bytes in the blocks before the last
  padding: u32;
}

// @ts-ignore: decorator
@inline
function asChain(at: usize): Chain {
  return changetype<Chain>(at);
}

/** The header of a block, which its contents follow. */
@unmanaged
export class Block {
  next: u32; // 0: none
  end: u32; // end address of its contents
  size: u32; // in bytes
  inUse: u32; // for a block outside the heap: address of its u32 in-use flag; otherwise 0
}

// @ts-ignore: decorator
@inline
function asBlock(at: usize): Block {
  return changetype<Block>(at);
}

/** A buffer chain of outcomes (apply/outcomes.ts), with the position of its reader. */
@unmanaged
export class Stream extends Chain {
  block: u32; // block that is being read, 0: none
  read: u32; // address of the next outcome to read
  released: u32; // address up to which outcomes are released
  mark: u32; // in the stream FOR_HOST: size of all fronts' streams when the slice began
}

// @ts-ignore: decorator
@inline
export function asStream(at: usize): Stream {
  return changetype<Stream>(at);
}

const CHAIN_BYTES = <u32>offsetof<Chain>();

export const BLOCK_HEADER = <u32>offsetof<Block>();
/** Bytes after the end of a block's capacity that a writer may touch. */
const SLACK: u32 = 32;
const FIRST_BLOCK: u32 = 32_000;
const LARGEST_BLOCK: u32 = 1 << 20;

/** Makes an empty buffer chain write to a fixed area, which must have space for everything. */
export function chainInitFixed(chain: usize, start: usize, end: usize): void {
  asChain(chain).at = <u32>start;
  asChain(chain).end = <u32>end;
}

/** The address of the next byte. */
export function chainAt(chain: usize): usize {
  return asChain(chain).at;
}

/** Moves the buffer chain's write position to `at`. */
export function chainAdvance(chain: usize, at: usize): void {
  asChain(chain).at = <u32>at;
}

export function chainHasSpace(chain: usize, n: u32): bool {
  return asChain(chain).at + n <= asChain(chain).end;
}

/** Makes space for `n` bytes in one block, with slack after them. Returns the address of the next byte. */
export function chainReserve(chain: usize, n: u32): usize {
  if (!chainHasSpace(chain, n)) chainAdd(chain, n);
  return chainAt(chain);
}

/** Adds a block with space for `n` bytes, for which the caller has reserved pages. */
function chainAdd(chain: usize, n: u32): void {
  check(chainTryAdd(chain, n), FAIL_CHAIN);
}

/** Adds a block with space for `n` bytes. False if the heap has none, even at its hard limit. */
export function chainTryAdd(chain: usize, n: u32): bool {
  const lastBlock: usize = asChain(chain).last;
  const defaultSize = lastBlock == 0 ? FIRST_BLOCK : min(asBlock(lastBlock).size * 2, LARGEST_BLOCK);
  const size = max(defaultSize, BLOCK_HEADER + n + SLACK);
  let block: usize = alloc(size);
  // Raise the soft limit if necessary, because a partly written reply cannot be refused.
  while (block == 0 && raiseLimit((size >> 16) + 2)) block = alloc(size);
  if (block != 0) append(chain, block, size, 0);
  return block != 0;
}

/** Adds an area of `size` bytes outside the heap as a block with space for `n` bytes. For `inUse`, see `Block`. */
export function chainAddFixed(chain: usize, n: u32, area: usize, size: u32, inUseFlagAt: usize): void {
  check(load<u32>(inUseFlagAt) == 0 && BLOCK_HEADER + n + SLACK <= size, FAIL_CHAIN);
  store<u32>(inUseFlagAt, 1);
  append(chain, area, size, inUseFlagAt);
}

function append(chain: usize, block: usize, size: u32, inUseFlagAt: usize): void {
  const lastBlock: usize = asChain(chain).last;
  asBlock(block).next = 0;
  asBlock(block).size = size;
  asBlock(block).inUse = <u32>inUseFlagAt;
  if (lastBlock == 0) asChain(chain).first = <u32>block;
  else {
    endBlock(chain);
    asBlock(lastBlock).next = <u32>block;
  }
  asChain(chain).last = <u32>block;
  asChain(chain).at = <u32>block + BLOCK_HEADER;
  asChain(chain).end = <u32>block + size - SLACK;
}

/** Notes where the contents of the last block end. */
function endBlock(chain: usize): void {
  const lastBlock: usize = asChain(chain).last;
  asBlock(lastBlock).end = asChain(chain).at;
  asChain(chain).filledBytes = asChain(chain).filledBytes + asChain(chain).at - <u32>lastBlock;
}

export function chainFirst(chain: usize): usize {
  return asChain(chain).first;
}

/** The address after the contents of one of the buffer chain's blocks. */
export function blockEnd(chain: usize, block: usize): usize {
  return block == asChain(chain).last ? asChain(chain).at : asBlock(block).end;
}

/** The block after this one, or 0. */
export function nextBlock(block: usize): usize {
  return asBlock(block).next;
}

/** Frees the first block, whose contents have been read. */
export function dropFirst(chain: usize): void {
  const firstBlock: usize = asChain(chain).first;
  if (firstBlock == asChain(chain).last) memory.fill(chain, 0, CHAIN_BYTES);
  else {
    asChain(chain).first = asBlock(firstBlock).next;
    asChain(chain).filledBytes -= asBlock(firstBlock).end - <u32>firstBlock;
  }
  freeBlock(firstBlock);
}

/** Empties a fully read buffer chain, keeping its block for reuse if the block is small. */
export function clearLast(chain: usize): void {
  const lastBlock: usize = asChain(chain).last;
  if (asBlock(lastBlock).size > FIRST_BLOCK) dropFirst(chain);
  else asChain(chain).at = <u32>lastBlock + BLOCK_HEADER;
}

/** Empties the buffer chain without freeing its blocks. Returns the first one, or 0. */
export function detachBlocks(chain: usize): usize {
  const firstBlock: usize = asChain(chain).first;
  if (firstBlock != 0) endBlock(chain);
  memory.fill(chain, 0, CHAIN_BYTES);
  return firstBlock;
}

/** Frees a block that has left its buffer chain, and returns the next one, or 0. */
export function freeBlock(block: usize): usize {
  const next: usize = asBlock(block).next;
  if (asBlock(block).inUse == 0) free(<u32>block);
  else store<u32>(asBlock(block).inUse, 0);
  return next;
}

/** Total bytes used in the buffer chain's blocks. */
export function chainBytes(chain: usize): u32 {
  const lastBlock = asChain(chain).last;
  return lastBlock == 0 ? 0 : asChain(chain).filledBytes + asChain(chain).at - lastBlock;
}

/**
 * Walks the blocks in a page of records, for compaction and spilling. A run counts as a page with one block.
 *
 *     bytes at SCRATCH: one for each block of the page, 1: the block is free
 */
import { classBytes, GUARD_BEFORE, listClass } from './alloc';
import { none } from './memory';
import { KIND_BLOCKS, KIND_FENCED, PAGE_BYTES, pageEntry } from './pages';
import { SCRATCH_BASE } from '../layout';
import { IndexNode, NODE_OF_ORDER, UNLINKED_NODE } from '../order/node';
import { NODE_MARK, TreapNode } from '../table/expiry';
import { asRecord, NODE_BYTES, RecordHeader } from '../table/record';

export function blockBytesIn(page: u32): u32 {
  const entry = pageEntry(page);
  return entry.kind == KIND_BLOCKS || entry.kind == KIND_FENCED ? classBytes(listClass(<u32>entry.list)) : PAGE_BYTES;
}

/** Records which blocks of a page are in use, for `isUsedBlock`. Returns how many were ever allocated. */
export function listBlocks(page: u32): u32 {
  const entry = pageEntry(page);
  const base = page << 16;
  const bytes = blockBytesIn(page);
  memory.fill(SCRATCH_BASE, 0, PAGE_BYTES / bytes);
  if (bytes == PAGE_BYTES) return 1;
  for (let free = entry.length; free != 0; free = load<u32>(free)) store<u8>(SCRATCH_BASE + (free - base) / bytes, 1);
  return (entry.bump != 0 ? entry.bump - base : PAGE_BYTES) / bytes;
}

export function isUsedBlock(i: u32): bool {
  return load<u8>(SCRATCH_BASE + i) == 0;
}

export function nodeInBlock(block: u32): IndexNode {
  return changetype<IndexNode>(CHECKS ? block + GUARD_BEFORE : block);
}

/** The record in a block, or 0 if the block holds a key index node. */
export function recordInBlock(block: u32): RecordHeader {
  const node = nodeInBlock(block);
  if (node.kind == NODE_OF_ORDER || node.kind == UNLINKED_NODE) return none<RecordHeader>();
  return asRecord(changetype<u32>(node) + (changetype<TreapNode>(node).marked == NODE_MARK ? NODE_BYTES : 0));
}

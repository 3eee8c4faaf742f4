/**
 * Buffers the keys that reads have looked up since the last `takeHits`, for caches (src/execution/executor/caches/). A
 * full buffer drops further keys, so a busy node reports only a sample.
 *
 *     HITS   0  u32  free bytes; 0 until the host asks
 *            4       free bytes, then keys to the end of the region: u32 2 * length + found, the key, pad4
 */
import { HITS_BASE, HITS_SIZE } from '../layout';
import { copy, pad4 } from '../memory/memory';


@unmanaged
class Hits {
  freeBytes: u32;
}
const hits = changetype<Hits>(HITS_BASE);

// @ts-ignore: decorator
@inline
export function recordLookup(key: usize, length: u32, isFound: bool): void {
  if (hits.freeBytes != 0) addLookup(key, length, isFound);
}

function addLookup(key: usize, length: u32, isFound: bool): void {
  const freeBytes = <i32>hits.freeBytes - <i32>(4 + pad4(length));
  if (freeBytes <= 0) return;
  hits.freeBytes = freeBytes;
  store<u32>(HITS_BASE + 4 + freeBytes, (length << 1) | u32(isFound));
  copy(HITS_BASE + 8 + freeBytes, <u32>key, length);
}

/** Empties the buffer. Returns the address of its keys, which stay readable until the next read. */
export function takeHits(): u32 {
  const freeBytes = hits.freeBytes;
  hits.freeBytes = HITS_SIZE - 4;
  return HITS_BASE + (freeBytes == 0 ? HITS_SIZE : 4 + freeBytes);
}

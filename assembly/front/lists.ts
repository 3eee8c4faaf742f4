/**
 * Makes request lists (apply/requests.ts). Invariant: the buffer always has 16 bytes of slack after its end.
 */
import { grownCapacity, heapFree, heapAllocate } from './heap';
import { asList, LIST_HEADER } from '../apply/requests';

const FIRST_LIST: u32 = 1024;
const LARGEST_LIST: u32 = (64 << 20) - 64;
const SLACK: u32 = 16;

/**
 * Returns the address for `n` more bytes in the list to which `holder` points; 0 when memory is exhausted. Creates the
 * list if there is none. Call `listAdvance` afterwards to add the bytes to the list.
 */
// @ts-ignore: decorator
@inline
export function listReserve(holder: usize, n: u32): usize {
  const list: usize = load<u32>(holder);
  if (list == 0) return growList(holder, LIST_HEADER, n);
  const usedBytes = asList(list).end;
  return usedBytes + n + SLACK <= asList(list).capacity ? list + usedBytes : growList(holder, usedBytes, n);
}

/** Creates or enlarges the list, so that `n` bytes fit after the first `usedBytes` bytes. */
function growList(holder: usize, usedBytes: u32, n: u32): usize {
  const list: usize = load<u32>(holder);
  if (n > LARGEST_LIST - usedBytes - SLACK) return 0;
  const bytes = min(max(grownCapacity(usedBytes + n + SLACK), FIRST_LIST), LARGEST_LIST);
  const newList: usize = heapAllocate(bytes);
  if (newList == 0) return 0;
  if (list == 0) {
    memory.fill(newList, 0, LIST_HEADER);
    asList(newList).end = LIST_HEADER;
  } else {
    memory.copy(newList, list, usedBytes);
    heapFree(<u32>list);
  }
  asList(newList).capacity = bytes;
  store<u32>(holder, <u32>newList);
  return newList + usedBytes;
}

export function listAdvance(holder: usize, n: u32): void {
  const list: usize = load<u32>(holder);
  asList(list).end += n;
}

export function listFree(holder: usize): void {
  if (load<u32>(holder) != 0) heapFree(load<u32>(holder));
  store<u32>(holder, 0);
}

/** Size in bytes of the requests in the list to which `holder` points. */
export function listBytes(holder: usize): u32 {
  const list: usize = load<u32>(holder);
  return list == 0 ? 0 : asList(list).end - LIST_HEADER;
}

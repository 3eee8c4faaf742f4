/**
 * A transaction's own writes in the order of their keys, for its listings. They are a treap (Seidel and Aragon, 1996):
 * a search tree by key, in which no entry has a higher hash than the one above it. As the hash is seeded, the tree is
 * as deep as if the keys had come in random order.
 *
 * Only a listing needs the order, so writes enter the tree when one begins, some at a time. They never leave it.
 */
import {
  E_HASH,
  E_KEY_BYTES,
  E_LEFT,
  E_NEXT_WRITE,
  E_RIGHT,
  entry,
  entryKey,
  T_ORDERED,
  T_ORDERED_LAST,
  T_WRITES,
} from './txn';
import { AFTER, BEFORE, LAST_KEY } from '../../order/walk';
import { isBefore } from '../../order/word';

/** Puts up to `maximum` more writes in order. False when there are more. */
export function orderWrites(t: usize, maximum: u32): bool {
  let last = load<u32>(t, T_ORDERED_LAST);
  for (let i: u32 = 0; i <= maximum; i++) {
    const next = last == 0 ? load<u32>(t, T_WRITES) : load<u32>(entry(t, last - 1), E_NEXT_WRITE);
    if (next == 0) return true;
    if (i == maximum) return false;
    insert(t, next);
    store<u32>(t, next, T_ORDERED_LAST);
    last = next;
  }
  return false;
}

/** Inserts write number `n` where all above it have higher hashes, and divides what was there by its key. */
function insert(t: usize, n: u32): void {
  const e = entry(t, n - 1);
  let link = t + T_ORDERED;
  let at = load<u32>(link);
  while (at != 0 && load<u32>(entry(t, at - 1), E_HASH) >= load<u32>(e, E_HASH)) {
    link = entry(t, at - 1) + (isLess(t, e, entry(t, at - 1)) ? E_LEFT : E_RIGHT);
    at = load<u32>(link);
  }
  store<u32>(link, n);
  let less = e + E_LEFT;
  let greater = e + E_RIGHT;
  while (at != 0) {
    const other = entry(t, at - 1);
    if (isLess(t, e, other)) {
      store<u32>(greater, at);
      greater = other + E_LEFT;
      at = load<u32>(greater);
    } else {
      store<u32>(less, at);
      less = other + E_RIGHT;
      at = load<u32>(less);
    }
  }
  store<u32>(less, 0);
  store<u32>(greater, 0);
}

function isLess(t: usize, a: usize, b: usize): bool {
  return isBefore(<u32>entryKey(t, a), load<u32>(a, E_KEY_BYTES), <u32>entryKey(t, b), load<u32>(b, E_KEY_BYTES));
}

/**
 * The entry of the write that comes next from a key on, after it or before it (`start`, see order/walk.ts); 0: there is
 * none. All writes must be in order.
 */
export function nextWrite(t: usize, key: u32, length: u32, start: u32): usize {
  let found: usize = 0;
  let at = load<u32>(t, T_ORDERED);
  while (at != 0) {
    const e = entry(t, at - 1);
    const own = <u32>entryKey(t, e);
    const bytes = load<u32>(e, E_KEY_BYTES);
    let isFound: bool;
    if (start == BEFORE) isFound = length == LAST_KEY || isBefore(own, bytes, key, length);
    else isFound = start == AFTER ? isBefore(key, length, own, bytes) : !isBefore(own, bytes, key, length);
    if (isFound) found = e;
    at = load<u32>(e + (isFound == (start == BEFORE) ? E_RIGHT : E_LEFT));
  }
  return found;
}

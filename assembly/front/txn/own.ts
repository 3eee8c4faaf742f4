/**
 * A transaction's own writes in the order of their keys, for its listings. They are a treap (Seidel and Aragon, 1996):
 * a search tree by key, in which no entry has a higher hash than its parent. As the hash is seeded, the tree is
 * as deep as if the keys had come in random order.
 *
 * Only a listing needs the order, so writes enter the tree in batches when a listing begins. They are never removed.
 */
import { entry, entryKey } from './txn';
import { AFTER, BEFORE, LAST_KEY } from '../../order/walk';
import { isBefore } from '../../order/word';
import { TxnKey, Transaction } from './structures';

/** Inserts up to `maxWrites` buffered writes into the sorted tree. Returns false if more remain. */
export function orderWrites(txn: Transaction, maxWrites: u32): bool {
  let lastLink = txn.lastInTree;
  for (let i: u32 = 0; i <= maxWrites; i++) {
    const nextLink = lastLink == 0 ? txn.firstWrite : entry(txn, lastLink - 1).nextWrite;
    if (nextLink == 0) return true;
    if (i == maxWrites) return false;
    insert(txn, nextLink);
    txn.lastInTree = nextLink;
    lastLink = nextLink;
  }
  return false;
}

/** A place that holds a link to an entry: the root of the tree, or a child of an entry. */
@unmanaged
class Link {
  target: u32;
}

function child(e: TxnKey, isLeft: bool): Link {
  return changetype<Link>(changetype<usize>(e) + (isLeft ? offsetof<TxnKey>('left') : offsetof<TxnKey>('right')));
}

/** Inserts write `n` into the treap: descends while the hashes are higher, then splits that subtree by the new key. */
function insert(txn: Transaction, n: u32): void {
  const e = entry(txn, n - 1);
  let link = changetype<Link>(changetype<usize>(txn) + offsetof<Transaction>('treeRoot'));
  let at = link.target;
  while (at != 0 && entry(txn, at - 1).hash >= e.hash) {
    link = child(entry(txn, at - 1), isLess(txn, e, entry(txn, at - 1)));
    at = link.target;
  }
  link.target = n;
  let lesserLink = child(e, true);
  let greaterLink = child(e, false);
  while (at != 0) {
    const other = entry(txn, at - 1);
    if (isLess(txn, e, other)) {
      greaterLink.target = at;
      greaterLink = child(other, true);
      at = greaterLink.target;
    } else {
      lesserLink.target = at;
      lesserLink = child(other, false);
      at = lesserLink.target;
    }
  }
  lesserLink.target = 0;
  greaterLink.target = 0;
}

function isLess(txn: Transaction, a: TxnKey, b: TxnKey): bool {
  return isBefore(<u32>entryKey(txn, a), a.keyBytes, <u32>entryKey(txn, b), b.keyBytes);
}

/**
 * The nearest buffered write at, after or before a key, depending on `start` (order/walk.ts); null if there is none.
 * `orderWrites` must have finished.
 */
export function nextWrite(txn: Transaction, key: u32, length: u32, start: u32): TxnKey | null {
  let nearestWrite: TxnKey | null = null;
  let at = txn.treeRoot;
  while (at != 0) {
    const e = entry(txn, at - 1);
    const writeKey = <u32>entryKey(txn, e);
    const bytes = e.keyBytes;
    let isFound: bool;
    if (start == BEFORE) isFound = length == LAST_KEY || isBefore(writeKey, bytes, key, length);
    else isFound = start == AFTER ? isBefore(key, length, writeKey, bytes) : !isBefore(writeKey, bytes, key, length);
    if (isFound) nearestWrite = e;
    at = isFound == (start == BEFORE) ? e.right : e.left;
  }
  return nearestWrite;
}

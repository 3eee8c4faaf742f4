/**
 * Transactions. Each keeps its writes, and the revisions on which it depends, in buffers of its own until COMMIT.
 *
 * ```
 * transaction, 136 bytes:
 *  0  u32  transaction used less recently (0: none)
 *  4  u32  transaction used more recently (0: none)
 *  8  u32  slot of its connection
 * 12  u32  bytes that count against the limit
 * 16  f64  time of its last use, ms
 * 24  u64  pinned revision
 * 32  u32  entries: address
 * 36  u32  entries: how many
 * 40  u32  entries: capacity
 * 44  u32  arena: address
 * 48  u32  arena: bytes allocated
 * 52  u32  arena: capacity, bytes
 * 56  u32  arena: allocated bytes that are no longer needed
 * 60  u32  hash index (0: none)
 * 64  u32  its mask
 * 68  u32  first check + 1
 * 72  u32  last check + 1
 * 76  u32  number of checks
 * 80  u32  first write + 1
 * 84  u32  last write + 1
 * 88  u32  number of writes
 * 92  u32  number of the current command
 * 96  u64  log time of the pinned revision
 * 104  u32  why it cannot write, as the number of a message; 0: it can
 * 108  u32  its RANGEs, as operations: buffer (0: none)
 * 112  u32  their bytes
 * 116  u32  capacity of the buffer, bytes
 * 120  u32  number of keys in them
 * 124  u32  its writes in the order of their keys (own.ts): the first entry of the tree + 1
 * 128  u32  the last write in that order + 1: those after it in the list of writes are not in the tree yet
 *
 * entry, 64 bytes, one for each key:
 *  0  u32  hash
 *  4  u32  key: offset in the arena
 *  8  u32  key length
 * 12  u32  1: check, 2: write, 4: the write is a DEL, 8: it has a time to live, 16: it keeps the deadline seen
 * 16  u64  revision seen
 * 24  u32  value: offset in the arena
 * 28  u32  value length
 * 32  u32  capacity for the value
 * 36  u32  next check + 1
 * 40  u32  next write + 1
 * 44  u32  last command that counted it
 * 48  u32  record that this command sees; in own.ts: the entry + 1 below it with lower keys
 * 52  u32  in own.ts: the entry + 1 below it with higher keys
 * 56  u64  time to live of the write, ms; for a write that keeps a deadline: the deadline
 * ```
 *
 * Keys and values are in the arena. A value that outgrows its capacity moves to a new place. When the arena is full,
 * its contents move to a new one without the bytes that are no longer needed. With more than a few keys there is a hash
 * index (open addressing, u32 entry + 1, seeded hash), so that no command searches through all keys. Checks and writes
 * are linked lists through the entries, in the order in which the transaction first depended on each key and first
 * wrote it.
 *
 * A command first creates entries for its keys. These have no effect as long as they have neither a check nor a write.
 * Then the transaction accepts the whole command, or refuses it when it would exceed the limit, and removes the new
 * entries, the last one first.
 */
import { heapFree, heapAllocate } from '../heap';
import { heldTime, holdRevision, releaseRevision } from './holding';
import {
  conn,
  connClear,
  connSet,
  connSetTxn,
  connSlot,
  connTxn,
  IS_BROKEN,
  IS_EXPIRED,
  IS_REVOKED,
} from '../conn';
import { FLAG_KEEP, FLAG_TTL, OP_COMMIT, OP_DEL, OP_RANGE, OP_SET, putOperation, putPadding } from '../operation';
import { F_MAX_TRANSACTION, F_NOW, F_TXN_FIRST, F_TXN_LAST, FAIL_TRANSACTION } from '../front';
import { MSG_TRANSACTION_TOO_LARGE } from '../messages';
import { ERROR_REQUESTS_FULL } from '../../apply/errors';
import { hashKey } from '../../table/hash';
import { F_CHANNEL, OWN } from '../../layout';
import { CH_IDLE_SINCE, CH_TRANSACTIONS } from '../../memory/fronts';
import { check, equal, pad4 } from '../../memory/memory';
import { recDeadline, recRevision, recValue, recValueLen } from '../../table/record';
import { LAST_DEADLINE, RANGE_HEAD, RANGE_NUMBER, RANGE_REVISIONS, TTL_BYTES } from '../../apply/validate';
import { findAt } from '../../table/version';

export const TXN_BYTES: u32 = 136;
export const T_OLDER: usize = 0;
export const T_NEWER: usize = 4;
export const T_SLOT: usize = 8;
export const T_BYTES: usize = 12;
export const T_USED: usize = 16;
export const T_REVISION: usize = 24;
export const T_ENTRIES: usize = 32;
export const T_COUNT: usize = 36;
export const T_CAPACITY: usize = 40;
export const T_ARENA: usize = 44;
export const T_ARENA_USED: usize = 48;
export const T_ARENA_CAPACITY: usize = 52;
export const T_ARENA_WASTE: usize = 56;
export const T_INDEX: usize = 60;
export const T_INDEX_MASK: usize = 64;
export const T_CHECKS: usize = 68;
export const T_CHECK_COUNT: usize = 76;
export const T_WRITES: usize = 80;
export const T_WRITE_COUNT: usize = 88;
export const T_COMMAND: usize = 92;
export const T_TIME: usize = 96;
export const T_READ_ONLY: usize = 104;
export const T_RANGES: usize = 108;
export const T_RANGES_BYTES: usize = 112;
export const T_RANGES_CAPACITY: usize = 116;
export const T_RANGED: usize = 120;
export const T_ORDERED: usize = 124;
export const T_ORDERED_LAST: usize = 128;

export const ENTRY: u32 = 64;
export const E_HASH: usize = 0;
export const E_KEY: usize = 4;
export const E_KEY_BYTES: usize = 8;
export const E_FLAGS: usize = 12;
export const E_REVISION: usize = 16;
export const E_VALUE: usize = 24;
export const E_VALUE_BYTES: usize = 28;
export const E_VALUE_CAPACITY: usize = 32;
export const E_NEXT_CHECK: usize = 36;
export const E_NEXT_WRITE: usize = 40;
export const E_COMMAND: usize = 44;
/** Only entries without a write have a record, and only writes are in own.ts. */
export const E_RECORD: usize = 48;
export const E_LEFT: usize = 48;
export const E_RIGHT: usize = 52;
export const E_TTL: usize = 56;
const FIRST_ENTRIES: u32 = 8;
const FIRST_ARENA: u32 = 512;
const LARGEST: u32 = (64 << 20) - 64;
/** With more entries than this, a transaction has an index. */
const FEW: u32 = 8;
const SLACK: u32 = 16;

export const HAS_CHECK: u32 = 1;
export const HAS_WRITE: u32 = 2;
export const IS_DEL: u32 = 4;
/** These bits equal the flags of a SET. */
export const HAS_TTL: u32 = FLAG_TTL;
export const KEEPS: u32 = FLAG_KEEP;

export function txnCount(): u32 {
  return load<u32>(OWN, F_CHANNEL + CH_TRANSACTIONS);
}

/** Begins a transaction at the revision to hold (holding.ts). False when memory is exhausted. */
export function txnBegin(c: usize): bool {
  const t: usize = heapAllocate(TXN_BYTES);
  if (t == 0) return false;
  memory.fill(t, 0, TXN_BYTES);
  store<u32>(t, connSlot(c), T_SLOT);
  store<u64>(t, holdRevision(), T_REVISION);
  store<u64>(t, heldTime(), T_TIME);
  connSetTxn(c, t);
  link(t);
  store<u32>(OWN, txnCount() + 1, F_CHANNEL + CH_TRANSACTIONS);
  return true;
}

/** Adds the transaction to the list of open ones, as the most recently used. */
function link(t: usize): void {
  const last: usize = load<u32>(OWN, F_TXN_LAST);
  store<f64>(t, load<f64>(OWN, F_NOW), T_USED);
  store<u32>(t, <u32>last, T_OLDER);
  store<u32>(t, 0, T_NEWER);
  if (last == 0) store<u32>(OWN, <u32>t, F_TXN_FIRST);
  else store<u32>(last, <u32>t, T_NEWER);
  store<u32>(OWN, <u32>t, F_TXN_LAST);
  tellIdle();
}

/** Tells the state half since when the least recently used transaction has been idle. */
function tellIdle(): void {
  const first: usize = load<u32>(OWN, F_TXN_FIRST);
  store<f64>(OWN, first == 0 ? 0 : load<f64>(first, T_USED), F_CHANNEL + CH_IDLE_SINCE);
}

function unlink(t: usize): void {
  const older: usize = load<u32>(t, T_OLDER);
  const newer: usize = load<u32>(t, T_NEWER);
  if (older == 0) store<u32>(OWN, <u32>newer, F_TXN_FIRST);
  else store<u32>(older, <u32>newer, T_NEWER);
  if (newer == 0) store<u32>(OWN, <u32>older, F_TXN_LAST);
  else store<u32>(newer, <u32>older, T_OLDER);
  tellIdle();
}

/** Marks the transaction as used now. */
export function txnUsed(t: usize): void {
  if (load<u32>(OWN, F_TXN_LAST) != <u32>t) {
    unlink(t);
    link(t);
  } else {
    store<f64>(t, load<f64>(OWN, F_NOW), T_USED);
    tellIdle();
  }
}

/** Ends the connection's transaction and frees its memory. */
export function txnDrop(c: usize): void {
  const t = connTxn(c);
  unlink(t);
  releaseRevision(load<u64>(t, T_REVISION));
  if (load<u32>(t, T_ENTRIES) != 0) heapFree(load<u32>(t, T_ENTRIES));
  if (load<u32>(t, T_ARENA) != 0) heapFree(load<u32>(t, T_ARENA));
  if (load<u32>(t, T_INDEX) != 0) heapFree(load<u32>(t, T_INDEX));
  if (load<u32>(t, T_RANGES) != 0) heapFree(load<u32>(t, T_RANGES));
  heapFree(<u32>t);
  connSetTxn(c, 0);
  store<u32>(OWN, txnCount() - 1, F_CHANNEL + CH_TRANSACTIONS);
}

/**
 * Rolls back the transactions whose last use was before `since`. Their connections learn of it with the next command.
 */
export function rollBackIdle(since: f64): void {
  while (load<u32>(OWN, F_TXN_FIRST) != 0 && load<f64>(load<u32>(OWN, F_TXN_FIRST), T_USED) < since) rollBack(0);
}

/** Rolls back the transaction that has been idle for the longest time, to free memory. */
export function txnBreak(): void {
  if (load<u32>(OWN, F_TXN_FIRST) != 0) rollBack(IS_BROKEN);
}

/**
 * Rolls back the transaction that has been idle for the longest time. `why` is IS_BROKEN if memory is short, and 0 if
 * it was idle for too long.
 */
function rollBack(why: u32): void {
  const c = conn(load<u32>(load<u32>(OWN, F_TXN_FIRST), T_SLOT));
  txnDrop(c);
  connClear(c, IS_BROKEN | IS_REVOKED);
  connSet(c, IS_EXPIRED | why);
}

/** Rolls back the transaction of a connection, if it has one, because its user has other rights now. */
export function txnRevoke(c: usize): void {
  if (connTxn(c) == 0) return;
  txnDrop(c);
  connClear(c, IS_BROKEN);
  connSet(c, IS_EXPIRED | IS_REVOKED);
}

// ---- entries

export function entry(t: usize, i: u32): usize {
  return load<u32>(t, T_ENTRIES) + i * ENTRY;
}

export function entryCount(t: usize): u32 {
  return load<u32>(t, T_COUNT);
}

export function entryKey(t: usize, e: usize): usize {
  return load<u32>(t, T_ARENA) + load<u32>(e, E_KEY);
}

export function entryFlags(e: usize): u32 {
  return load<u32>(e, E_FLAGS);
}

/** The index of the entry for a key, or -1. */
function findEntry(t: usize, hash: u32, key: usize, length: u32): i32 {
  const index: usize = load<u32>(t, T_INDEX);
  if (index == 0) {
    for (let i: u32 = 0, n = entryCount(t); i < n; i++) if (isKey(t, entry(t, i), hash, key, length)) return i;
    return -1;
  }
  const mask = load<u32>(t, T_INDEX_MASK);
  let place = hash & mask;
  while (true) {
    const found = load<u32>(index + (place << 2));
    if (found == 0) return -1;
    if (isKey(t, entry(t, found - 1), hash, key, length)) return found - 1;
    place = (place + 1) & mask;
  }
}

function isKey(t: usize, e: usize, hash: u32, key: usize, length: u32): bool {
  return (
    load<u32>(e, E_HASH) == hash && load<u32>(e, E_KEY_BYTES) == length && equal(<u32>entryKey(t, e), <u32>key, length)
  );
}

/** The index of the entry for a key, which is created if necessary; -1 when memory is exhausted. */
export function takeEntry(t: usize, key: usize, length: u32): i32 {
  const hash = <u32>hashKey(<u32>key, length);
  const found = findEntry(t, hash, key, length);
  if (found >= 0) return found;
  const n = entryCount(t);
  if (n == load<u32>(t, T_CAPACITY) && !growEntries(t)) return -1;
  if (n >= FEW && n * 2 >= load<u32>(t, T_INDEX_MASK) && !growIndex(t)) return -1;
  const at = arenaTake(t, length);
  if (at == NO_SPACE) return -1;
  memory.copy(load<u32>(t, T_ARENA) + at, key, length);
  const e = entry(t, n);
  memory.fill(e, 0, ENTRY);
  store<u32>(e, hash, E_HASH);
  store<u32>(e, at, E_KEY);
  store<u32>(e, length, E_KEY_BYTES);
  store<u32>(t, n + 1, T_COUNT);
  if (load<u32>(t, T_INDEX) != 0) indexPut(t, hash, n);
  return n;
}

function growEntries(t: usize): bool {
  const n = entryCount(t);
  const freeSpace = min(max(n * 2, FIRST_ENTRIES), LARGEST / ENTRY);
  if (freeSpace == n) return false;
  const entries = heapAllocate(freeSpace * ENTRY);
  if (entries == 0) return false;
  if (n != 0) {
    memory.copy(entries, load<u32>(t, T_ENTRIES), n * ENTRY);
    heapFree(load<u32>(t, T_ENTRIES));
  }
  store<u32>(t, entries, T_ENTRIES);
  store<u32>(t, freeSpace, T_CAPACITY);
  return true;
}

/** Creates an index with at least four places for each entry. */
function growIndex(t: usize): bool {
  const n = entryCount(t);
  let places: u32 = 64;
  while (places < n * 4) places <<= 1;
  if (places * 4 > LARGEST) return false;
  const index = heapAllocate(places * 4);
  if (index == 0) return false;
  if (load<u32>(t, T_INDEX) != 0) heapFree(load<u32>(t, T_INDEX));
  memory.fill(index, 0, places * 4);
  store<u32>(t, index, T_INDEX);
  store<u32>(t, places - 1, T_INDEX_MASK);
  for (let i: u32 = 0; i < n; i++) indexPut(t, load<u32>(entry(t, i)), i);
  return true;
}

function indexPut(t: usize, hash: u32, i: u32): void {
  const index: usize = load<u32>(t, T_INDEX);
  const mask = load<u32>(t, T_INDEX_MASK);
  let place = hash & mask;
  while (load<u32>(index + (place << 2)) != 0) place = (place + 1) & mask;
  store<u32>(index + (place << 2), i + 1);
}

/**
 * Removes the entries from index `kept` on, which must have neither a check nor a write. The entry that was added last
 * is at the end of its probe sequence in the index. So removing the last one first leaves the index as it was before.
 */
export function dropEntries(t: usize, kept: u32): void {
  for (let n = entryCount(t); n > kept; n--) {
    const e = entry(t, n - 1);
    check((entryFlags(e) & (HAS_CHECK | HAS_WRITE)) == 0, FAIL_TRANSACTION);
    store<u32>(t, load<u32>(t, T_ARENA_WASTE) + pad4(load<u32>(e, E_KEY_BYTES)), T_ARENA_WASTE);
    const index: usize = load<u32>(t, T_INDEX);
    if (index != 0) {
      const mask = load<u32>(t, T_INDEX_MASK);
      let place = load<u32>(e, E_HASH) & mask;
      while (load<u32>(index + (place << 2)) != n) place = (place + 1) & mask;
      store<u32>(index + (place << 2), 0);
    }
    store<u32>(t, n - 1, T_COUNT);
  }
}

// ---- the arena

const NO_SPACE: u32 = 0xffffffff;

/** Allocates `bytes` bytes in the arena. Returns their offset, or NO_SPACE. */
function arenaTake(t: usize, bytes: u32): u32 {
  const need = pad4(bytes);
  if (load<u32>(t, T_ARENA_USED) + need > load<u32>(t, T_ARENA_CAPACITY) && !arenaGrow(t, need)) return NO_SPACE;
  const at = load<u32>(t, T_ARENA_USED);
  store<u32>(t, at + need, T_ARENA_USED);
  return at;
}

/**
 * Moves the contents of the arena that are still needed to a new one. With `need` more bytes, the new one is at most
 * half full, unless that would make it larger than LARGEST.
 */
function arenaGrow(t: usize, need: u32): bool {
  const used = load<u32>(t, T_ARENA_USED) - load<u32>(t, T_ARENA_WASTE) + need;
  if (used > LARGEST - SLACK) return false;
  const freeSpace = min(max(used * 2, FIRST_ARENA), LARGEST - SLACK);
  const arena = heapAllocate(freeSpace + SLACK);
  if (arena == 0) return false;
  const old = load<u32>(t, T_ARENA);
  let at: u32 = 0;
  for (let i: u32 = 0, n = entryCount(t); i < n; i++) {
    const e = entry(t, i);
    at = moveTo(arena, at, old, e, E_KEY, load<u32>(e, E_KEY_BYTES), pad4(load<u32>(e, E_KEY_BYTES)));
    const kept = load<u32>(e, E_VALUE_CAPACITY);
    if (kept != 0) at = moveTo(arena, at, old, e, E_VALUE, load<u32>(e, E_VALUE_BYTES), kept);
  }
  if (old != 0) heapFree(old);
  store<u32>(t, arena, T_ARENA);
  store<u32>(t, at, T_ARENA_USED);
  store<u32>(t, freeSpace, T_ARENA_CAPACITY);
  store<u32>(t, 0, T_ARENA_WASTE);
  return true;
}

/** Moves one key or value. `field` of its entry holds its offset. Returns the offset after its room. */
function moveTo(arena: u32, at: u32, old: u32, e: usize, field: usize, bytes: u32, freeSpace: u32): u32 {
  memory.copy(arena + at, old + load<u32>(e + field), bytes);
  store<u32>(e + field, at);
  return at + freeSpace;
}

/** Makes room for a value of `bytes` bytes in the arena. False when memory is exhausted. */
export function valueCapacity(t: usize, i: u32, bytes: u32): bool {
  const e = entry(t, i);
  if (bytes <= load<u32>(e, E_VALUE_CAPACITY)) return true;
  const at = arenaTake(t, bytes);
  if (at == NO_SPACE) return false;
  store<u32>(t, load<u32>(t, T_ARENA_WASTE) + load<u32>(e, E_VALUE_CAPACITY), T_ARENA_WASTE);
  store<u32>(e, at, E_VALUE);
  store<u32>(e, pad4(bytes), E_VALUE_CAPACITY);
  return true;
}

// ---- what a command sees and does

/** Begins a command, so that `countOnce` is true once for each key. */
export function commandBegin(t: usize): void {
  store<u32>(t, load<u32>(t, T_COMMAND) + 1, T_COMMAND);
}

/** Whether the current command has not counted this key yet. Marks it as counted. */
export function countOnce(t: usize, e: usize): bool {
  if (load<u32>(e, E_COMMAND) == load<u32>(t, T_COMMAND)) return false;
  store<u32>(e, load<u32>(t, T_COMMAND), E_COMMAND);
  return true;
}

/** Looks up a key at the pinned revision and its log time, unless the transaction has written it. */
export function lookUpKey(t: usize, e: usize): void {
  if ((entryFlags(e) & HAS_WRITE) != 0) return;
  const record = findAt(
    <u32>entryKey(t, e),
    load<u32>(e, E_KEY_BYTES),
    0,
    load<u64>(t, T_REVISION),
    load<u64>(t, T_TIME),
  );
  store<u32>(e, record, E_RECORD);
}

/** Whether the key exists for the transaction. Call `lookUpKey` first. */
export function seenLive(e: usize): bool {
  return (entryFlags(e) & HAS_WRITE) != 0 ? (entryFlags(e) & IS_DEL) == 0 : load<u32>(e, E_RECORD) != 0;
}

/** The value that the transaction sees. The key must exist for it. */
export function seenValue(t: usize, e: usize): usize {
  return (entryFlags(e) & HAS_WRITE) != 0
    ? load<u32>(t, T_ARENA) + load<u32>(e, E_VALUE)
    : recValue(load<u32>(e, E_RECORD));
}

export function seenLength(e: usize): u32 {
  return (entryFlags(e) & HAS_WRITE) != 0 ? load<u32>(e, E_VALUE_BYTES) : recValueLen(load<u32>(e, E_RECORD));
}

/**
 * The deadline that the transaction sees; 0: none. The key must exist for it, and must not have an own write with a
 * time to live.
 */
export function seenDeadline(e: usize): u64 {
  const flags = entryFlags(e);
  if ((flags & HAS_WRITE) != 0) return (flags & KEEPS) == 0 ? 0 : load<u64>(e, E_TTL);
  return recDeadline(load<u32>(e, E_RECORD));
}

/**
 * How a new value can keep the expiry of the value seen: HAS_TTL (the same time to live), KEEPS (the same deadline), or
 * 0 when there is none.
 */
export function keptExpiry(e: usize): u32 {
  const flags = entryFlags(e);
  if ((flags & HAS_WRITE) != 0) return flags & (HAS_TTL | KEEPS);
  const record = load<u32>(e, E_RECORD);
  return record == 0 || recDeadline(record) == 0 ? 0 : KEEPS;
}

/** Size in bytes of the time to live in a write with these flags. */
export function ttlBytes(flags: u32): u32 {
  return (flags & HAS_TTL) == 0 ? 0 : TTL_BYTES;
}

/** Bytes that a check of the key would add. */
export function checkCost(e: usize): u32 {
  return (entryFlags(e) & (HAS_CHECK | HAS_WRITE)) != 0 ? 0 : 12 + pad4(load<u32>(e, E_KEY_BYTES));
}

/** Bytes that the present write of the key takes. */
export function writeCost(e: usize): u32 {
  const flags = entryFlags(e);
  if ((flags & HAS_WRITE) == 0) return 0;
  return 12 + pad4(load<u32>(e, E_KEY_BYTES) + load<u32>(e, E_VALUE_BYTES)) + ttlBytes(flags);
}

/** Whether the transaction stays within its limit after adding `added` bytes and removing `removed`. */
export function staysWithinLimit(t: usize, added: u64, removed: u64): bool {
  return load<u32>(t, T_BYTES) + added <= load<u32>(OWN, F_MAX_TRANSACTION) + removed;
}

/** Bytes that count against the limit. */
export function bytesOf(t: usize): u32 {
  return load<u32>(t, T_BYTES);
}

export function addBytes(t: usize, added: u32, removed: u32): void {
  store<u32>(t, load<u32>(t, T_BYTES) + added - removed, T_BYTES);
}

/** Adds a check of the revision seen, unless the key has a check or an own write already. */
export function noteCheck(t: usize, i: u32): void {
  const e = entry(t, i);
  if ((entryFlags(e) & (HAS_CHECK | HAS_WRITE)) != 0) return;
  const record = load<u32>(e, E_RECORD);
  store<u32>(e, entryFlags(e) | HAS_CHECK, E_FLAGS);
  store<u64>(e, record == 0 ? 0 : recRevision(record), E_REVISION);
  chain(t, T_CHECKS, E_NEXT_CHECK, i);
}

/**
 * Makes the write of the key a SET of a value of `bytes` bytes. The caller copies the value to the returned address,
 * and must have called `valueCapacity` before. `expiry` is HAS_TTL with a time to live in `ttl`, KEEPS with a deadline
 * in `ttl`, or 0.
 */
export function noteSet(t: usize, i: u32, bytes: u32, expiry: u32, ttl: u64): usize {
  const e = entry(t, i);
  if ((entryFlags(e) & HAS_WRITE) == 0) chain(t, T_WRITES, E_NEXT_WRITE, i);
  store<u32>(e, (entryFlags(e) & HAS_CHECK) | HAS_WRITE | expiry, E_FLAGS);
  store<u64>(e, ttl, E_TTL);
  store<u32>(e, bytes, E_VALUE_BYTES);
  return load<u32>(t, T_ARENA) + load<u32>(e, E_VALUE);
}

export function noteDel(t: usize, i: u32): void {
  const e = entry(t, i);
  if ((entryFlags(e) & HAS_WRITE) == 0) chain(t, T_WRITES, E_NEXT_WRITE, i);
  store<u32>(e, (entryFlags(e) & HAS_CHECK) | HAS_WRITE | IS_DEL, E_FLAGS);
  store<u32>(e, 0, E_VALUE_BYTES);
}

/**
 * Appends entry `i` to a linked list through the field `next`. The first entry, the last one and their number are at
 * `head`.
 */
function chain(t: usize, head: usize, next: usize, i: u32): void {
  const last = load<u32>(t + head + 4);
  if (last == 0) store<u32>(t + head, i + 1);
  else store<u32>(entry(t, last - 1) + next, i + 1);
  store<u32>(t + head + 4, i + 1);
  store<u32>(t + head + 8, load<u32>(t + head + 8) + 1);
  store<u32>(entry(t, i) + next, 0);
}

/** A new seed for the digest of a range, never 0. */
export function rangeSeed(t: usize): u64 {
  return max(hashKey(<u32>t, TXN_BYTES) & LAST_DEADLINE, 1);
}

/**
 * Notes that the transaction depends on the keys from `from` on and before `to` (of length 0: up to the last), and with
 * `revisions` on their values. They are `number` committed keys, whose hashes have this sum. Returns 0, or the error
 * for which it could not.
 */
export function noteRange(
  t: usize,
  from: usize,
  length: u32,
  to: usize,
  toLength: u32,
  revisions: bool,
  seed: u64,
  sum: u64,
  number: u32,
): u32 {
  const bytes = 12 + pad4(length + RANGE_HEAD + toLength);
  if (!staysWithinLimit(t, bytes, 0)) return MSG_TRANSACTION_TOO_LARGE;
  const at = rangeSpace(t, bytes);
  if (at == 0) return ERROR_REQUESTS_FULL;
  const data = putOperation(at, OP_RANGE, 0, length, RANGE_HEAD + toLength) + length;
  memory.copy(at + 12, from, length);
  store<u64>(data, seed);
  store<u64>(data, sum, 8);
  store<u32>(data, number, RANGE_NUMBER);
  store<u32>(data, revisions ? 1 : 0, RANGE_REVISIONS);
  memory.copy(data + RANGE_HEAD, to, toLength);
  putPadding(data + RANGE_HEAD + toLength);
  store<u32>(t, load<u32>(t, T_RANGED) + number, T_RANGED);
  store<u32>(t, load<u32>(t, T_RANGES_BYTES) + bytes, T_RANGES_BYTES);
  addBytes(t, bytes, 0);
  return 0;
}

/** Returns the address for `bytes` more bytes of RANGEs; 0 when memory is exhausted. */
function rangeSpace(t: usize, bytes: u32): usize {
  const used = load<u32>(t, T_RANGES_BYTES);
  if (used + bytes + SLACK > load<u32>(t, T_RANGES_CAPACITY)) {
    const freeSpace = max((used + bytes) * 2, FIRST_ARENA) + SLACK;
    const ranges = heapAllocate(freeSpace);
    if (ranges == 0) return 0;
    if (used != 0) memory.copy(ranges, load<u32>(t, T_RANGES), used);
    if (load<u32>(t, T_RANGES) != 0) heapFree(load<u32>(t, T_RANGES));
    store<u32>(t, ranges, T_RANGES);
    store<u32>(t, freeSpace, T_RANGES_CAPACITY);
  }
  return load<u32>(t, T_RANGES) + used;
}

// ---- COMMIT

export function txnWrites(t: usize): u32 {
  return load<u32>(t, T_WRITE_COUNT);
}

/** Whether all writes of the transaction are deletions. */
export function txnOnlyDeletes(t: usize): bool {
  for (let i = load<u32>(t, T_WRITES); i != 0; ) {
    const e = entry(t, i - 1);
    if ((entryFlags(e) & IS_DEL) == 0) return false;
    i = load<u32>(e, E_NEXT_WRITE);
  }
  return true;
}

/** Size in bytes of the COMMIT operation. */
export function commitBytes(t: usize): u32 {
  return 12 + load<u32>(t, T_BYTES);
}

/** Writes the COMMIT operation at `at` and returns the address after it. */
export function putCommit(at: usize, t: usize): usize {
  const bytes = load<u32>(t, T_BYTES);
  const arena: usize = load<u32>(t, T_ARENA);
  const body = putOperation(at, OP_COMMIT, 0, load<u32>(t, T_CHECK_COUNT), bytes);
  at = body;
  for (let i = load<u32>(t, T_CHECKS); i != 0; ) {
    const e = entry(t, i - 1);
    store<u32>(at, load<u32>(e, E_KEY_BYTES));
    store<u64>(at, load<u64>(e, E_REVISION), 4);
    memory.copy(at + 12, arena + load<u32>(e, E_KEY), load<u32>(e, E_KEY_BYTES));
    at = putPadding(at + 12 + load<u32>(e, E_KEY_BYTES));
    i = load<u32>(e, E_NEXT_CHECK);
  }
  const ranges = load<u32>(t, T_RANGES_BYTES);
  if (ranges != 0) memory.copy(at, load<u32>(t, T_RANGES), ranges);
  at += ranges;
  for (let i = load<u32>(t, T_WRITES); i != 0; ) {
    const e = entry(t, i - 1);
    const value = load<u32>(e, E_VALUE_BYTES);
    const code = (entryFlags(e) & IS_DEL) != 0 ? OP_DEL : OP_SET;
    const expiry = entryFlags(e) & (HAS_TTL | KEEPS);
    at = putOperation(at, code, expiry, load<u32>(e, E_KEY_BYTES), value);
    memory.copy(at, arena + load<u32>(e, E_KEY), load<u32>(e, E_KEY_BYTES));
    memory.copy(at + load<u32>(e, E_KEY_BYTES), arena + load<u32>(e, E_VALUE), value);
    at = putPadding(at + load<u32>(e, E_KEY_BYTES) + value);
    if (expiry == HAS_TTL) {
      store<u64>(at, load<u64>(e, E_TTL));
      at += TTL_BYTES;
    }
    i = load<u32>(e, E_NEXT_WRITE);
  }
  check(<u32>(at - body) == bytes, FAIL_TRANSACTION);
  return at;
}

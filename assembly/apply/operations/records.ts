/**
 * What operations have in common when they judge and write records: live records, the memory limit, and the header of a
 * new record.
 *
 *     state, at RECORDS_STATE
 *      0  u64  logical bytes reserved for the answer that a session remembers (sessions.ts)
 */
import { deadlineOf, HEAD, mayExpire, OP_TTL } from '../validate';
import { RECORDS_STATE } from '../../layout';
import { check, copy, FAIL_MEMORY } from '../../memory/memory';
import {
  asRecord, expired, freeBlank, logicalSize, newRecord, REC_KEY, recDeadline, recDeleted, recKeyLen, recValueLen,
} from '../../table/record';
import { stateHash } from '../../table/statehash';
import { slotRecord } from '../../table/table';
import { newest, putRecord } from '../../table/version';
import { isWiped } from '../../table/wipe';
import { asOperation } from './step-format';

/**
 * The record in a slot that may be 0, expired or not; 0 when the key is absent, deleted or wiped. The replicated totals
 * count exactly these records.
 */
export function recordIn(slot: u32): u32 {
  if (slot == 0) return 0;
  const record = slotRecord(slot);
  return recDeleted(record) || isWiped(record) ? 0 : record;
}

/** The live record in a slot that may be 0; 0 when the key is absent, deleted or expired. */
export function liveIn(slot: u32): u32 {
  const record = recordIn(slot);
  return record == 0 || expired(record, newest.time) ? 0 : record;
}

/** The deadline of the live record in a slot; 0 when it has none, or when there is no such record. */
export function deadlineIn(slot: u32): u64 {
  const record = liveIn(slot);
  return record == 0 ? 0 : recDeadline(record);
}

/** Logical size of a record that may be 0. */
export function sizeOf(record: u32): u64 {
  return record == 0 ? 0 : <u64>logicalSize(recKeyLen(record) + recValueLen(record));
}

/** Reserves logical bytes, which `fits` counts as used. */
export function reserveLogical(bytes: u64): void {
  store<u64>(RECORDS_STATE, bytes);
}

/**
 * Whether the memory limit allows the logical size to change by `after` - `before`.
 *
 * Logical sizes do not count what a key costs in the index of keys. If they did, a full cluster would refuse writes
 * after an upgrade. Memory is judged apart: each member estimates how much it can hold, index and tables included
 * (memory/capacity.ts), and the leader lowers the limit to their minimum. Even the worst case fits: the largest
 * limit, 3 GiB, full of the smallest records, which are 50.3 million, takes 3.6 of the kernel's 4.3 GB.
 */
export function fits(before: u64, after: u64): bool {
  const limit = newest.limit;
  if (limit == 0 || after <= before) return true;
  return newest.logical + load<u64>(RECORDS_STATE) - before + after <= limit;
}

/** Allocates a record whose key and value have `data` bytes together. `makeSpace` has reserved the memory. */
export function newBlock(data: u32, withDeadline: bool): u32 {
  const block = inline.always(newRecord(data, withDeadline));
  check(block != 0, FAIL_MEMORY);
  return block;
}

/**
 * Fills in the header of a record whose key and value are in place. `data` is the address of a copy of both, one after
 * the other.
 */
export function finishRecord(
  block: u32,
  data: u32,
  keyLen: u32,
  valueLen: u32,
  system: u32,
  revision: u64,
  deadline: u64,
): void {
  asRecord(block).revision = revision;
  asRecord(block).keyWord = keyLen | (system << 31);
  asRecord(block).valueLength = valueLen;
  asRecord(block).stateHash = inline.always(stateHash(data, keyLen, valueLen, system, revision, deadline));
  asRecord(block).deadline = deadline;
}

/** Makes a record of a copy of this key and value, and makes it the newest one of the key, whose slot may be 0. */
export function putValue(
  hash: u64,
  slot: u32,
  key: u32,
  keyLen: u32,
  value: u32,
  valueLen: u32,
  system: u32,
  revision: u64,
  deadline: u64,
): void {
  const block = newBlock(keyLen + valueLen, deadline != 0);
  copy(block + REC_KEY, key, keyLen);
  copy(block + REC_KEY + keyLen, value, valueLen);
  finishRecord(block, block + REC_KEY, keyLen, valueLen, system, revision, deadline);
  putRecord(hash, slot, block);
}

/** Applies a SET: fills in `blank`, which `allocWindow` allocated for it, and makes it the newest record of the key. */
export function writeOperation(at: u32, hash: u64, slot: u32, blank: u32, revision: u64): void {
  const keyLen = asOperation(at).keyLength;
  const valueLen = asOperation(at).valueLength;
  const deadline = mayExpire(at) ? newDeadline(at, slot) : 0;
  let block = blank;
  if (mayExpire(at) && deadline == 0) {
    // The SET keeps a deadline, but the key has none. So the record needs no node.
    freeBlank(blank, true);
    block = newBlock(keyLen + valueLen, false);
  }
  inline.always(copy(block + REC_KEY, at + HEAD, keyLen + valueLen));
  inline.always(finishRecord(block, at + HEAD, keyLen, valueLen, 0, revision, deadline));
  inline.always(putRecord(hash, slot, block));
}

/** The deadline that a SET gives its key; 0: none. */
function newDeadline(at: u32, slot: u32): u64 {
  if ((<u32>asOperation(at).flags & OP_TTL) != 0) return deadlineOf(at, newest.time);
  return deadlineIn(slot);
}

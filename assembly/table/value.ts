/**
 * Accesses a record's value, whether it is in the heap or spilled. The record of a spilled value (memory/spill.ts) is a
 * *stub*:
 *
 *     header | key | the first KEPT_BYTES of the value | padding to 4 | u32 handle of its item (memory/arenas.ts)
 *
 * So `record.value` can be read directly only for system records, which are never spilled, and for the first KEPT_BYTES
 * of any value: an integer, or the id and the size of a collection's pages.
 */
import { kindOf, recBlock, RecordHeader, SPILLED } from './record';
import { stateHash } from './statehash';
import { free } from '../memory/alloc';
import { freeItem, itemBuffer, putItem, readItem } from '../memory/arenas';
import { addressOf, check, copy, equal, FAIL_ARENAS, pad4 } from '../memory/memory';

const KEPT_BYTES: u32 = 20;
/** Bytes that a stub stores instead of the value: its prefix and the handle. */
export const STUB_VALUE_BYTES: u32 = KEPT_BYTES + 4;

/** The bytes of a stub after its header. */
export function stubBytes(keyLen: u32): u32 {
  return pad4(keyLen) + STUB_VALUE_BYTES;
}

/** The bytes of any record after its header. */
export function storedBytes(record: RecordHeader): u32 {
  return record.isSpilled ? stubBytes(record.keyLength) : record.keyLength + record.valueLength;
}

/** The address of a stub's handle. */
export function handleAt(stub: RecordHeader): u32 {
  return stub.key + stubBytes(stub.keyLength) - 4;
}

/**
 * Fills in a stub's key and value prefix, and writes the value to the arenas. The header must be set, and `reserveItem`
 * must have succeeded. `data` points to the key followed by the value.
 */
export function fillStub(stub: RecordHeader, data: u32): void {
  copy(stub.key, data, stub.keyLength + KEPT_BYTES);
  store<u32>(handleAt(stub), putItem(addressOf(stub), data + stub.keyLength, stub.valueLength));
  stub.valueWord |= SPILLED;
}

// @ts-ignore: decorator
@inline
export function freeValue(record: RecordHeader): void {
  if (record.isSpilled) freeItem(load<u32>(handleAt(record)), record.valueLength);
}

/** Frees a record whose header is filled in, with its value. */
export function freeRecord(record: RecordHeader): void {
  freeValue(record);
  free(recBlock(record));
}

/** Copies `n` bytes of a value, from `offset` on. */
export function copyValue(to: u32, record: RecordHeader, offset: u32, n: u32): void {
  if (record.isSpilled) readItem(load<u32>(handleAt(record)), offset, to, n);
  else copy(to, record.value + offset, n);
}

/** Copies `n` bytes of a record's concatenated key and value, starting at `offset`. */
export function copyData(to: u32, record: RecordHeader, offset: u32, n: u32): void {
  if (!record.isSpilled) return copy(to, record.key + offset, n);
  const keyBytes = min(n, record.keyLength - min(offset, record.keyLength));
  copy(to, record.key + offset, keyBytes);
  if (n > keyBytes) copyValue(to + keyBytes, record, offset + keyBytes - record.keyLength, n - keyBytes);
}

/**
 * The address of a record's full value. A spilled value is copied to scratch buffer `bufferIndex` (0 to 2), and is
 * valid until that buffer is reused.
 */
// @ts-ignore: decorator
@inline
export function wholeValue(record: RecordHeader, bufferIndex: u32 = 0): u32 {
  return record.isSpilled ? fetchValue(record, bufferIndex) : record.value;
}

function fetchValue(stub: RecordHeader, bufferIndex: u32): u32 {
  copyValue(itemBuffer(bufferIndex), stub, 0, stub.valueLength);
  return itemBuffer(bufferIndex);
}

/** Whether a value begins with the `n` bytes at `p`. The value must be at least that long. */
export function valueEquals(record: RecordHeader, p: u32, n: u32): bool {
  if (record.isSpilled && !equal(record.value, p, min(n, KEPT_BYTES))) return false;
  return equal(wholeValue(record), p, n);
}

/**
 * Checks a spilled value against its state hash, in debug builds. Replicas compare only hashes computed at write time,
 * so they would miss later corruption. Skips superseded versions, which have no hash.
 */
export function verifyStub(r: RecordHeader): void {
  if (!CHECKS || !r.isSpilled || r.next || r.isLoose) return;
  copyData(itemBuffer(0), r, 0, r.keyLength + r.valueLength);
  const hash = stateHash(itemBuffer(0), r.keyLength, r.valueLength, kindOf(r.keyWord), r.revision, r.deadline);
  check(hash == r.stateHash, FAIL_ARENAS);
}

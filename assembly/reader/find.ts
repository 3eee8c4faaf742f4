/**
 * Looks up keys on another thread, while the writer changes the table and the version chains.
 *
 * Everything here may read memory that the writer has just put to another use. So each address is compared with the
 * size of memory before it is used, each loop ends, and no result is valid until `unchanged` has confirmed
 * the epoch (assembly/table/readers.ts). Words that the writer changes while others read them are loaded atomically.
 */
import { PAGES_STATE, READERS_STATE, TABLE_STATE, VERSION_STATE, WIPE_STATE } from '../layout';
import { addressOf, barrier, equal, none } from '../memory/memory';
import { Heap } from '../memory/pages';
import { hashKey } from '../table/hash';
import { Readers } from '../table/readers';
import { asRecord, expired, LENGTH_MASK, REC_KEY, RecordHeader } from '../table/record';
import { FLAGS_OF_RECORD, HASH_BITS, SLOT_ADDRESS_MASK, SLOT_TOMBSTONE, Table } from '../table/table';
import { Published } from '../table/version';
import { Wipes } from '../table/wipe';
import { ReaderSlot } from './slot';

/** After this many iterations, a loop checks the epoch, because it may be following pointers in reused memory. */
const STEPS_PER_CHECK: u32 = 256;
/** An invalid (odd) epoch, used to make `unchanged` fail and so restart the read. */
const NO_EPOCH: u32 = 0xffffffff;

/**
 * Starts a read by copying the epoch, published revision, log time and table addresses into the reader slot. Returns
 * false if reads are suspended or the writer is updating these fields.
 */
export function begin(reader: ReaderSlot): bool {
  const epoch = atomic.load<u32>(READERS_STATE, offsetof<Readers>('epoch'));
  reader.epoch = epoch;
  if (epoch == 0 || (epoch & 1) != 0) return false;
  if (reader.isPinned != 0) return loadTables(reader);
  const publishLock = atomic.load<u32>(VERSION_STATE, offsetof<Published>('lock'));
  reader.revision = atomic.load<u64>(VERSION_STATE, offsetof<Published>('revision'));
  reader.time = atomic.load<u64>(VERSION_STATE, offsetof<Published>('time'));
  reader.mark = atomic.load<u64>(WIPE_STATE, offsetof<Wipes>('published'));
  if ((publishLock & 1) != 0) return false;
  return atomic.load<u32>(VERSION_STATE, offsetof<Published>('lock')) == publishLock && loadTables(reader);
}

/** Copies the tables' addresses and sizes into the reader slot. False while the writer is changing them. */
export function loadTables(reader: ReaderSlot): bool {
  const tableLock = atomic.load<u32>(TABLE_STATE, offsetof<Table>('lock'));
  reader.slots = atomic.load<u32>(TABLE_STATE, offsetof<Table>('slots'));
  reader.log = atomic.load<u32>(TABLE_STATE, offsetof<Table>('log'));
  reader.old = atomic.load<u32>(TABLE_STATE, offsetof<Table>('old'));
  reader.oldLog = atomic.load<u32>(TABLE_STATE, offsetof<Table>('oldLog'));
  reader.watermark = atomic.load<u32>(TABLE_STATE, offsetof<Table>('watermark'));
  return (tableLock & 1) == 0 && atomic.load<u32>(TABLE_STATE, offsetof<Table>('lock')) == tableLock;
}

/** Whether the epoch is unchanged, so that everything read since `begin` is valid. */
export function unchanged(reader: ReaderSlot): bool {
  barrier(addressOf(reader) + offsetof<ReaderSlot>('epoch'));
  return atomic.load<u32>(READERS_STATE, offsetof<Readers>('epoch')) == reader.epoch;
}

/** Whether `bytes` bytes at `at` lie within the Wasm memory. */
// @ts-ignore: decorator
@inline
export function isInMemory(at: u32, bytes: u32): bool {
  return <u64>at + <u64>bytes <= (<u64>atomic.load<u32>(PAGES_STATE, offsetof<Heap>('total'))) << 16;
}

/** The live record of a key at the reader's revision; 0: absent. `keyWord` is its length, and FLAG_PAGE for a page. */
export function find(reader: ReaderSlot, key: u32, keyWord: u32): RecordHeader {
  const hash = hashKey(key, keyWord & LENGTH_MASK);
  const record = probe(reader, reader.slots, reader.log, 0, hash, key, keyWord);
  const oldSlots = reader.old;
  if (record || oldSlots == 0) return version(reader, record);
  const watermark = reader.watermark;
  return version(reader, probe(reader, oldSlots, reader.oldLog, watermark, hash, key, keyWord));
}

/** The newest record of a key in one table, in a slot from `first` on; 0: none. */
// @ts-ignore: decorator
@inline
function probe(reader: ReaderSlot, slots: u32, log: u32, first: u32, hash: u64, key: u32, keyWord: u32): RecordHeader {
  const mask = (((<u32>1) << log) - 1) << 3;
  if (!isInMemory(slots, mask + 8)) return none<RecordHeader>();
  let at = ((<u32>(hash >> (64 - <u64>log))) << 3) & mask;
  for (let steps: u32 = 1; steps <= (<u32>1) << log; steps++) {
    const slot = atomic.load<u64>(slots + at);
    if (slot == 0) return none<RecordHeader>();
    if (((slot ^ hash) & HASH_BITS) == 0 && (slot & SLOT_ADDRESS_MASK) > SLOT_TOMBSTONE) {
      const record = asRecord(<u32>(slot << 4));
      if (isKey(record, key, keyWord)) return at >= first << 3 ? record : none<RecordHeader>();
    }
    if (steps % STEPS_PER_CHECK == 0 && !unchanged(reader)) return none<RecordHeader>();
    at = (at + 8) & mask;
  }
  return none<RecordHeader>();
}

/** The newest record of the key with this name (its 32-bit id, see table/table.ts), or 0 if none. */
export function findByName(reader: ReaderSlot, name: u32): RecordHeader {
  const record = probeName(reader, reader.slots, reader.log, 0, name);
  const oldSlots = reader.old;
  if (record || oldSlots == 0) return record;
  return probeName(reader, oldSlots, reader.oldLog, reader.watermark, name);
}

function probeName(reader: ReaderSlot, slots: u32, log: u32, first: u32, name: u32): RecordHeader {
  const mask = (((<u32>1) << log) - 1) << 3;
  if (!isInMemory(slots, mask + 8)) return none<RecordHeader>();
  let at = ((name >> (32 - log)) << 3) & mask;
  for (let steps: u32 = 1; steps <= (<u32>1) << log; steps++) {
    const slot = atomic.load<u64>(slots + at);
    if (slot == 0) return none<RecordHeader>();
    if (<u32>(slot >> 32) == name) return at >= first << 3 ? asRecord(<u32>(slot << 4)) : none<RecordHeader>();
    if (steps % STEPS_PER_CHECK == 0 && !unchanged(reader)) return none<RecordHeader>();
    at = (at + 8) & mask;
  }
  return none<RecordHeader>();
}

// @ts-ignore: decorator
@inline
function isKey(record: RecordHeader, key: u32, keyWord: u32): bool {
  const keyLen = keyWord & LENGTH_MASK;
  return (
    isInMemory(addressOf(record), REC_KEY + keyLen) &&
    (atomic.load<u32>(addressOf(record), offsetof<RecordHeader>('keyWord')) & ~FLAGS_OF_RECORD) == keyWord &&
    equal(record.key, key, keyLen)
  );
}

/** The live version at the reader's revision in the version chain that begins with `record`. */
export function version(reader: ReaderSlot, record: RecordHeader): RecordHeader {
  if (reader.isPinned == 0 || !record) return walk(reader, record);
  while (unchanged(reader)) {
    const lock = atomic.load<u32>(READERS_STATE, offsetof<Readers>('unlinking'));
    if ((lock & 1) != 0) continue;
    // An unlinked record's `prev` is no longer maintained, so restart the whole read.
    if (!isInMemory(addressOf(record), REC_KEY) || (record.isLoose && record.revision > reader.revision)) break;
    const found = walk(reader, record);
    if (unchanged(reader) && atomic.load<u32>(READERS_STATE, offsetof<Readers>('unlinking')) == lock) return found;
  }
  reader.epoch = NO_EPOCH;
  return none<RecordHeader>();
}

// @ts-ignore: decorator
@inline
function walk(reader: ReaderSlot, record: RecordHeader): RecordHeader {
  const revision = reader.revision;
  let r = record;
  for (let steps: u32 = 1; r && isInMemory(addressOf(r), REC_KEY); steps++) {
    if (r.revision <= revision) return isLive(reader, r) ? r : none<RecordHeader>();
    if (steps % STEPS_PER_CHECK == 0 && !unchanged(reader)) return none<RecordHeader>();
    r = asRecord(atomic.load<u32>(addressOf(r), offsetof<RecordHeader>('prev')));
  }
  return none<RecordHeader>();
}

/** Whether a record version is live for this reader: not deleted, expired or wiped. */
// @ts-ignore: decorator
@inline
function isLive(reader: ReaderSlot, r: RecordHeader): bool {
  if (r.isDeleted || expired(r, reader.time)) return false;
  return r.revision >= reader.mark;
}

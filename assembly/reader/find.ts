/**
 * Looks up keys on another thread, while the writer changes the table and the chains of versions.
 *
 * Everything here may read memory that the writer has just put to another use. So each address is compared with the
 * size of memory before it is used, each loop ends, and every result is worth nothing until `unchanged` has confirmed
 * the epoch (assembly/table/readers.ts). Words that the writer changes while others read them are loaded atomically.
 */
import { PAGES_STATE, READERS_STATE, TABLE_STATE, VERSION_STATE, WIPE_STATE } from '../layout';
import { addressOf, barrier, equal } from '../memory/memory';
import { Heap } from '../memory/pages';
import { hashKey } from '../table/hash';
import { Readers } from '../table/readers';
import { asRecord, expired, REC_KEY, recDeleted, RecordHeader } from '../table/record';
import { FLAGS_OF_RECORD, HASH_BITS, SLOT_ADDRESS_MASK, SLOT_TOMBSTONE, Table } from '../table/table';
import { Published } from '../table/version';
import { Wipes } from '../table/wipe';
import { ReaderSlot } from './slot';

/** After this many steps a loop checks the epoch, because it may follow memory that was reused. */
const STEPS: u32 = 256;

/**
 * Notes the epoch, the published revision and its log time, and then where the tables are. False while no thread may
 * read, and while the writer changes some of these words.
 */
export function begin(reader: ReaderSlot): bool {
  const epoch = atomic.load<u32>(READERS_STATE, offsetof<Readers>('epoch'));
  reader.epoch = epoch;
  if (epoch == 0 || (epoch & 1) != 0) return false;
  const publishing = atomic.load<u32>(VERSION_STATE, offsetof<Published>('lock'));
  reader.revision = atomic.load<u64>(VERSION_STATE, offsetof<Published>('revision'));
  reader.time = atomic.load<u64>(VERSION_STATE, offsetof<Published>('time'));
  reader.mark = atomic.load<u64>(WIPE_STATE, offsetof<Wipes>('published'));
  if ((publishing & 1) != 0) return false;
  return atomic.load<u32>(VERSION_STATE, offsetof<Published>('lock')) == publishing && noteTables(reader);
}

/** Notes where the tables are. False while the writer changes that. */
export function noteTables(reader: ReaderSlot): bool {
  const moving = atomic.load<u32>(TABLE_STATE, offsetof<Table>('lock'));
  reader.slots = atomic.load<u32>(TABLE_STATE, offsetof<Table>('slots'));
  reader.log = atomic.load<u32>(TABLE_STATE, offsetof<Table>('log'));
  reader.old = atomic.load<u32>(TABLE_STATE, offsetof<Table>('old'));
  reader.oldLog = atomic.load<u32>(TABLE_STATE, offsetof<Table>('oldLog'));
  reader.watermark = atomic.load<u32>(TABLE_STATE, offsetof<Table>('watermark'));
  return (moving & 1) == 0 && atomic.load<u32>(TABLE_STATE, offsetof<Table>('lock')) == moving;
}

/** Whether everything that was read since `begin` is right. */
export function unchanged(reader: ReaderSlot): bool {
  barrier(addressOf(reader) + offsetof<ReaderSlot>('epoch'));
  return atomic.load<u32>(READERS_STATE, offsetof<Readers>('epoch')) == reader.epoch;
}

/** Whether `bytes` bytes at `record` are inside memory. */
// @ts-ignore: decorator
@inline
export function isInside(record: u32, bytes: u32): bool {
  return <u64>record + <u64>bytes <= <u64>atomic.load<u32>(PAGES_STATE, offsetof<Heap>('total')) << 16;
}

/** The live record of a user's key at the noted revision; 0: absent. */
export function find(reader: ReaderSlot, key: u32, keyLen: u32): u32 {
  const hash = hashKey(key, keyLen);
  const record = probe(reader, reader.slots, reader.log, 0, hash, key, keyLen);
  const old = reader.old;
  if (record != 0 || old == 0) return version(reader, record);
  const watermark = reader.watermark;
  return version(reader, probe(reader, old, reader.oldLog, watermark, hash, key, keyLen));
}

/** The newest record of a key in one table, in a slot from `first` on; 0: none. */
// @ts-ignore: decorator
@inline
function probe(reader: ReaderSlot, slots: u32, log: u32, first: u32, hash: u64, key: u32, keyLen: u32): u32 {
  const mask = (((<u32>1) << log) - 1) << 3;
  if (!isInside(slots, mask + 8)) return 0;
  let at = (<u32>(hash >> (64 - <u64>log)) << 3) & mask;
  for (let steps: u32 = 1; steps <= (<u32>1) << log; steps++) {
    const slot = atomic.load<u64>(slots + at);
    if (slot == 0) return 0;
    if (((slot ^ hash) & HASH_BITS) == 0 && (slot & SLOT_ADDRESS_MASK) > SLOT_TOMBSTONE) {
      const record = <u32>(slot << 4);
      if (isKey(record, key, keyLen)) return at >= first << 3 ? record : 0;
    }
    if (steps % STEPS == 0 && !unchanged(reader)) return 0;
    at = (at + 8) & mask;
  }
  return 0;
}

/** The newest record of the key with this name; 0: there is none. */
export function named(reader: ReaderSlot, name: u32): u32 {
  const record = probeName(reader, reader.slots, reader.log, 0, name);
  const old = reader.old;
  if (record != 0 || old == 0) return record;
  return probeName(reader, old, reader.oldLog, reader.watermark, name);
}

function probeName(reader: ReaderSlot, slots: u32, log: u32, first: u32, name: u32): u32 {
  const mask = (((<u32>1) << log) - 1) << 3;
  if (!isInside(slots, mask + 8)) return 0;
  let at = ((name >> (32 - log)) << 3) & mask;
  for (let steps: u32 = 1; steps <= (<u32>1) << log; steps++) {
    const slot = atomic.load<u64>(slots + at);
    if (slot == 0) return 0;
    if (<u32>(slot >> 32) == name) return at >= first << 3 ? <u32>(slot << 4) : 0;
    if (steps % STEPS == 0 && !unchanged(reader)) return 0;
    at = (at + 8) & mask;
  }
  return 0;
}

// @ts-ignore: decorator
@inline
function isKey(record: u32, key: u32, keyLen: u32): bool {
  return (
    isInside(record, REC_KEY + keyLen) &&
    (atomic.load<u32>(record, offsetof<RecordHeader>('keyWord')) & ~FLAGS_OF_RECORD) == keyLen &&
    equal(record + REC_KEY, key, keyLen)
  );
}

/** The live version at the noted revision in the chain that begins with `record`. */
export function version(reader: ReaderSlot, record: u32): u32 {
  const revision = reader.revision;
  let r = record;
  for (let steps: u32 = 1; r != 0 && isInside(r, REC_KEY); steps++) {
    if (asRecord(r).revision <= revision) return isLive(reader, r) ? r : 0;
    if (steps % STEPS == 0 && !unchanged(reader)) return 0;
    r = atomic.load<u32>(r, offsetof<RecordHeader>('prev'));
  }
  return 0;
}

/** Whether a user's record that the noted revision sees is neither deleted, nor expired, nor wiped. */
// @ts-ignore: decorator
@inline
function isLive(reader: ReaderSlot, r: u32): bool {
  if (recDeleted(r) || expired(r, reader.time)) return false;
  return asRecord(r).revision >= reader.mark;
}

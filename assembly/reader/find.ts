/**
 * Looks up keys on another thread, while the writer changes the table and the chains of versions.
 *
 * Everything here may read memory that the writer has just put to another use. So each address is compared with the
 * size of memory before it is used, each loop ends, and every result is worth nothing until `unchanged` has confirmed
 * the epoch (assembly/table/readers.ts). Words that the writer changes while others read them are loaded atomically.
 */
import { PAGES_STATE, READERS_STATE, TABLE_STATE, VERSION_STATE, WIPE_STATE } from '../layout';
import { barrier, equal } from '../memory/memory';
import { PS_TOTAL } from '../memory/pages';
import { hashKey } from '../table/hash';
import { RS_EPOCH } from '../table/readers';
import { expired, REC_KEY, REC_KEY_LENGTH, REC_PREV, REC_REVISION, recDeleted } from '../table/record';
import {
  FLAGS_OF_RECORD,
  HASH_BITS,
  SLOT_TOMBSTONE,
  SLOT_ADDRESS_MASK,
  TS_LOCK,
  TS_LOG,
  TS_OLD,
  TS_OLD_LOG,
  TS_SLOTS,
  TS_WATERMARK,
} from '../table/table';
import { VS_LOCK, VS_PUBLISHED, VS_TIME } from '../table/version';
import { WS_PUBLISHED } from '../table/wipe';
import {
  D_EPOCH,
  D_LOG,
  D_MARK,
  D_OLD,
  D_OLD_LOG,
  D_REVISION,
  D_SLOTS,
  D_TIME,
  D_WATERMARK,
} from './slot';

/** After this many steps a loop checks the epoch, because it may follow memory that was reused. */
const STEPS: u32 = 256;

/**
 * Notes the epoch, the published revision and its log time, and then where the tables are. False while no thread may
 * read, and while the writer changes some of these words.
 */
export function begin(reader: usize): bool {
  const epoch = atomic.load<u32>(READERS_STATE, RS_EPOCH);
  store<u32>(reader, epoch, D_EPOCH);
  if (epoch == 0 || (epoch & 1) != 0) return false;
  const publishing = atomic.load<u32>(VERSION_STATE, VS_LOCK);
  store<u64>(reader, atomic.load<u64>(VERSION_STATE, VS_PUBLISHED), D_REVISION);
  store<u64>(reader, atomic.load<u64>(VERSION_STATE, VS_TIME), D_TIME);
  store<u64>(reader, atomic.load<u64>(WIPE_STATE, WS_PUBLISHED), D_MARK);
  return (publishing & 1) == 0 && atomic.load<u32>(VERSION_STATE, VS_LOCK) == publishing && noteTables(reader);
}

/** Notes where the tables are. False while the writer changes that. */
export function noteTables(reader: usize): bool {
  const moving = atomic.load<u32>(TABLE_STATE, TS_LOCK);
  store<u32>(reader, atomic.load<u32>(TABLE_STATE, TS_SLOTS), D_SLOTS);
  store<u32>(reader, atomic.load<u32>(TABLE_STATE, TS_LOG), D_LOG);
  store<u32>(reader, atomic.load<u32>(TABLE_STATE, TS_OLD), D_OLD);
  store<u32>(reader, atomic.load<u32>(TABLE_STATE, TS_OLD_LOG), D_OLD_LOG);
  store<u32>(reader, atomic.load<u32>(TABLE_STATE, TS_WATERMARK), D_WATERMARK);
  return (moving & 1) == 0 && atomic.load<u32>(TABLE_STATE, TS_LOCK) == moving;
}

/** Whether everything that was read since `begin` is right. */
export function unchanged(reader: usize): bool {
  barrier(reader + D_EPOCH);
  return atomic.load<u32>(READERS_STATE, RS_EPOCH) == load<u32>(reader, D_EPOCH);
}

/** Whether `bytes` bytes at `record` are inside memory. */
// @ts-ignore: decorator
@inline
export function isInside(record: u32, bytes: u32): bool {
  return <u64>record + <u64>bytes <= <u64>atomic.load<u32>(PAGES_STATE, PS_TOTAL) << 16;
}

/** The live record of a user's key at the noted revision; 0: absent. */
export function find(reader: usize, key: u32, keyLen: u32): u32 {
  const hash = hashKey(key, keyLen);
  const record = probe(reader, load<u32>(reader, D_SLOTS), load<u32>(reader, D_LOG), 0, hash, key, keyLen);
  const old = load<u32>(reader, D_OLD);
  if (record != 0 || old == 0) return version(reader, record);
  const watermark = load<u32>(reader, D_WATERMARK);
  return version(reader, probe(reader, old, load<u32>(reader, D_OLD_LOG), watermark, hash, key, keyLen));
}

/** The newest record of a key in one table, in a slot from `first` on; 0: none. */
// @ts-ignore: decorator
@inline
function probe(reader: usize, slots: u32, log: u32, first: u32, hash: u64, key: u32, keyLen: u32): u32 {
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
export function named(reader: usize, name: u32): u32 {
  const record = probeName(reader, load<u32>(reader, D_SLOTS), load<u32>(reader, D_LOG), 0, name);
  const old = load<u32>(reader, D_OLD);
  if (record != 0 || old == 0) return record;
  return probeName(reader, old, load<u32>(reader, D_OLD_LOG), load<u32>(reader, D_WATERMARK), name);
}

function probeName(reader: usize, slots: u32, log: u32, first: u32, name: u32): u32 {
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
    (atomic.load<u32>(record, REC_KEY_LENGTH) & ~FLAGS_OF_RECORD) == keyLen &&
    equal(record + REC_KEY, key, keyLen)
  );
}

/** The live version at the noted revision in the chain that begins with `record`. */
export function version(reader: usize, record: u32): u32 {
  const revision = load<u64>(reader, D_REVISION);
  let r = record;
  for (let steps: u32 = 1; r != 0 && isInside(r, REC_KEY); steps++) {
    if (load<u64>(r, REC_REVISION) <= revision) return isLive(reader, r) ? r : 0;
    if (steps % STEPS == 0 && !unchanged(reader)) return 0;
    r = atomic.load<u32>(r, REC_PREV);
  }
  return 0;
}

/** Whether a user's record that the noted revision sees is neither deleted, nor expired, nor wiped. */
// @ts-ignore: decorator
@inline
function isLive(reader: usize, r: u32): bool {
  if (recDeleted(r) || expired(r, load<u64>(reader, D_TIME))) return false;
  return load<u64>(r, REC_REVISION) >= load<u64>(reader, D_MARK);
}

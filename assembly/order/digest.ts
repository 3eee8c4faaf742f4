/**
 * The digest of a range: what a COMMIT compares to see whether the keys in it are still the same
 * (docs/internals/formats.md, "Ranges"). The digest consists of the number of live keys and the sum of their seeded
 * hashes.
 */
import { SCAN_BASE } from '../layout';
import { asRecord, RecordHeader } from '../table/record';
import { stateHash } from '../table/statehash';
import { isBefore } from './word';
import { lastExamined, listKeys } from './walk';
import { none } from '../memory/memory';


@unmanaged
export class Digest {
  sum: u64; // sum of the key hashes, mod 2^64
  keys: u64; // number of keys
}

/**
 * Adds up to `maxKeys` keys to `digest`, starting at or after `key` (see `startMode` in walk.ts) and ending before
 * `to`, unless `to` is empty. With `withRevisions`, the hashes include each key's revision. Returns the last record
 * examined, or 0 at the end of the range.
 */
export function digestKeys(
  digest: usize,
  key: u32,
  length: u32,
  startMode: u32,
  to: u32,
  toLength: u32,
  maxKeys: u32,
  revision: u64,
  time: u64,
  seed: u64,
  withRevisions: bool,
): RecordHeader {
  const n = listKeys(key, length, startMode, maxKeys, revision, time);
  const lastRecord = lastExamined();
  let sum = changetype<Digest>(digest).sum;
  let i: u32 = 0;
  for (; i < n; i++) {
    const record = asRecord(load<u32>(SCAN_BASE + (i << 2)));
    if (isBeyond(record, to, toLength)) break;
    sum += rangeHash(record, seed, withRevisions);
  }
  changetype<Digest>(digest).sum = sum;
  changetype<Digest>(digest).keys += i;
  return i < n || !lastRecord || isBeyond(lastRecord, to, toLength) ? none<RecordHeader>() : lastRecord;
}

/** The hash that one key contributes to a range digest. */
export function rangeHash(record: RecordHeader, seed: u64, withRevisions: bool): u64 {
  return stateHash(record.key, record.keyLength, 0, 0, withRevisions ? record.revision : 0, seed);
}

function isBeyond(record: RecordHeader, to: u32, length: u32): bool {
  return length != 0 && !isBefore(record.key, record.keyLength, to, length);
}

/**
 * The key prefix that identifies a stored key's database (src/shared/protocol/databases.ts), for the state half and
 * fronts.
 */
import { RecordHeader } from './record';

export const DATABASE_COUNT: u32 = 16;
export const PREFIX_BYTES: u32 = 8;
export const DB_MARK: u64 = 0x00ff_ffff_ffff_ffff;

// @ts-ignore: decorator
@inline
export function hasDbPrefix(key: usize, length: u32): bool {
  return length >= 7 && (load<u64>(key) & DB_MARK) == DB_MARK;
}

/** Reads the database number from a stored key's prefix. The result is meaningless if databases are disabled. */
export function markedDatabase(key: usize, length: u32): u32 {
  return length >= PREFIX_BYTES && hasDbPrefix(key, length) ? load<u8>(key, 7) : 0;
}

/** The database that a user record is counted in. Always a valid number, even if databases are disabled. */
// @ts-ignore: decorator
@inline
export function databaseOfRecord(record: RecordHeader): u32 {
  const database = inline.always(markedDatabase(record.key, record.keyLength));
  return database < DATABASE_COUNT ? database : 0;
}

/**
 * Helpers for stored keys, which may have a database prefix (src/shared/protocol/databases.ts), and for the database
 * mode.
 */
import { front } from './front';
import { heapFree } from './heap';
import { Arg } from './input/arg';
import { F_DATABASES, F_STORED_KEYS, OWN } from '../layout';
import { hasDbPrefix, DB_MARK, markedDatabase, PREFIX_BYTES } from '../table/marked-keys';

export { hasDbPrefix, PREFIX_BYTES };

/** Must match `databaseModes` in the host. */
export namespace Mode {
  export const OFF: u32 = 0;
  export const ENABLING: u32 = 1;
}


@unmanaged @at(F_DATABASES)
export class Databases {
  mode: u32;
  /** The buffer with the stored keys of the current command, and its size; 0: no argument is mapped. */
  keys: u32;
  bytes: u32;
}
export const databases = changetype<Databases>(OWN);

export function setDatabaseMode(mode: u32): void {
  databases.mode = mode;
}

export function hasDatabases(): bool {
  return databases.mode != Mode.OFF;
}

/** Whether databases are or may be enabled: a starting node may not have applied the mode yet. */
export function mayHaveDatabases(): bool {
  return hasDatabases() || front.catchingUp != 0;
}

export function prefixOf(database: u32): u64 {
  return DB_MARK | ((<u64>database) << 56);
}

/** The length of a stored key's database prefix; 0 if it has none. */
export function prefixLength(key: usize, length: u32): u32 {
  return length >= PREFIX_BYTES && hasDbPrefix(key, length) && hasDatabases() ? PREFIX_BYTES : 0;
}

export function databaseOf(key: usize, length: u32): u32 {
  return hasDatabases() ? markedDatabase(key, length) : 0;
}

export function isMapped(w: Arg): bool {
  return <u32>w.start - databases.keys < databases.bytes;
}

// @ts-ignore: decorator
@inline
export function dropStoredKeys(): void {
  if (databases.keys == 0) return;
  if (databases.keys != <u32>(OWN + F_STORED_KEYS)) heapFree(databases.keys);
  databases.keys = databases.bytes = 0;
}

/** Tracks each connection's selected database. The host handles SELECT and calls `setDatabase`. */
import { conn, Connection } from './conn';
import { Arg } from './input/arg';
import { PREFIX_BYTES, prefixOf } from './stored-keys';
import { F_STORED_KEYS, OWN } from '../layout';

/** Flag in `Connection.database`: the connection has sent a command whose meaning changes with databases enabled. */
const USED_RESERVED_PREFIX: u8 = 128;
/** Flag in `Connection.database`: the last SELECT was refused, so the host must see the next one. */
export const SELECT_REFUSED: u8 = 64;

export function setDatabase(slot: u32, database: u32, wasRefused: bool): void {
  const c = conn(slot);
  c.database = (c.database & USED_RESERVED_PREFIX) | (<u8>database) | (wasRefused ? SELECT_REFUSED : 0);
}

/** Whether SELECT 0 would change nothing. */
export function hasSelectedZero(c: Connection): bool {
  return (c.database & ~USED_RESERVED_PREFIX) == 0;
}

/**
 * Whether the connection has used a key with the reserved prefix. If so, the host closes it before enabling databases.
 */
export function usedReservedPrefix(slot: u32): bool {
  return (conn(slot).database & USED_RESERVED_PREFIX) != 0;
}

export function markReservedPrefixUsed(c: Connection): void {
  c.database |= USED_RESERVED_PREFIX;
}

export function selectedDb(c: Connection): u32 {
  return c.database & ~(USED_RESERVED_PREFIX | SELECT_REFUSED);
}

/** Returns the lowest stored key of the connection's database, which is just the database prefix. */
export function firstKey(c: Connection): Arg {
  const w = changetype<Arg>(OWN + F_STORED_KEYS);
  w.start = OWN + F_STORED_KEYS + offsetof<Arg>();
  w.length = selectedDb(c) == 0 ? 0 : PREFIX_BYTES;
  store<u64>(w.start, prefixOf(selectedDb(c)));
  return w;
}

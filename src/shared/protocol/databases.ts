/**
 * A database is a key prefix, added to requests and stripped from replies. A *stored key* is the *mark* (seven bytes
 * 0xff), the database's number, and the client's key. A key of database 0 is stored as it is, unless it begins with the
 * mark.
 *
 * Invariants: every byte string is a key in every database. The mapping keeps the order, so a database is one range.
 * assembly/front/stored-keys.ts has the same mapping. Keys are bytes as Latin-1 text.
 */

export const DATABASE_COUNT = 16;

export const isDatabase = (value: unknown): value is number =>
  Number.isInteger(value) && Number(value) >= 0 && Number(value) < DATABASE_COUNT;
export const databaseForm = `a whole number from 0 to ${DATABASE_COUNT - 1}`;
export const noDatabases =
  'this cluster has only database 0; to enable the others, run: distributed cluster databases enable';

/**
 * The database modes. `off` maps no keys; `enabling` rejects keys with the database mark
 * (src/node/server/databases.ts).
 */
export const databaseModes = ['off', 'enabling', 'on'] as const;
export type DatabaseMode = (typeof databaseModes)[number];

export const databaseMark = '\xff'.repeat(7);
export const DATABASE_PREFIX_BYTES = 8;
export const MAX_KEY_BYTES = 65_536;
export const MAX_STORED_KEY_BYTES = MAX_KEY_BYTES + DATABASE_PREFIX_BYTES;

const prefixes = Array.from({ length: DATABASE_COUNT + 1 }, (_, n) => databaseMark + String.fromCharCode(n));

export const hasDatabaseMark = (key: string): boolean => key.charCodeAt(0) === 0xff && key.startsWith(databaseMark);

export const storedKey = (database: number, key: string): string =>
  database === 0 && !hasDatabaseMark(key) ? key : prefixes[database] + key;

export const clientKey = (stored: string): string =>
  hasDatabaseMark(stored) ? stored.slice(DATABASE_PREFIX_BYTES) : stored;

export const databaseOf = (stored: string): number => (hasDatabaseMark(stored) ? stored.charCodeAt(7) : 0);

/** Maps a database's key range [from, to) to stored keys. An empty `to` means the end of the database. */
export const storedRange = (database: number, from = '', to = ''): readonly [from: string, to: string] => [
  storedKey(database, from),
  to === '' ? prefixes[database + 1]! : storedKey(database, to),
];

/** No key of database 0 is stored at or after this one. */
export const databaseZeroEnd = storedKey(1, '');

/** Parses Redis URLs: `redis[s]://[[user]:password@]host[:port][/database]`. */
import { databaseForm, isDatabase } from '../shared/protocol/databases.js';
import { type Address, AddressError } from './address.js';

export const isUrl = (text: unknown): text is string => typeof text === 'string' && /^rediss?:\/\//i.test(text);

/** Parses a URL, or returns undefined if it is malformed. The database number is not range-checked. */
export function readUrl(text: string): Address | undefined {
  try {
    const url = new URL(text);
    const database = /^\/?(\d*)\/?$/.exec(url.pathname)?.[1];
    if (url.hostname === '' || database === undefined || url.search !== '' || url.hash !== '') return undefined;
    return {
      host: url.hostname.replace(/^\[(.*)\]$/, '$1'),
      port: Number(url.port || 6379),
      database: database === '' ? undefined : Number(database),
      tls: url.protocol === 'rediss:' ? {} : undefined,
      user: decodeURIComponent(url.username) || undefined,
      password: decodeURIComponent(url.password) || undefined,
    };
  } catch {
    return undefined;
  }
}

/** Parses a node's URL. Its AddressError omits the text, which may contain a misplaced password. */
export function parseUrl(text: string): Address {
  const url = readUrl(text);
  const form = 'redis[s]://[[user]:password@]host[:port][/database], with special characters percent-encoded';
  if (!url?.port) throw new AddressError(`a URL should be ${form}`);
  if (!isDatabase(url.database ?? 0)) throw new AddressError(`the database of a URL should be ${databaseForm}`);
  return { ...url, user: url.user ?? (url.password && 'default') };
}

/** The distinct database numbers in these addresses. */
export const databasesOf = (all: readonly Pick<Address, 'database'>[]): number[] => [
  ...new Set(all.flatMap(({ database }) => (database === undefined ? [] : [database]))),
];

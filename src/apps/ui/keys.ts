/** Reads keys and values in pages, so that a request's size does not grow with the data. */
import { fullPage } from '../../client/range.js';
import { folderOf } from '../../client/usage.js';
import type { Bytes, Element, KeyRow, KeyType, Requests, Search, Value } from './api.js';
import { type Args, globOf, type KeyPage, type Link, prefixEnd } from './link.js';
import { hasReplyCode, UiError } from './problem.js';

const pageKeys = 50;
const previewBytes = 100;
const maxTextBytes = 1024 ** 2;
export const maxElementLength = 4_096;
/** Maximum collection elements per page. Fewer are read if the reply would be too large. */
const pageElements = 50;

const maxFolders = 20;
/** The search for sub-prefixes reads at most `folderPages` pages of `folderPageKeys` keys. */
const folderPages = 25;
const folderPageKeys = 200;

/** One page of search results takes at most `searchScans` SCAN calls, each with a COUNT of `scanKeys`. */
const searchScans = 20;
const scanKeys = 5_000;

const sizeCommands = { string: 'STRLEN', hash: 'HLEN', list: 'LLEN', set: 'SCARD', zset: 'ZCARD', stream: 'XLEN' };

export async function readKeys(
  link: Link,
  prefix: Bytes,
  from?: Bytes,
  search: Search = {},
): Promise<Requests['keys']['reply']> {
  const { keys, next } =
    search.pattern || search.type
      ? await searchKeys(link, prefix, search, from)
      : await fullPage((args) => link.read<KeyPage>(...args), {
          from: from ?? prefix,
          to: prefixEnd(prefix),
          limit: pageKeys,
        });
  const rows = await readRows(link, keys);
  const sizes = await Promise.all(rows.map(({ key }) => link.read<number | null>('MEMORY', 'USAGE', key)));
  return { rows: rows.flatMap((row, i) => (sizes[i] ? { ...row, bytes: sizes[i] } : [])), next };
}

/** Returns a page of matching keys. `from` is `CURSOR:N`: a SCAN cursor, and how many of its matches to skip. */
async function searchKeys(link: Link, prefix: Bytes, { pattern, type }: Search, from = '0:0') {
  if (!/^\d+:\d+$/.test(from)) throw new UiError('invalid', 'The cursor is not one of a search.');
  const glob = globOf(prefix) + (pattern || '*');
  const options = ['MATCH', glob, 'COUNT', scanKeys, ...(type ? ['TYPE', type] : [])];
  let [cursor, matchesToSkip] = [from.split(':')[0]!, Number(from.split(':')[1])];
  const keys: Bytes[] = [];
  for (let scans = 0; scans < searchScans; scans++) {
    const [next, matches] = await link.read<[string, Bytes[]]>('SCAN', cursor, ...options);
    const end = matchesToSkip + pageKeys - keys.length;
    keys.push(...matches.slice(matchesToSkip, end));
    if (end < matches.length) return { keys, next: `${cursor}:${end}` };
    if (next === '0') return { keys, next: null };
    [cursor, matchesToSkip] = [next, 0];
  }
  return { keys, next: `${cursor}:0` };
}

/** Lists the sub-prefixes (folders) of `prefix`. Skips past the folder that ends each page, so large ones are cheap. */
export async function readFolders(link: Link, prefix: Bytes): Promise<Requests['folders']['reply']> {
  const folders = new Set<Bytes>();
  let from: Bytes | null = prefix;
  for (let pages = 0; from !== null && pages < folderPages && folders.size <= maxFolders; pages++) {
    const { keys, next }: KeyPage = await link.read('RANGE', from, prefixEnd(prefix), 'LIMIT', folderPageKeys);
    const pageFolders = keys.map((key) => folderOf(key, prefix));
    for (const folder of pageFolders) if (folder !== undefined) folders.add(folder);
    const last = pageFolders.at(-1);
    from = last !== undefined && next?.startsWith(prefix + last) ? prefixEnd(prefix + last) : next;
  }
  return { folders: [...folders].slice(0, maxFolders), isCut: from !== null || folders.size > maxFolders };
}

/** Those of the keys that belong to a lease of etcd's API. Only a node with a history can have any. */
export async function leasedAmong(link: Link, keys: readonly Bytes[]): Promise<Set<Bytes>> {
  if (keys.length === 0 || link.address.database) return new Set();
  const leased = await link.read<Bytes[]>('HISTORY', 'LEASED', ...keys).catch(async (error: unknown) => {
    if (hasReplyCode(error, 'denied') && !(await link.read<{ history?: unknown }>('STATUS')).history) return [];
    throw error;
  });
  return new Set(leased);
}

/** Reads each key's type, size, TTL and preview. Omits keys that vanish or change type meanwhile. */
async function readRows(link: Link, keys: readonly Bytes[]): Promise<KeyRow[]> {
  const types = await Promise.all(keys.map((key) => link.read<KeyType | 'none'>('TYPE', key)));
  const typedKeys = types.flatMap((type, i) => (type === 'none' ? [] : [{ key: keys[i]!, type }]));
  const read = <T>(...args: Args): Promise<T | undefined> =>
    link
      .read<T>(...args)
      .catch((error: unknown) => (hasReplyCode(error, 'wrong-type') ? undefined : Promise.reject(error)));
  // Group by command: a node batches Redis commands only if no other command is between them.
  const [sizes, previews, ttls] = await Promise.all([
    Promise.all(typedKeys.map(({ key, type }) => read<number>(sizeCommands[type], key))),
    Promise.all(
      typedKeys.map(({ key, type }) => (type === 'string' ? read<Bytes>('GETRANGE', key, 0, previewBytes - 1) : '')),
    ),
    Promise.all(typedKeys.map(({ key }) => link.read<number>('PTTL', key))),
  ]);
  const lasting = typedKeys.flatMap(({ key, type }, i) => (type === 'string' && ttls[i] === -1 ? key : []));
  const leased = await leasedAmong(link, lasting).catch((error: unknown) =>
    hasReplyCode(error, 'denied') ? undefined : Promise.reject(error),
  );
  return typedKeys.flatMap(({ key, type }, i) => {
    const [size, start, ttlMs] = [sizes[i], previews[i], ttls[i]!];
    if (size === undefined || start === undefined || ttlMs === -2) return [];
    // Drop a UTF-8 character that the truncation has split, or the preview would look binary.
    const preview = size > previewBytes ? start.replace(/[\udcc2-\udcf4][\udc80-\udcbf]{0,2}$/u, '') : start;
    return [{ key, type, size, ttlMs: ttlMs < 0 ? null : ttlMs, preview, ...(leased?.has(key) && { isLeased: true }) }];
  });
}

export async function readValue(link: Link, key: Bytes, cursor: string | undefined): Promise<Value | null> {
  // Read the revision first, so that a concurrent change makes a later edit fail rather than go unnoticed.
  const { revision } = await link.read<KeyPage>('RANGE', key, `${key}\0`);
  const [row] = await readRows(link, [key]);
  if (!row) return null;
  const { preview: _, ...figures } = row;
  if (row.type !== 'string') return { ...figures, revision, ...(await readElements(link, row, cursor)) };
  if (row.size > maxTextBytes) return readLarge(link, figures);
  const [entry] = (await link.read<{ entries: ([Bytes, number] | null)[] }>('ENTRY', key)).entries;
  return entry ? { ...figures, revision: entry[1], text: entry[0] } : null;
}

/** Reads the start of an oversized string. Gets its revision from RANGE, because ENTRY would return the whole value. */
async function readLarge(link: Link, figures: Omit<KeyRow, 'preview'>): Promise<Value | null> {
  const { key } = figures;
  const { entries } = await link.read<{ entries: [Bytes, unknown, number][] }>('RANGE', key, `${key}\0`, 'REVISIONS');
  const text = await link.read<Bytes>('GETRANGE', key, 0, maxElementLength - 1);
  return entries[0] ? { ...figures, revision: entries[0][2], text, isCut: true } : null;
}

type Pair = readonly [Bytes, Bytes];
interface Pairs {
  readonly pairs: readonly Pair[];
  readonly next: string | undefined;
}

async function readElements(
  link: Link,
  row: KeyRow,
  cursor: string | undefined,
  count = pageElements,
): Promise<Pick<Value, 'elements' | 'next'>> {
  try {
    const { pairs, next } = await readPairs(link, row, cursor, count);
    const elements = pairs.map(elementOf);
    const fields = row.type === 'hash' ? elements.map(({ name }) => name) : [];
    const ttls = await readFieldTtls(link, row.key, fields);
    return { elements: elements.map((element, i) => ({ ...element, ttlMs: ttls[i] })), next };
  } catch (error) {
    if (!hasReplyCode(error, 'too-large') || count === 1) throw error;
    return await readElements(link, row, cursor, Math.ceil(count / 10));
  }
}

/** Reads hash field TTLs. Each is undefined if the field has none. */
async function readFieldTtls(link: Link, key: Bytes, fields: Args): Promise<(number | undefined)[]> {
  if (fields.length === 0) return [];
  const ttls = await link.read<number[]>('HPTTL', key, 'FIELDS', fields.length, ...fields);
  return ttls.map((ms) => (ms < 0 ? undefined : ms));
}

async function readPairs(link: Link, row: KeyRow, cursor: string | undefined, count: number): Promise<Pairs> {
  const { key, type, size } = row;
  if (type === 'stream') {
    const entries = await link.read<[string, Bytes[]][]>('XREVRANGE', key, cursor ?? '+', '-', 'COUNT', count);
    const [last] = entries.length < count ? [] : await link.read<[string][]>('XRANGE', key, '-', '+', 'COUNT', 1);
    const end = entries.at(-1)?.[0];
    const next = last && last[0] !== end ? `(${end}` : undefined;
    return { pairs: entries.map(([id, fields]) => [id, JSON.stringify(fields)]), next };
  }
  if (type === 'hash' || type === 'set') {
    const scan = type === 'hash' ? 'HSCAN' : 'SSCAN';
    const [next, args] = await link.read<[string, Bytes[]]>(scan, key, cursor ?? 0, 'COUNT', count);
    const pairs = args.flatMap((arg, i): Pair[] => {
      if (type === 'set') return [[arg, '']];
      return i % 2 ? [] : [[arg, args[i + 1]!]];
    });
    return { pairs, next: next === '0' ? undefined : next };
  }
  const first = Number(cursor ?? 0);
  if (!Number.isSafeInteger(first) || first < 0) throw new UiError('invalid', 'The cursor is not one of this key.');
  const range = [key, first, first + count - 1];
  const pairs =
    type === 'zset'
      ? await link.read<Pair[]>('ZRANGE', ...range, 'WITHSCORES')
      : (await link.read<Bytes[]>('LRANGE', ...range)).map((value, i): Pair => [String(first + i), value]);
  return { pairs, next: first + count < size ? String(first + count) : undefined };
}

export const truncate = (text: Bytes): Bytes => text.slice(0, maxElementLength).replace(/[\ud800-\udbff]$/, '');

function elementOf([name, value]: Pair): Element {
  if (Math.max(name.length, value.length) <= maxElementLength) return { name, value };
  return { name: truncate(name), value: truncate(value), isCut: true };
}

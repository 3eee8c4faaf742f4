/**
 * The collection definitions that both stores share (docs/internals/formats.md, "Collections"): the type of a record,
 * the names of pages, and the queue of trash. Only src/execution/commands/collections/ writes heads and pages.
 */

import { PageFormat, ValueType } from '../../shared/base/format.js';

export { ValueType };

/** The names that TYPE returns, indexed by type number. The last one is for large strings. */
export const typeNames = ['string', 'list', 'set', 'zset', 'hash', 'stream', 'string'] as const;
export type CollectionType = Exclude<ValueType, typeof ValueType.string | typeof ValueType.largeString>;

export const isString = (type: ValueType): type is Exclude<ValueType, CollectionType> =>
  type === ValueType.string || type === ValueType.largeString;

/** A record's kind (docs/internals/formats.md, "State hash") is one of these, or twice the type of a user's record. */
export const Kind = { system: 1, page: 16 } as const;

export const isUserKind = (kind: number): boolean => kind % 2 === 0 && kind < 2 * typeNames.length;

/** The reply of TYPE; undefined stands for an absent key. */
export const typeName = (type: ValueType | undefined): string => (type === undefined ? 'none' : typeNames[type]);

export const ID_BYTES = PageFormat.idBytes;
export const PAGE_KEY_BYTES = ID_BYTES + 4;
/** The all-zero collection id, which marks a collection that has no pages. */
export const noPages = '\0'.repeat(ID_BYTES);

/** Builds a page's key: the collection id, then the page number as a little-endian u32. */
export const pageKey = (id: string, pageNumber: number): string =>
  id + String.fromCharCode(pageNumber & 255, (pageNumber >>> 8) & 255, (pageNumber >>> 16) & 255, pageNumber >>> 24);

/** The reserved collection id of the trash queue. Its page n holds the head of the nth deleted collection. */
export const trashId = '\xff'.repeat(ID_BYTES);
/** Keys that hold the trash queue's start and exclusive end. Each value is a u32; an absent one means 0. */
export const trashStartKey = pageKey(noPages, 0);
export const trashEndKey = pageKey(noPages, 1);

/** Reads the total logical size of a collection's pages from its head (a u48). Infinity if unknown. */
export function pageBytesOf(head: string): number {
  let bytes = 0;
  for (let at = ID_BYTES + 9; at >= ID_BYTES + 4; at--) bytes = 256 * bytes + head.charCodeAt(at);
  return bytes === 2 ** 48 - 1 ? Number.POSITIVE_INFINITY : bytes;
}

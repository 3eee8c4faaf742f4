/**
 * The bytes of a page (docs/internals/formats.md, "Pages of collections"): entries, one after the other, and nothing
 * else. So an edit changes one region of the page, and a round logs only that region.
 *
 * An entry is the length bytes of its key and its value, and then both. A large key or value is in a page of its own,
 * or in a sequence of pages, and the entry has a reference to that.
 */

import { PageFormat } from '../../../shared/base/format.js';

export const { maxShortBytes, endMark, largeMark, referenceBytes, prefixBytes } = PageFormat;
/** Size of an inner entry's value: the child's page number and the number of leaf entries below it. */
const childValueBytes = 8;

export const u32 = (n: number): string => String.fromCharCode(n & 255, (n >>> 8) & 255, (n >>> 16) & 255, n >>> 24);
export const u24 = (n: number): string => String.fromCharCode(n & 255, (n >>> 8) & 255, n >>> 16);

export const u24At = (text: string, at: number): number =>
  text.charCodeAt(at) | (text.charCodeAt(at + 1) << 8) | (text.charCodeAt(at + 2) << 16);
export const u32At = (text: string, at: number): number => u24At(text, at) + text.charCodeAt(at + 3) * 2 ** 24;

// In the functions below, `at` is the byte offset of an entry in `page`.

export const hasLargeKey = (page: string, at: number): boolean => page.charCodeAt(at) === largeMark;
export const hasLargeValue = (page: string, at: number): boolean => page.charCodeAt(at + 1) === largeMark;

export function keyEnd(page: string, at: number): number {
  const length = page.charCodeAt(at);
  return at + 2 + (length === largeMark ? prefixBytes + referenceBytes : length);
}

export function entryEnd(page: string, at: number): number {
  const length = page.charCodeAt(at + 1);
  return keyEnd(page, at) + (length === largeMark ? referenceBytes : length);
}

export const childAt = (page: string, at: number): number => u32At(page, keyEnd(page, at));
export const countAt = (page: string, at: number): number => u32At(page, keyEnd(page, at) + 4);

/** A field is an encoded key or value: its length byte, followed by the bytes stored in the entry. */
export const emptyField = '\0';

export const largeField = (prefix: string, number: number, length: number): string =>
  String.fromCharCode(largeMark) + prefix + u32(number) + u24(length);
export const sequenceField = (prefix: string, first: number): string => largeField(prefix, first, 0);

export const keyField = (page: string, at: number): string => page[at] + page.slice(at + 2, keyEnd(page, at));

export const entryOf = (key: string, value: string): string => key[0]! + value[0]! + key.slice(1) + value.slice(1);

/** The size of the entry for a key and a value. */
export const entryBytes = (key: string, value: string): number =>
  2 +
  (key.length > maxShortBytes ? prefixBytes + referenceBytes : key.length) +
  (value.length > maxShortBytes ? referenceBytes : value.length);

export const childEntry = (key: string, child: number, count: number): string =>
  key[0] + String.fromCharCode(childValueBytes) + key.slice(1) + u32(child) + u32(count);

/** Returns the inner page with its first entry's key field replaced. */
export const withFirstKey = (page: string, key: string): string =>
  key[0]! + page[1]! + key.slice(1) + page.slice(keyEnd(page, 0));

/** Counts the leaf entries in or below a page, up to offset `end`. */
export function countOf(page: string, isLeaf: boolean, end = page.length): number {
  let count = 0;
  for (let at = 0; at < end; at = entryEnd(page, at)) count += isLeaf ? 1 : countAt(page, at);
  return count;
}

/**
 * Finds the entries of a list leaf that may equal `value`, comparing only the length and the last byte, where
 * sequential ids differ. Returns the index and offset of each.
 */
export function candidatesIn(page: string, value: string): (readonly [index: number, at: number])[] {
  const candidates: (readonly [number, number])[] = [];
  const wantedLength = value.length > maxShortBytes ? largeMark : value.length;
  // An entry with an empty value ends with its length byte.
  const lastByte = wantedLength === 0 ? 0 : value.charCodeAt(value.length - 1);
  for (let index = 0, at = 0; at < page.length; index++) {
    const length = page.charCodeAt(at + 1);
    const end = at + 2 + (length === largeMark ? referenceBytes : length);
    if (length === wantedLength && (length === largeMark || page.charCodeAt(end - 1) === lastByte))
      candidates.push([index, at]);
    at = end;
  }
  return candidates;
}

/** The offset of the entry that ends at `end`. */
export function entryBefore(page: string, end: number): number {
  let at = 0;
  for (let next = entryEnd(page, 0); next < end; next = entryEnd(page, next)) at = next;
  return at;
}

/** The offset of an inner page's last entry. An empty second key means a list, whose entries have a fixed size. */
export function lastChild(page: string): number {
  const keylessEntryBytes = 2 + childValueBytes;
  return page.length === keylessEntryBytes || page.charCodeAt(keylessEntryBytes) === 0
    ? page.length - keylessEntryBytes
    : entryBefore(page, page.length);
}

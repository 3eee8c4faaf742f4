/**
 * Reads a collection by docs/internals/formats.md, "Pages of collections", without its code, and asserts every
 * invariant.
 */
import assert from 'node:assert/strict';
import { noPages, pageKey } from '../../../../src/core/store/collections.js';
import { logicalSize } from '../../../../src/core/store/store.js';
import type { TreeItem } from '../../../../src/execution/commands/collections/tree.js';

export interface Checked {
  readonly main: readonly TreeItem[];
  readonly side: readonly TreeItem[];
  readonly meta: string;
  /** The height of the main tree. */
  readonly height: number;
  /** The keys of all its pages. */
  readonly pages: ReadonlySet<string>;
  /** The logical bytes of these. */
  readonly bytes: number;
}

const numberAt = (text: string, at: number, bytes: number): number =>
  Buffer.from(text.slice(at, at + bytes), 'latin1').readUIntLE(0, bytes);

export function check(head: string, source: { page(key: string): string | undefined }): Checked {
  const id = head.slice(0, 8);
  const pages = new Set<string>();
  const isSubtree = id !== noPages && numberAt(head, 8, 4) === 0;
  let bytes = 0;

  function visit(number: number): string {
    const key = pageKey(id, number);
    const page = source.page(key);
    assert(page !== undefined && !pages.has(key), `page ${number} is missing, or has two references`);
    pages.add(key);
    bytes += logicalSize(12, page.length);
    return page;
  }

  function sequence(first: number): string {
    const header = visit(first);
    const [length, pageBytes] = [numberAt(header, 0, 4), numberAt(header, 4, 4)];
    const parts = Array.from({ length: Math.ceil(length / pageBytes) }, (_, i) => visit(first + 1 + i));
    assert(parts.every((part, i) => part.length === Math.min(pageBytes, length - i * pageBytes)));
    return parts.join('');
  }

  /** Returns the entries up to the end or its mark, and the offset of that. */
  function parse(page: string, from = 0): [TreeItem[], number] {
    const entries: TreeItem[] = [];
    let at = from;
    const take = (length: number, prefix: number): string => {
      const start = at;
      at += length === 255 ? prefix + 7 : length;
      if (length !== 255) return page.slice(start, at);
      const [number, stated] = [numberAt(page, at - 7, 4), numberAt(page, at - 3, 3)];
      const text = stated === 0 ? sequence(number) : visit(number);
      assert(stated === 0 || (text.length > 253 && text.length === stated));
      assert(text.startsWith(page.slice(start, start + prefix)));
      return text;
    };
    while (at < page.length && page.charCodeAt(at) !== 254) {
      const [keyLength, valueLength] = [page.charCodeAt(at++), page.charCodeAt(at++)];
      entries.push({ key: take(keyLength, 32), value: take(valueLength, 0) });
    }
    assert(at <= page.length);
    return [entries, at];
  }

  function leavesOf(entries: TreeItem[], height: number): TreeItem[] {
    if (height === 0) return entries;
    assert.equal(entries[0]!.key, '');
    let last = '';
    return entries.flatMap(({ key, value }) => {
      const page = visit(numberAt(value, 0, 4));
      const [children, end] = parse(page);
      assert(end === page.length && end > 0 && end <= 1_996, `a page has ${page.length} bytes`);
      const below = leavesOf(children, height - 1);
      assert.equal(below.length, numberAt(value, 4, 4));
      assert((last < key || last + key === '') && key <= below[0]!.key, 'a separator is out of order');
      last = below.at(-1)!.key;
      return below;
    });
  }

  function tree(at: number): [TreeItem[], number] {
    const [root, end] = parse(head, at + 1);
    assert(end - at - 1 <= (isSubtree ? 1_996 : head.charCodeAt(at) === 0 ? 1_024 : 64));
    return [leavesOf(root, head.charCodeAt(at)), end];
  }

  const mainAt = id === noPages ? 8 : 18;
  const [main, end] = tree(mainAt);
  const meta = head.slice(end + 2, end + 2 + head.charCodeAt(end + 1));
  const side = end === head.length ? [] : tree(end + 2 + meta.length)[0];
  if (id === noPages) assert.equal(pages.size, 0);
  else if (numberAt(head, 12, 6) !== 2 ** 48 - 1) assert(bytes > 0 && numberAt(head, 12, 6) === bytes);
  // After a cut, page 0 may be part of a subtree in the trash.
  const isCut = head.startsWith('\xff'.repeat(6), 12);
  if (id !== noPages && !isSubtree && !pages.has(pageKey(id, 0))) assert(visit(0) === '' || isCut);
  return { main, side, meta, height: head.charCodeAt(mainAt), pages, bytes };
}

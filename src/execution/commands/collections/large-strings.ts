/**
 * Strings of any length. A string of up to `limits.inlineBytes` is stored in its record. A longer string is *large*:
 * its record is the head of a list with one element, a sequence (sequence.ts) that begins with page 0. So the trash,
 * copies and snapshots treat it as a collection, and the kernel finds its bytes by the id alone
 * (assembly/table/large.ts).
 */

import { ID_BYTES, pageKey, ValueType } from '../../../core/store/collections.js';
import { declarationOf, MAX_KEPT_BYTES } from '../../../core/store/history.js';
import { leafBytes, Rope } from '../../../shared/base/rope.js';
import { addCost, noteJoined, read } from '../../budget/deferred-cost.js';
import type { Item, Keyspace } from '../keyspace.js';
import { Contents, emptyHead } from './collection.js';
import { emptyField, entryOf, sequenceField, u32At } from './entries.js';
import { Sequence } from './sequence.js';

/** Strings this short always stay inline, because the kernel never parses a large string as an integer. */
const maxIntegerBytes = 20;

/** Up to this length, a copy of a whole string costs no more than a second lookup for a part of it. */
const maxCopiedBytes = 4_096;

// Below, `item` always holds a string; undefined means an empty string.

const isLarge = (item: Item | undefined): item is Item & { type: typeof ValueType.largeString } =>
  item?.type === ValueType.largeString;

const sequenceOf = (keyspace: Keyspace, { value }: Item): Sequence =>
  new Sequence(new Contents(keyspace, value).pages, 0);

export const textOf = (keyspace: Keyspace, item: Item): string =>
  item.type === ValueType.string ? item.value : sequenceOf(keyspace, item).slice();

export const lengthOf = (keyspace: Keyspace, item: Item | undefined): number =>
  isLarge(item) ? sequenceOf(keyspace, item).length : (item?.value.length ?? 0);

/** The key of the page with the nth part of a large string. */
export const partKey = ({ value }: Item, n: number): string => pageKey(value.slice(0, ID_BYTES), 1 + n);

/** The large string of a head, for a reader that has no Keyspace. */
export function joinPages(head: string, pageOf: (key: string) => string | undefined): string {
  const id = head.slice(0, ID_BYTES);
  const length = u32At(pageOf(pageKey(id, 0))!, 0);
  let text = '';
  for (let number = 1; text.length < length; number++) text += pageOf(pageKey(id, number))!;
  return text;
}

/** Returns the bytes in [from, to), clamped to the string's length. */
export function sliceOf(keyspace: Keyspace, item: Item | undefined, from: number, to: number): string {
  if (isLarge(item)) return sequenceOf(keyspace, item).slice(from, to);
  if (!item?.rope) return read(item?.value ?? '').slice(from, to);
  const part = item.rope.slice(from, to);
  noteJoined(part.length);
  return part;
}

export interface StringView {
  readonly length: number;
  /** Returns the bytes in [from, to), clamped to the length. */
  slice(from: number, to: number): string;
}

/**
 * The string of a key, for a command that may read only a part of it. It is valid until the next write. Throws
 * `wrongType` for a collection.
 */
export function viewOf(keyspace: Keyspace, key: string): StringView | undefined {
  const { source, logTime } = keyspace;
  const stored = keyspace.storedKey(key);
  const length = (source.stringPart && keyspace.unreadStringLength(stored)) ?? 0;
  if (length <= maxCopiedBytes) {
    const item = keyspace.string(key);
    return item && { length: lengthOf(keyspace, item), slice: (from, to) => sliceOf(keyspace, item, from, to) };
  }
  keyspace.noteLookup(key, true);
  const slice = (from: number, to: number): string => {
    const end = Math.min(to, length);
    // Later requests of the round share a copy of the whole.
    if (2 * (end - from) > length) return sliceOf(keyspace, keyspace.getStored(stored), from, end);
    addCost(10 + (Math.max(end - from, 0) >> 8));
    return from < end ? source.stringPart!(stored, logTime, from, end) : '';
  };
  return { length, slice };
}

/** The string of a key. Throws `wrongType` for a collection. */
export function stringAt(keyspace: Keyspace, key: string): string | undefined {
  const item = keyspace.string(key);
  return item && textOf(keyspace, item);
}

/** History keeps only inline strings. */
const staysInline = (keyspace: Keyspace, key: string, length: number): boolean =>
  length <= Math.max(keyspace.limits.inlineBytes, maxIntegerBytes) ||
  (length <= MAX_KEPT_BYTES && declarationOf(keyspace.limits.history, keyspace.storedKey(key)) !== undefined);

/** Stores a string under a key, replacing any existing value. Without a deadline, the key keeps its own. */
export function putString(keyspace: Keyspace, key: string, text: string, deadline?: number): void {
  if (staysInline(keyspace, key, text.length)) keyspace.put(key, text, deadline);
  else keyspace.put(key, newHead(keyspace, text), deadline, ValueType.largeString);
}

function newHead(keyspace: Keyspace, text: string): string {
  const contents = new Contents(keyspace, emptyHead);
  const { first } = Sequence.add(contents.pages, text, keyspace.limits.inlineBytes);
  contents.main.root = entryOf(emptyField, sequenceField('', first));
  return contents.flush();
}

/** Overwrites part of a key's string, zero-padding if `at` is past its end. The key keeps its deadline. */
export function spliceString(keyspace: Keyspace, key: string, at: number, bytes: string): void {
  const item = keyspace.string(key);
  const old = isLarge(item) ? undefined : (item?.value ?? '');
  if (old !== undefined && staysInline(keyspace, key, Math.max(old.length, at + bytes.length))) {
    const rope = splicedInline(item, at, bytes);
    keyspace.put(key, rope.text, undefined, ValueType.string, rope);
    return;
  }
  const contents = new Contents(keyspace, old === undefined ? item!.value : newHead(keyspace, old));
  new Sequence(contents.pages, 0).splice(at, bytes);
  keyspace.put(key, contents.flush(), undefined, ValueType.largeString);
}

/** Splices an inline string. The old item keeps its rope, so the round can diff the values without comparing bytes. */
function splicedInline(item: Item | undefined, at: number, bytes: string): Rope {
  const old = item?.rope ?? new Rope(read(item?.value ?? ''));
  if (item) item.rope = old;
  const { length } = old.text;
  addCost((Math.min(length, leafBytes) + Math.max(at - length, 0) + bytes.length) >> 4);
  noteJoined(Math.max(length, at + bytes.length));
  return old.with(at, bytes);
}

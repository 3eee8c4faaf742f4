/** Reads large strings (docs/internals/formats.md, "Large strings"), as assembly/table/large.ts does. */
import { ID_BYTES, noPages, pageKey, ValueType } from '../collections.js';
import type { LiveRecord } from '../store.js';
import type { Table } from './table.js';

const MAX_LENGTH = 64 * 1024 ** 2;

/**
 * Returns a record as clients see it, with a large string assembled into an ordinary one. Pages are read at `revision`,
 * by default from the newest state.
 */
export function resolveLargeString<T extends Pick<LiveRecord, 'type' | 'value'> | undefined>(
  table: Table,
  record: T,
  revision?: number,
): T {
  if (record?.type !== ValueType.largeString) return record;
  const id = record.value.length < ID_BYTES ? noPages : record.value.slice(0, ID_BYTES);
  const pageOf = (pageNumber: number): string | undefined => {
    const key = pageKey(id, pageNumber);
    return (revision === undefined ? table.pages.current(key) : table.pages.at(key, revision, 0))?.value;
  };
  const lengthField = Buffer.from(pageOf(0)?.slice(0, 4) ?? '', 'latin1');
  const length = lengthField.length < 4 ? 0 : Math.min(lengthField.readUInt32LE(), MAX_LENGTH);
  // V8 concatenates strings lazily, so the pages are copied only if the value is read.
  let value = '';
  for (let pageNumber = 1; value.length < length; pageNumber++) {
    const page = pageOf(pageNumber);
    if (page === undefined) break;
    value += page.slice(0, length - value.length);
  }
  return { ...record, type: ValueType.string, value: value.padEnd(length, '\0') };
}

/** What a revert must know about tables (src/client/tables/layout.ts). Keys are stored keys. */

import type { KeyState } from '../../../core/store/history.js';
import { clientKey } from '../../../shared/protocol/databases.js';
import type { HistoryReader } from './reader.js';

interface Index {
  readonly name?: unknown;
  readonly fields?: unknown;
  readonly unique?: unknown;
  readonly ready?: unknown;
}

const tableKeyPattern = /^([^#]+#)(?:r\/|i\/|catalog$)/;

/** The prefix of the table whose key this could be. */
export function tablePrefixOf(key: string): string | undefined {
  const name = clientKey(key);
  const prefix = tableKeyPattern.exec(name)?.[1];
  return prefix && key.slice(0, key.length - name.length) + prefix;
}

function indexesIn(catalog: KeyState | undefined): readonly Index[] {
  if (!catalog || !/^\{"format":\d+,"indexes":\[\{/.test(catalog.value)) return [];
  try {
    return JSON.parse(catalog.value).indexes.map(Object);
  } catch {
    return [];
  }
}

/** Programs find an index by its shape, not by its name. */
const replaces = (one: Index, other: Index): boolean =>
  JSON.stringify([one.fields, one.unique]) === JSON.stringify([other.fields, other.unique]) &&
  (one.ready === true || !other.ready);

/** A table with indexes. The names of indexes are `TABLE#INDEX`. */
export interface Table {
  readonly prefix: string;
  /** The indexes that a revert of the catalog takes away, and those that its undo would take away. */
  readonly drops: readonly string[];
  readonly restores: readonly string[];
}

/** Undefined unless the catalog has indexes at one of the two revisions. */
export function tableAt(reader: HistoryReader, prefix: string, revision: number, until: number): Table | undefined {
  const key = `${prefix}catalog`;
  const old = reader.at(key, revision);
  const before = indexesIn(old);
  const after = indexesIn(reader.at(key, until));
  if (before.length + after.length === 0) return undefined;
  const missing = (from: readonly Index[], to: readonly Index[]): string[] =>
    from.filter((index) => !to.some((one) => replaces(one, index))).map(({ name }) => clientKey(prefix) + name);
  // A table that began with ready indexes began empty. It becomes empty again, and its next write restores them.
  const creation = old ? undefined : reader.nextChange(key, revision);
  const beganEmpty = creation !== undefined && indexesIn(reader.at(key, creation)).every(({ ready }) => ready);
  return { prefix, drops: beganEmpty ? [] : missing(after, before), restores: missing(before, after) };
}

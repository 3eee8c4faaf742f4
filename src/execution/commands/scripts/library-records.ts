/**
 * Stores all function libraries as replicated records (src/core/store/config.ts): one JSON text in Latin-1, cut into
 * the records `scriptg` to `scriptu`. A single config entry updates all changed records.
 */

import { MAX_MEMBERS_BYTES, type ScriptRecord, scriptKey } from '../../../core/store/config.js';

export interface FunctionInfo {
  readonly name: string;
  readonly description: string | null;
  readonly flags: readonly string[];
}

export interface Library {
  readonly name: string;
  /** The shebang line, without its newline. */
  readonly head: string;
  /** The source code after the first line. */
  readonly code: string;
  readonly functions: readonly FunctionInfo[];
}

/** Maps each lower-case function name to its library. */
export type FunctionIndex = ReadonlyMap<string, Library>;

export interface LibraryState {
  /** How many times the libraries have been changed. */
  readonly generation: number;
  /** The random ids of the latest changes, the newest first. */
  readonly changes: readonly number[];
  readonly libraries: readonly Library[];
}

export const noLibraries: LibraryState = { generation: 0, changes: [], libraries: [] };

/**
 * The numbers of the library records, which follow the script records. There are 15, because a config entry holds 16
 * records and the member list needs one.
 */
const recordNumbers = Array.from({ length: 15 }, (_, i) => 16 + i);
/** Maximum size of the libraries' JSON. The remaining record space holds the change ids. */
export const MAX_LIBRARY_BYTES = 950 * 1024;

type ReadSystemRecord = (key: string) => Uint8Array | undefined;

const valueAt = (readSystemRecord: ReadSystemRecord, recordNumber: number): Uint8Array =>
  readSystemRecord(scriptKey(recordNumber)) ?? new Uint8Array(0);

/** Reads the library state from the records, reusing `cachedState` if it is still current. */
export function libraryStateIn(readSystemRecord: ReadSystemRecord, cachedState = noLibraries): LibraryState {
  const jsonPrefix = Buffer.from(valueAt(readSystemRecord, recordNumbers[0]!).subarray(0, 64)).toString('latin1');
  if (jsonPrefix === '') return noLibraries;
  if (jsonPrefix.startsWith(`{"generation":${cachedState.generation},"changes":[${cachedState.changes[0]}`))
    return cachedState;
  return JSON.parse(
    Buffer.concat(recordNumbers.map((recordNumber) => valueAt(readSystemRecord, recordNumber))).toString('latin1'),
  ) as LibraryState;
}

/** Returns the records that must be rewritten to store this JSON. */
export function changedRecords(readSystemRecord: ReadSystemRecord, json: string): ScriptRecord[] {
  return recordNumbers.flatMap((recordNumber, i) => {
    const value = Buffer.from(json.slice(i * MAX_MEMBERS_BYTES, (i + 1) * MAX_MEMBERS_BYTES), 'latin1');
    return value.equals(valueAt(readSystemRecord, recordNumber)) ? [] : { place: recordNumber, value };
  });
}

/** Whether a config entry contains the library change with this id as its newest change. */
export const hasChange = ({ buffer, byteOffset, length }: Uint8Array, id: number): boolean =>
  Buffer.from(buffer, byteOffset, length).includes(`"changes":[${id}`);

/**
 * Produces a modified snapshot of a store, with replaced system records and a later revision and log time
 * (docs/internals/formats.md, "Snapshot").
 *
 * A load checks keys, logical bytes and state hash against the records, and a snapshot file names them before its
 * content. So the store is read twice: once to compute them, and once for the content.
 */

import { getU32, getU64, putU32, putU64 } from '../../../shared/base/bytes.js';
import { pad4 } from '../../../shared/base/format.js';
import { StateHasher } from '../../../shared/base/state-hash.js';
import { isUserKind, Kind } from '../../store/collections.js';
import { HISTORY_KEY, historyMark } from '../../store/history.js';
import {
  keyLengthIn,
  keyWord,
  kindIn,
  LARGEST_CHUNK,
  SnapshotEntry,
  type SnapshotState,
} from '../../store/snapshot.js';
import type { Store } from '../../store/store.js';
import { logicalSize } from '../../store/store.js';

/** A record to add to the snapshot. `kind` defaults to a system record. */
export type AddedRecord = readonly [key: string, value: Uint8Array, kind?: number];

interface Changes extends Pick<SnapshotState, 'revision' | 'logTimeMs' | 'limitBytes'> {
  /** Whether to leave out a system record. Keys have one byte per character. */
  drops(key: string): boolean;
  readonly adds: readonly AddedRecord[];
}

interface RewrittenSnapshot {
  readonly state: SnapshotState;
  /** Bytes of all chunks. */
  readonly size: number;
  readonly chunks: Iterable<Uint8Array>;
}

/** Returns the store's snapshot with `changes` applied. The store must not change until `chunks` has been read. */
export function rewrite(store: Store, changes: Changes): RewrittenSnapshot {
  const { revision, logTimeMs, limitBytes } = changes;
  const oldState = store.snapshotBegin();
  store.snapshotEnd();
  const hasHistory = store.system(HISTORY_KEY) !== undefined;
  const addedEntries = changes.adds.map((record) => entryOf(record, revision));
  let [hash, logicalBytes, keys, size] = [BigInt(`0x${oldState.stateHash}`), oldState.logicalBytes, 0, 0];
  const adjustTotals = (entry: Uint8Array, sign: 1 | -1): void => {
    hash += BigInt(sign) * hashOf(entry);
    logicalBytes += sign * logicalSize(keyLengthAt(entry, 0), getU32(entry, SnapshotEntry.valueLength));
  };
  for (const entry of addedEntries) adjustTotals(entry, 1);
  for (const chunk of chunksOf(store, changes, addedEntries, (entry) => adjustTotals(entry, -1))) {
    size += chunk.length;
    keys += liveKeys(chunk, logTimeMs, hasHistory);
  }
  const stateHash = BigInt.asUintN(64, hash).toString(16).padStart(16, '0');
  const state = { ...oldState, revision, logTimeMs, limitBytes, stateHash, logicalBytes, keys };
  return { state, size, chunks: chunksOf(store, changes, addedEntries, () => {}) };
}

function* chunksOf(
  store: Store,
  changes: Changes,
  addedEntries: readonly Uint8Array[],
  onDropped: (entry: Uint8Array) => void,
) {
  yield* addedEntries;
  store.snapshotBegin();
  try {
    for (let chunk = store.snapshotNext(LARGEST_CHUNK); chunk; chunk = store.snapshotNext(LARGEST_CHUNK)) {
      let from = 0;
      for (let at = 0; at < chunk.length; at = endOf(chunk, at)) {
        if (kindAt(chunk, at) !== Kind.system || !changes.drops(keyAt(chunk, at))) continue;
        if (at > from) yield chunk.subarray(from, at);
        from = endOf(chunk, at);
        onDropped(chunk.subarray(at, from));
      }
      if (from < chunk.length) yield chunk.subarray(from);
    }
  } finally {
    store.snapshotEnd();
  }
}

const kindAt = (chunk: Uint8Array, at: number): number => kindIn(getU32(chunk, at + SnapshotEntry.keyLength));
const keyLengthAt = (chunk: Uint8Array, at: number): number => keyLengthIn(getU32(chunk, at + SnapshotEntry.keyLength));
const entryBytes = (keyAndValueBytes: number): number => SnapshotEntry.data + pad4(keyAndValueBytes);

function endOf(chunk: Uint8Array, at: number): number {
  return at + entryBytes(keyLengthAt(chunk, at) + getU32(chunk, at + SnapshotEntry.valueLength));
}

function keyAt(chunk: Uint8Array, at: number): string {
  const from = at + SnapshotEntry.data;
  return Buffer.from(chunk.subarray(from, from + keyLengthAt(chunk, at))).toString('latin1');
}

function liveKeys(chunk: Uint8Array, logTimeMs: number, hasHistory: boolean): number {
  let keys = 0;
  for (let at = 0; at < chunk.length; at = endOf(chunk, at)) {
    const deadline = getU64(chunk, at + SnapshotEntry.deadline);
    if (hasHistory && keyAt(chunk, at).startsWith(historyMark)) continue;
    if (isUserKind(kindAt(chunk, at)) && (deadline === 0 || deadline > logTimeMs)) keys++;
  }
  return keys;
}

function entryOf([key, value, kind = Kind.system]: AddedRecord, revision: number): Uint8Array {
  const entry = new Uint8Array(entryBytes(key.length + value.length));
  putU32(entry, SnapshotEntry.keyLength, keyWord(key.length, kind));
  putU32(entry, SnapshotEntry.valueLength, value.length);
  putU64(entry, SnapshotEntry.revision, 'revision', revision);
  entry.set(Buffer.from(key, 'latin1'), SnapshotEntry.data);
  entry.set(value, SnapshotEntry.data + key.length);
  return entry;
}

/** The state hash of a record. */
function hashOf(entry: Uint8Array): bigint {
  const hasher = new StateHasher();
  const words = new Int32Array(Uint8Array.from(entry).buffer);
  const [revision, deadline] = [getU64(entry, SnapshotEntry.revision), getU64(entry, SnapshotEntry.deadline)];
  const valueLength = getU32(entry, SnapshotEntry.valueLength);
  hasher.hash(words, SnapshotEntry.data / 4, keyLengthAt(entry, 0), valueLength, kindAt(entry, 0), revision, deadline);
  return (BigInt(hasher.hi >>> 0) << 32n) + BigInt(hasher.lo >>> 0);
}

/** Decodes a backup's records without loading them into a store, to verify the backup or export its keys. */

import { getU32, getU64 } from '../../../shared/base/bytes.js';
import { pad4 } from '../../../shared/base/format.js';
import { HashSum, StateHasher } from '../../../shared/base/state-hash.js';
import { NodeError } from '../../config/options.js';
import { isUserKind, Kind } from '../../store/collections.js';
import { HISTORY_KEY, historyMark } from '../../store/history.js';
import { keyLengthIn, kindIn, SnapshotEntry, type SnapshotState, wholeEntries } from '../../store/snapshot.js';
import type { Backup } from './file.js';

export interface StoredRecord {
  /** Offset of the key in its chunk. The value follows it. */
  readonly at: number;
  readonly keyLength: number;
  readonly valueLength: number;
  /** A `Kind` for system records. For user keys, it is the value type times two. */
  readonly kind: number;
  readonly revision: number;
  /** The expiry deadline in ms of log time, or 0 for none. */
  readonly deadline: number;
}

/** Decodes the records in a chunk, which must consist of whole snapshot entries. */
export function* recordsIn(chunk: Uint8Array): Generator<StoredRecord> {
  for (let start = 0; start < chunk.length; ) {
    const keyLengthAndFlags = getU32(chunk, start + SnapshotEntry.keyLength);
    const record = {
      at: start + SnapshotEntry.data,
      keyLength: keyLengthIn(keyLengthAndFlags),
      valueLength: getU32(chunk, start + SnapshotEntry.valueLength),
      kind: kindIn(keyLengthAndFlags),
      revision: getU64(chunk, start + SnapshotEntry.revision),
      deadline: getU64(chunk, start + SnapshotEntry.deadline),
    };
    yield record;
    start = record.at + pad4(record.keyLength + record.valueLength);
  }
}

/** Whether the record is a key that a client could read in this state. */
export const isLiveKey = ({ kind, deadline }: StoredRecord, { logTimeMs }: SnapshotState): boolean =>
  isUserKind(kind) && (deadline === 0 || deadline > logTimeMs);

function keyStartsWith(chunk: Uint8Array, { at, keyLength }: StoredRecord, text: string): boolean {
  for (let i = 0; i < text.length; i++) if (chunk[at + i] !== text.charCodeAt(i)) return false;
  return keyLength >= text.length;
}

/**
 * Wraps a backup so that iterating its chunks throws a NodeError if the keys or state hash differ from the header.
 * Checksums detect only later corruption; this check also detects a backup that was written wrongly.
 */
export function withStateCheck({ header, chunks }: Backup, name: string): Backup {
  const { state } = header;
  const damagedError = (what: string) => new NodeError(`${name} is damaged: ${what}; use another backup`);
  async function* check(): AsyncGenerator<Uint8Array> {
    const hasher = new StateHasher();
    const sum = new HashSum();
    let [keys, markedKeys, hasHistory] = [0, 0, false];
    for await (const chunk of chunks) {
      if (wholeEntries(chunk, chunk.length) !== chunk.length) throw damagedError('a record is incomplete');
      const words = new Int32Array(chunk.buffer, chunk.byteOffset, chunk.length / 4);
      for (const record of recordsIn(chunk)) {
        const { at, keyLength, valueLength, kind, revision, deadline } = record;
        hasher.hash(words, at / 4, keyLength, valueLength, kind, revision, deadline);
        sum.add(hasher.lo, hasher.hi);
        if (isLiveKey(record, state)) keys++;
        if (isUserKind(kind) && keyStartsWith(chunk, record, historyMark)) markedKeys++;
        hasHistory ||= kind === Kind.system && keyStartsWith(chunk, record, HISTORY_KEY);
      }
      yield chunk;
    }
    if (hasHistory) keys -= markedKeys;
    if (keys !== state.keys) throw damagedError(`it has ${keys} keys, and its header says ${state.keys}`);
    if (sum.toString() !== state.stateHash) throw damagedError('its records do not have the state hash of its header');
  }
  return { header, chunks: check() };
}

/**
 * Snapshots of a store: the interface, and the code that both stores share.
 *
 * ## Concept
 *
 * A snapshot is the state of a store at one published revision: all users' and system records, in chunks of whole
 * entries (layout: docs/internals/formats.md, "Snapshot"), and a `SnapshotState` of the same moment. A store accepts
 * writes while it writes a snapshot:
 *
 *     snapshotBegin → snapshotNext* → snapshotEnd          every record once, in no particular order
 *     loadBegin → loadChunk* → loadIndex* → loadEnd        into either kind of store
 *
 * ## Invariants
 *
 * - A store writes one snapshot at a time, and none during a load.
 * - A load begins only when no record is staged for `apply`. From then until the load has succeeded, the store applies
 *   no entry and answers no read.
 */
import { pad4 } from '../../shared/base/format.js';

/** The state of the store at the moment of the snapshot. */
export interface SnapshotState {
  /** Index of the last entry that the snapshot includes. */
  readonly applied: number;
  readonly revision: number;
  /** 16 hex digits. */
  readonly stateHash: string;
  /**
   * Number of users' keys that are live at the log time. The snapshot also contains expired records that no entry has
   * removed yet.
   */
  readonly keys: number;
  readonly logicalBytes: number;
  /** The replicated memory limit, in logical bytes; 0 means no limit. */
  readonly limitBytes: number;
  /** Log time of the last entry that the snapshot includes, in ms. */
  readonly logTimeMs: number;
  /** The last entry whose index is a multiple of 1,024, and the state hash right after it. */
  readonly checkpoint: { readonly index: number; readonly stateHash: string };
}

/**
 * Why a load failed. `chunk`: a chunk was malformed or repeated a key. `no-memory`: the data did not fit. `state`: the
 * `SnapshotState` itself is invalid. The others name the part of the state that differs from the loaded data.
 */
export const loadFailures = [
  'chunk',
  'no-memory',
  'keys',
  'logical-bytes',
  'state-hash',
  'revision',
  'limit',
  'state',
] as const;
export type LoadFailure = (typeof loadFailures)[number];

export interface Snapshots {
  /**
   * Begins a snapshot and pins the published revision. Throws while another snapshot is being written, and during a
   * load.
   */
  snapshotBegin(): SnapshotState;
  /**
   * Returns the next chunk, which the caller owns; undefined after the last one. A chunk holds whole entries and has at
   * most `maxBytes` and at most 1 MiB, unless a single entry is larger. It is empty when a bounded amount of work
   * (about 2 ms) found no record.
   */
  snapshotNext(maxBytes: number): Uint8Array | undefined;
  /** Ends the snapshot, complete or not, and releases the pin. */
  snapshotEnd(): void;

  /**
   * Begins a load and empties the state. Throws when staged records are not applied yet. Connections stay open, and
   * waiting reads will be answered from the loaded state. Open transactions are rolled back as by `expire`. A load
   * in progress is abandoned.
   */
  loadBegin(expected?: SnapshotState): void;
  /** Loads a chunk. False when the chunk is malformed or memory is short; the load has then failed. */
  loadChunk(chunk: Uint8Array): boolean;
  /**
   * After the last chunk, indexes loaded records for about 2 ms. A caller that may block can leave this to `loadEnd`.
   */
  loadIndex(): 'more' | 'done';
  /**
   * Compares the loaded data with `state`, and publishes it if they agree. After a failure the store must not be used.
   *
   * The store answers the requests of its own sealed entries that the snapshot includes with `UNKNOWN lost`, and
   * reports these entries as `applied`. Later entries, and the open one, stay undecided.
   */
  loadEnd(state: SnapshotState): 'ok' | LoadFailure;
}

/** Offsets in an entry of a chunk: docs/internals/formats.md, "Snapshot". */
export const SnapshotEntry = { keyLength: 0, valueLength: 4, revision: 8, deadline: 16, data: 24 } as const;
/**
 * Packs a key length and a record kind (collections.ts) into a u32. Kind bit 0 goes to bit 31, the rest start at bit
 * 25.
 */
export const keyWord = (keyLength: number, kind: number): number =>
  (keyLength | (kind << 31) | ((kind >>> 1) << 25)) >>> 0;
export const kindIn = (word: number): number => (word >>> 31) | ((word >>> 24) & 30);
/** Extracts the key length. Unknown flag bits stay in it, so the entry is rejected as longer than any chunk. */
export const keyLengthIn = (word: number): number => word & 0x61ff_ffff;
export const LARGEST_CHUNK = 1_048_576;

/** Returns how many of the first `length` bytes form complete entries, so that a byte stream can be cut into chunks. */
export function wholeEntries(bytes: Uint8Array, length: number): number {
  const view = new DataView(bytes.buffer, bytes.byteOffset, length);
  let at = 0;
  while (at + SnapshotEntry.data <= length) {
    const key = keyLengthIn(view.getUint32(at + SnapshotEntry.keyLength, true));
    const value = view.getUint32(at + SnapshotEntry.valueLength, true);
    const end = at + SnapshotEntry.data + pad4(key + value);
    if (end > length) break;
    at = end;
  }
  return at;
}

/** Enforces the order of snapshot and load calls. */
export class SnapshotGuard {
  private isSnapshotInProgress = false;
  private load: 'none' | 'under way' | 'failed' = 'none';
  private why: LoadFailure | undefined;

  /** A load is in progress or has failed: the store may not apply entries or answer reads. */
  get loading(): boolean {
    return this.load !== 'none';
  }

  /** Throws when a load is in progress or has failed. `method` is the method that was called. */
  requireNoLoad(method: string): void {
    if (this.load !== 'none') throw new Error(`store: ${method} cannot be called; snapshot load: ${this.load}`);
  }

  beginSnapshot(): void {
    this.requireNoLoad('snapshotBegin');
    if (this.isSnapshotInProgress)
      throw new Error('store: snapshotBegin was called, but a snapshot is already being written');
    this.isSnapshotInProgress = true;
  }

  requireSnapshot(method: string): void {
    if (!this.isSnapshotInProgress) throw new Error(`store: ${method} was called without snapshotBegin`);
  }

  endSnapshot(): void {
    this.requireSnapshot('snapshotEnd');
    this.isSnapshotInProgress = false;
  }

  beginLoad(nothingStaged: boolean): void {
    if (this.load === 'failed') this.requireNoLoad('loadBegin');
    if (this.isSnapshotInProgress) throw new Error('store: a snapshot is being written; end it before a load');
    if (!nothingStaged) throw new Error('store: committed records are staged; apply them before a load');
    this.load = 'under way';
  }

  requireLoad(method: string): void {
    if (this.load === 'none') throw new Error(`store: ${method} was called without loadBegin`);
  }

  /** Records that a chunk could not be loaded. The store ignores later chunks. */
  failLoad(failureReason: LoadFailure): void {
    this.load = 'failed';
    this.why ??= failureReason;
  }

  /** Why the load has failed; undefined if it has not. */
  get failure(): LoadFailure | undefined {
    return this.why;
  }

  endLoad(outcome: 'ok' | LoadFailure): 'ok' | LoadFailure {
    this.load = outcome === 'ok' ? 'none' : 'failed';
    return outcome;
  }
}

/** Validates a state from an untrusted source: numbers in range, hashes of 16 hex digits. */
export function isValidState(state: SnapshotState): boolean {
  const { applied, revision, stateHash, keys, logicalBytes, limitBytes, logTimeMs, checkpoint } = state;
  const numbers = [applied, revision, keys, logicalBytes, limitBytes, logTimeMs, checkpoint.index];
  const hashes = [stateHash, checkpoint.stateHash];
  return (
    numbers.every((n) => Number.isSafeInteger(n) && n >= 0) &&
    hashes.every((hash) => /^[0-9a-f]{16}$/.test(hash)) &&
    checkpoint.index <= applied
  );
}

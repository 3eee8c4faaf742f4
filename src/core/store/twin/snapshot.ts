/**
 * Writes and loads snapshots of the twin. ../snapshot.ts defines the interface and its rules.
 */

import { pad4 } from '../../../shared/base/format.js';
import { allocate } from '../../../shared/base/latin1.js';
import { StateHasher } from '../../../shared/base/state-hash.js';
import { isUserKind, Kind, type ValueType } from '../collections.js';
import {
  isValidState,
  keyLengthIn,
  keyWord,
  kindIn,
  LARGEST_CHUNK,
  type LoadFailure,
  SnapshotEntry,
  type SnapshotState,
} from '../snapshot.js';
import type { LiveRecord } from '../store.js';
import type { Applier } from './apply.js';
import { EntryView } from './entry-view.js';
import type { Table } from './table.js';

const TWO_32 = 4_294_967_296;
/** The most keys that one call of `SnapshotWriter.next` visits. */
const MAX_KEYS = 2_048;

interface SnapshotRecord {
  readonly key: string;
  readonly found: LiveRecord;
  readonly kind: number;
}

function entryBytes({ key, found }: SnapshotRecord): number {
  return SnapshotEntry.data + pad4(key.length + found.value.length);
}

/**
 * Visits every record that is visible at the revision published when the writer is created. Pins that revision until
 * `end`.
 */
export class SnapshotWriter {
  private readonly users: Table;
  /** The tables that are left to visit, with the kinds of their records. */
  private readonly tables: (readonly [Table, number])[];
  private readonly revision: number;
  private keys: IterableIterator<string>;
  /** The record that did not fit into the last chunk. */
  private leftOver: SnapshotRecord | undefined;

  constructor(userTable: Table) {
    this.users = userTable;
    this.tables = [
      [userTable, 0],
      [userTable.system, Kind.system],
      [userTable.pages, Kind.page],
    ];
    this.revision = userTable.pin();
    this.keys = userTable.allKeys();
  }

  end(): void {
    this.users.unpin(this.revision);
  }

  private get done(): boolean {
    return this.tables.length === 0;
  }

  /** See `Snapshots.snapshotNext`. */
  next(maxBytes: number): Uint8Array | undefined {
    const chunkBytes = Math.min(maxBytes, LARGEST_CHUNK);
    const chunkRecords: SnapshotRecord[] = [];
    let bytes = 0;
    if (this.done && this.leftOver === undefined) return undefined;
    for (let visitedCount = 0; visitedCount < MAX_KEYS; visitedCount++) {
      const record = this.leftOver ?? this.pick();
      this.leftOver = undefined;
      if (record === undefined) {
        if (this.done) break;
        continue;
      }
      if (bytes > 0 && bytes + entryBytes(record) > chunkBytes) {
        this.leftOver = record;
        break;
      }
      chunkRecords.push(record);
      bytes += entryBytes(record);
    }
    return encode(chunkRecords, bytes);
  }

  /**
   * Returns the record of the next key. Undefined when the key has none at this revision, and at the end of a table.
   */
  private pick(): SnapshotRecord | undefined {
    const next = this.keys.next();
    if (next.done) {
      this.tables.shift();
      this.keys = this.tables[0]?.[0].allKeys() ?? this.keys;
      return undefined;
    }
    const [table, kind] = this.tables[0]!;
    const found = table.at(next.value, this.revision, 0);
    if (found === undefined) return undefined;
    // Copies the fields, because writes change the newest record in place.
    const { type, value, revision, deadline } = found;
    return { key: next.value, found: { type, value, revision, deadline }, kind: kind + 2 * type };
  }
}

function writeU64(chunk: Buffer, value: number, at: number): void {
  chunk.writeUInt32LE(value % TWO_32, at);
  chunk.writeUInt32LE(Math.floor(value / TWO_32), at + 4);
}

function encode(chunkRecords: readonly SnapshotRecord[], bytes: number): Uint8Array {
  const chunk = allocate(bytes);
  let at = 0;
  for (const record of chunkRecords) {
    const { key, found, kind } = record;
    chunk.writeUInt32LE(keyWord(key.length, kind), at + SnapshotEntry.keyLength);
    chunk.writeUInt32LE(found.value.length, at + SnapshotEntry.valueLength);
    writeU64(chunk, found.revision, at + SnapshotEntry.revision);
    writeU64(chunk, found.deadline, at + SnapshotEntry.deadline);
    chunk.latin1Write(key, at + SnapshotEntry.data);
    chunk.latin1Write(found.value, at + SnapshotEntry.data + key.length);
    const end = at + SnapshotEntry.data + key.length + found.value.length;
    at += entryBytes(record);
    chunk.fill(0, end, at);
  }
  return new Uint8Array(chunk.buffer);
}

/** Loads the records of chunks into an empty state. */
export class SnapshotLoader {
  private readonly applier: Applier;
  private readonly users: Table;
  private readonly hasSpace: (keys: number, bytes: number) => boolean;
  private readonly view = new EntryView();
  private readonly hasher = new StateHasher();
  private highestRevision = 0;

  constructor(applier: Applier, userTable: Table, hasSpace: (keys: number, bytes: number) => boolean) {
    this.applier = applier;
    this.users = userTable;
    this.hasSpace = hasSpace;
  }

  /** Loads all entries of a chunk. Returns undefined on success. */
  take(chunk: Uint8Array): LoadFailure | undefined {
    if (!this.hasSpace(chunk.length / SnapshotEntry.data, chunk.length)) return 'no-memory';
    let at = this.view.load(chunk);
    const end = at + chunk.length;
    while (at < end) {
      const bytes = end - at < SnapshotEntry.data ? 0 : this.takeEntry(at, end - at);
      if (bytes === 0) return 'chunk';
      at += bytes;
    }
    return undefined;
  }

  /** Loads the entry at `at`, which has at most `remainingBytes` bytes. Returns its size, or 0 when it is malformed. */
  private takeEntry(at: number, remainingBytes: number): number {
    const { words, bytes } = this.view;
    const wordIndex = at >>> 2;
    const kind = kindIn(words[wordIndex]!);
    const keyLength = keyLengthIn(words[wordIndex]!);
    const valueLength = words[wordIndex + 1]! >>> 0;
    const dataAt = at + SnapshotEntry.data;
    const size = SnapshotEntry.data + pad4(keyLength + valueLength);
    if (size > remainingBytes) return 0;
    const revision = (words[wordIndex + 3]! >>> 0) * TWO_32 + (words[wordIndex + 2]! >>> 0);
    const deadline = (words[wordIndex + 5]! >>> 0) * TWO_32 + (words[wordIndex + 4]! >>> 0);
    if (revision === 0 || !Number.isSafeInteger(deadline)) return 0;
    const key = bytes.latin1Slice(dataAt, dataAt + keyLength);
    const value = bytes.latin1Slice(dataAt + keyLength, dataAt + keyLength + valueLength);
    this.hasher.hash(words, dataAt >>> 2, keyLength, valueLength, kind, revision, deadline);
    if (revision > this.highestRevision) this.highestRevision = revision;
    const type = (isUserKind(kind) ? kind / 2 : 0) as ValueType;
    return this.applier.load(key, kind, { type, value, revision, deadline }, this.hasher) ? size : 0;
  }

  /** Compares the loaded records with `state`, and publishes them if they agree. */
  end(state: SnapshotState): 'ok' | LoadFailure {
    if (!isValidState(state)) return 'state';
    const userTable = this.users;
    if (this.highestRevision > state.revision) return 'revision';
    // Set the log time first, because it determines which keys count as live.
    userTable.time = state.logTimeMs;
    this.applier.loadDeclarations();
    if (userTable.liveKeys() !== state.keys) return 'keys';
    if (userTable.logicalBytes !== state.logicalBytes) return 'logical-bytes';
    if (userTable.hash.toString() !== state.stateHash) return 'state-hash';
    if (this.applier.loadedLimit !== state.limitBytes) return 'limit';
    this.applier.publishLoaded(state);
    return 'ok';
  }
}

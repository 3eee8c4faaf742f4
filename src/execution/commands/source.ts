/** What a Keyspace (keyspace.ts) reads: a store, a transaction's snapshot, or a thread's view of one. */
import type { OnSkip, Store } from '../../core/store/store.js';
import type { Item } from './layer.js';
import type { Glob } from './listing/glob.js';

export interface StoredItem extends Item {
  readonly revision: number;
}

/** The stored state beneath the write buffer. Keys that have expired at `timeMs` are absent. */
export interface Source {
  read(key: string, timeMs: number): StoredItem | undefined;
  /** Returns a key's revision (0 if absent) without reading its value. */
  revisionOf?(key: string, timeMs: number): number;
  readonly stringLength?: Store['stringLength'];
  readonly stringPart?: Store['stringPart'] | undefined;
  page(key: string): string | undefined;
  /** Lists sorted keys in [from, to); an empty `to` is unbounded. Returns fewer than `limit` only at the end. */
  keys(from: string, to: string, limit: number, timeMs: number, onSkip?: OnSkip, glob?: Glob): readonly string[];
  /** Lists backwards. Undefined on a worker thread and in a transaction, which record only ascending ranges. */
  readonly keysBefore?: Store['keysBefore'];
  count(timeMs: number): number;
  /** Called for each lookup that counts as a hit or a miss. */
  noteLookup?(key: string, isFound: boolean): void;
  /** Samples random keys. Undefined on a worker thread, whose snapshot cannot be sampled. */
  readonly sampleKeys?: Store['sampleKeys'];
}

/** Learns what a command has looked at. It gets stored keys. */
export interface LookupObserver {
  onKey(key: string): void;
  /** Called only for a hash with field TTLs. */
  onFields(key: string, fields: readonly string[]): void;
}

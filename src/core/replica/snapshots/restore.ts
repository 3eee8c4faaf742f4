/**
 * Loads the log's newest snapshot into the store, in slices between which other work can run: when a node starts, and
 * after it has installed a snapshot from another member. The file contains the store's chunks one after another. The
 * slices may have other boundaries than those chunks.
 */

import { NodeError } from '../../config/options.js';
import type { SnapshotReader } from '../../log/types.js';
import { type SnapshotState, wholeEntries } from '../../store/snapshot.js';
import type { Store } from '../../store/store.js';
import { outOfMemory } from '../health/memory.js';
import { checkVersion } from '../membership/versions.js';
import { decodeSnapshotMeta } from './snapshot-meta.js';

/** The snapshot bytes loaded per slice, which takes about 2 ms. */
const sliceBytes = 131_072;

/**
 * Loads one snapshot. Create it only after the store has applied all staged entries, and the node must not apply
 * or read anything until `step` has returned true.
 */
export class Restore {
  readonly index: number;
  readonly #store: Store;
  readonly #reader: SnapshotReader;
  readonly #state: SnapshotState;
  /** Content that was read from the file; the first `#filledBytes` bytes are not loaded yet. */
  #bytes = new Uint8Array(2 * sliceBytes);
  #filledBytes = 0;
  #offset = 0;

  /** Begins the load, and takes ownership of `reader`. Throws NodeError. */
  constructor(store: Store, reader: SnapshotReader) {
    const contents = decodeSnapshotMeta(reader.info);
    if (!contents) {
      reader.close();
      throw loadError(reader.info.index, 'its metadata is missing or invalid');
    }
    try {
      checkVersion(contents.version, store.versions);
    } catch (error) {
      reader.close();
      throw error;
    }
    this.#store = store;
    this.#reader = reader;
    this.#state = contents.state;
    this.index = reader.info.index;
    store.loadBegin(contents.state);
  }

  /** Loads one slice. Returns true once the snapshot is complete. Throws NodeError, or LogError `corrupt` or `disk`. */
  step(): boolean {
    if (this.#offset < this.#reader.size) this.#read();
    if (this.#filledBytes > 0) this.#load();
    if (this.#offset < this.#reader.size || this.#store.loadIndex() === 'more') return false;
    this.close();
    const outcome = this.#store.loadEnd(this.#state);
    if (outcome !== 'ok') throw loadError(this.index, outcome);
    return true;
  }

  /** How much of the snapshot is loaded, from 0 to 1. */
  get share(): number {
    return this.#offset / this.#reader.size;
  }

  close(): void {
    this.#reader.close();
  }

  #read(): void {
    const freeSpace = this.#bytes.subarray(this.#filledBytes, this.#filledBytes + sliceBytes);
    const read = this.#reader.read(this.#offset, freeSpace);
    this.#offset += read;
    this.#filledBytes += read;
  }

  /** Loads all complete entries, and keeps the beginning of an incomplete one for the next slice. */
  #load(): void {
    const isLastSlice = this.#offset === this.#reader.size;
    const completeBytes = isLastSlice ? this.#filledBytes : wholeEntries(this.#bytes, this.#filledBytes);
    if (completeBytes > 0 && !this.#store.loadChunk(this.#bytes.subarray(0, completeBytes))) {
      // The chunk was rejected. `loadEnd` returns the reason.
      throw loadError(this.index, this.#store.loadEnd(this.#state));
    }
    const leftoverBytes = this.#filledBytes - completeBytes;
    const nextBuffer =
      leftoverBytes + sliceBytes > this.#bytes.length ? new Uint8Array(2 * (leftoverBytes + sliceBytes)) : this.#bytes;
    nextBuffer.set(this.#bytes.subarray(completeBytes, this.#filledBytes));
    this.#bytes = nextBuffer;
    this.#filledBytes = leftoverBytes;
  }
}

function loadError(index: number, why: string): NodeError {
  if (why === 'no-memory') return outOfMemory(`the snapshot of entry ${index}`);
  return new NodeError(`the snapshot of entry ${index} does not match its metadata (${why}), and cannot be loaded`);
}

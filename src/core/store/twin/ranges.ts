/** RANGE in a COMMIT: whether the keys of a range are still the same (docs/internals/formats.md, "Ranges"). */
import { allocate } from '../../../shared/base/latin1.js';
import { HashSum, StateHasher } from '../../../shared/base/state-hash.js';
import { WIPE_VERSION } from '../../../shared/protocol/data-versions.js';
import type { EntryView } from './entry-view.js';
import type { Table } from './table.js';

/** Size of the fixed fields in a RANGE's value, which precede the end key `to`. */
export const RANGE_HEAD = 24;
/** Maximum keys in the RANGEs of a COMMIT. */
export const maxRangeKeys = (version: number) => (version < WIPE_VERSION ? 10_000 : 1_000_000);
const FIRST_CAPACITY = 4_096;

export class RangeCheck {
  private readonly table: Table;
  private readonly hasher = new StateHasher();
  private key = allocate(FIRST_CAPACITY);
  private words = new Int32Array(this.key.buffer);
  private keys: IterableIterator<string> | undefined;
  private sum = new HashSum();
  private number = 0;
  private from = '';
  private to = '';

  constructor(table: Table) {
    this.table = table;
  }

  /** Starts or continues checking a RANGE. Returns whether its keys are unchanged, or undefined if not finished. */
  step(view: EntryView, keyAt: number, keyLength: number, valueLength: number, maxKeys: number): boolean | undefined {
    const dataAt = keyAt + keyLength;
    const { bytes } = view;
    if (this.keys === undefined) {
      this.keys = this.table.allKeys();
      this.sum = new HashSum();
      this.number = 0;
      this.from = bytes.latin1Slice(keyAt, dataAt);
      this.to = bytes.latin1Slice(dataAt + RANGE_HEAD, dataAt + valueLength);
    }
    const seed = bytes.readUInt32LE(dataAt) + bytes.readUInt32LE(dataAt + 4) * 2 ** 32;
    const hasRevisions = bytes.readUInt32LE(dataAt + 20) !== 0;
    for (let left = maxKeys; left > 0; left--) {
      const next = this.keys.next();
      if (!next.done) {
        this.add(next.value, seed, hasRevisions);
        continue;
      }
      this.keys = undefined;
      const { lo, hi } = this.sum;
      const isSumEqual = lo === bytes.readUInt32LE(dataAt + 8) && hi === bytes.readUInt32LE(dataAt + 12);
      return isSumEqual && this.number === bytes.readUInt32LE(dataAt + 16);
    }
    return undefined;
  }

  private add(key: string, seed: number, hasRevisions: boolean): void {
    if (key < this.from || (this.to !== '' && key >= this.to)) return;
    const record = this.table.current(key);
    if (record === undefined) return;
    if (key.length + 16 > this.key.length) {
      this.key = allocate(2 * (key.length + 16));
      this.words = new Int32Array(this.key.buffer, 0, this.key.length >>> 2);
    }
    this.key.latin1Write(key, 0);
    this.hasher.hash(this.words, 0, key.length, 0, 0, hasRevisions ? record.revision : 0, seed);
    this.sum.add(this.hasher.lo, this.hasher.hi);
    this.number++;
  }
}

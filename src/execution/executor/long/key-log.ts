/**
 * The keys that an attempt (attempt.ts) has read, each once and with its revision. There may be millions, so they are
 * packed into one buffer:
 *
 *     entry   0  f64  hash (footprint.ts)   8  f64  revision   16  u32  key length   20  key
 */

import { type Latin1Buffer, latin1View } from '../../../shared/base/latin1.js';
import { hashOfKey } from './footprint.js';

const HEAD_BYTES = 20;

const viewOf = ({ buffer }: Uint8Array): DataView => new DataView(buffer);

export class KeyLog {
  size = 0;
  readonly #seed: number;
  #bytes: Latin1Buffer = latin1View(new Uint8Array(4_096));
  #view = viewOf(this.#bytes);
  #end = 0;
  /**
   * Open addressing. A slot is two words: the offset of an entry plus 1 (0: free), and the high bits of its hash. With
   * those, neither a probe nor a rehash has to load entries, each of which would miss the processor's cache.
   */
  #slots = new Uint32Array(128);

  constructor(seed: number) {
    this.#seed = seed;
  }

  get bytes(): number {
    return this.#end;
  }

  add(key: string, revision: number): void {
    const at = this.#end;
    const end = at + HEAD_BYTES + key.length;
    if (end > this.#bytes.length) this.#grow(end);
    const bytes = this.#bytes;
    bytes.latin1Write(key, at + HEAD_BYTES, key.length);
    const hash = hashOfKey(bytes, at + HEAD_BYTES, end, this.#seed);
    const slots = this.#slots;
    const mask = slots.length - 1;
    const tag = (hash / 2 ** 20) >>> 0;
    let slot = (tag << 1) & mask;
    for (; slots[slot] !== 0; slot = (slot + 2) & mask)
      if (slots[slot + 1] === tag && this.#keyAt(slots[slot]! - 1) === key) return;
    this.#view.setFloat64(at, hash, true);
    this.#view.setFloat64(at + 8, revision, true);
    this.#view.setUint32(at + 16, key.length, true);
    slots[slot] = at + 1;
    slots[slot + 1] = tag;
    this.#end = end;
    if (4 * ++this.size > mask) this.#rehash();
  }

  /** Whether `predicate` is true for every key. Keys are tested in insertion order. */
  every(predicate: (key: string, revision: number) => boolean): boolean {
    for (let at = 0; at < this.#end; at = this.#nextOffset(at))
      if (!predicate(this.#keyAt(at), this.#view.getFloat64(at + 8, true))) return false;
    return true;
  }

  copyHashes(target: Float64Array, first: number): void {
    for (let at = 0, to = first; at < this.#end; at = this.#nextOffset(at))
      target[to++] = this.#view.getFloat64(at, true);
  }

  #nextOffset(at: number): number {
    return at + HEAD_BYTES + this.#view.getUint32(at + 16, true);
  }

  #keyAt(at: number): string {
    return this.#bytes.latin1Slice(at + HEAD_BYTES, this.#nextOffset(at));
  }

  #grow(minBytes: number): void {
    const bytes = latin1View(new Uint8Array(2 * minBytes));
    bytes.set(this.#bytes.subarray(0, this.#end));
    this.#bytes = bytes;
    this.#view = viewOf(bytes);
  }

  #rehash(): void {
    const oldSlots = this.#slots;
    const slots = new Uint32Array(2 * oldSlots.length);
    const mask = slots.length - 1;
    for (let from = 0; from < oldSlots.length; from += 2) {
      if (oldSlots[from] === 0) continue;
      let slot = (oldSlots[from + 1]! << 1) & mask;
      while (slots[slot] !== 0) slot = (slot + 2) & mask;
      slots[slot] = oldSlots[from]!;
      slots[slot + 1] = oldSlots[from + 1]!;
    }
    this.#slots = slots;
  }
}

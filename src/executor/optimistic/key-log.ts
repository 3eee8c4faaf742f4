/**
 * The keys that a run has read, each once and with its revision. There may be millions, so they are bytes, and no
 * objects:
 *
 *     entry   0  f64  hash (../reservations/footprint.ts)   8  f64  revision   16  u32  key length   20  key
 */

import { type Latin1Buffer, latin1View } from '../../format/latin1.js';
import { hashOfKey } from '../reservations/footprint.js';

const HEAD_BYTES = 20;

export class KeyLog {
  size = 0;
  readonly #seed: number;
  #bytes: Latin1Buffer = latin1View(new Uint8Array(4_096));
  #end = 0;
  /** Open addressing. The offset of an entry, plus 1; 0: free. */
  #slots = new Uint32Array(64);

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
    for (let i = 0; i < key.length; i++) bytes[at + HEAD_BYTES + i] = key.charCodeAt(i);
    const hash = hashOfKey(bytes, at + HEAD_BYTES, end, this.#seed);
    const mask = this.#slots.length - 1;
    let slot = (hash / 2 ** 20) & mask;
    for (let other = this.#slots[slot]!; other !== 0; other = this.#slots[slot]!) {
      if (bytes.readDoubleLE(other - 1) === hash && this.#keyAt(other - 1) === key) return;
      slot = (slot + 1) & mask;
    }
    bytes.writeDoubleLE(hash, at);
    bytes.writeDoubleLE(revision, at + 8);
    bytes.writeUInt32LE(key.length, at + 16);
    this.#slots[slot] = at + 1;
    this.#end = end;
    if (2 * ++this.size > mask) this.#rehash();
  }

  /** In the order in which they were added. */
  every(holds: (key: string, revision: number) => boolean): boolean {
    for (let at = 0; at < this.#end; at = this.#after(at))
      if (!holds(this.#keyAt(at), this.#bytes.readDoubleLE(at + 8))) return false;
    return true;
  }

  copyHashes(target: Float64Array, first: number): void {
    for (let at = 0, to = first; at < this.#end; at = this.#after(at)) target[to++] = this.#bytes.readDoubleLE(at);
  }

  #after(at: number): number {
    return at + HEAD_BYTES + this.#bytes.readUInt32LE(at + 16);
  }

  #keyAt(at: number): string {
    return this.#bytes.latin1Slice(at + HEAD_BYTES, this.#after(at));
  }

  #grow(minBytes: number): void {
    const bytes = latin1View(new Uint8Array(Math.ceil(1.5 * minBytes)));
    bytes.set(this.#bytes);
    this.#bytes = bytes;
  }

  #rehash(): void {
    const slots = new Uint32Array(4 * this.#slots.length);
    const mask = slots.length - 1;
    for (let at = 0; at < this.#end; at = this.#after(at)) {
      let slot = (this.#bytes.readDoubleLE(at) / 2 ** 20) & mask;
      while (slots[slot] !== 0) slot = (slot + 1) & mask;
      slots[slot] = at + 1;
    }
    this.#slots = slots;
  }
}

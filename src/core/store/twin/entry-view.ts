import { allocate, type Latin1Buffer } from '../../../shared/base/latin1.js';

/**
 * Views of the whole buffer that contains an entry: as bytes, and as words in the machine's byte order (little-endian).
 */
export class EntryView {
  bytes: Latin1Buffer = allocate(0);
  /** The buffer as 32-bit words, excluding any trailing partial word. */
  words: Int32Array = new Int32Array(0);
  private buffer: ArrayBufferLike = this.bytes.buffer;

  /**
   * Points the views at `entry`, and returns its offset in `bytes`, a multiple of 4. An entry that is not aligned is
   * copied. The views are created once per buffer, so further entries in the same buffer cost nothing.
   */
  load(entry: Uint8Array): number {
    if ((entry.byteOffset & 3) !== 0) return this.load(new Uint8Array(entry));
    if (entry.buffer !== this.buffer) {
      this.buffer = entry.buffer;
      this.bytes = Buffer.from(entry.buffer) as Latin1Buffer;
      this.words = new Int32Array(entry.buffer, 0, entry.buffer.byteLength >>> 2);
    }
    return entry.byteOffset;
  }
}

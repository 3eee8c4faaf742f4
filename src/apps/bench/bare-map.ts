/**
 * The baseline of the store benchmark: a bare `Map<string, Buffer>`, which is the least that a JavaScript program can
 * do with the same bytes. It decodes the same operations and sends the same replies. It leaves out everything that
 * makes a store: versions, state hash, limits, errors, escapes, checksums. This keeps the comparison of the two stores
 * honest.
 *
 * COMMIT: there are no versions to compare, so it checks only whether each key exists or is absent, as the operation
 * expects, and then writes. Encoding: splits `SET key value` lines and writes operations without a checksum.
 */
import { HEAD_BYTES, pad4 } from '../../shared/base/format.js';
import type { Subject } from './workload.js';

const QUOTE = 0x22;
const SPACE = 0x20;
const NEWLINE = 0x0a;
const SET_NAME_BYTES = 4;

export class BareMap implements Subject {
  readonly encode = encodeLines;
  readonly #map = new Map<string, Buffer>();
  #out: Buffer = Buffer.allocUnsafe(64 * 1024);
  #length = 0;

  get size(): number {
    return this.#map.size;
  }

  /** Like `Store.run`, for SET and DEL without flags, GET and COMMIT. */
  run(operations: Uint8Array): Uint8Array {
    const bytes = Buffer.from(operations.buffer, operations.byteOffset, operations.length);
    this.#length = 0;
    for (let at = 0; at < bytes.length; ) {
      const code = bytes[at]!;
      const keyLength = bytes.readUInt32LE(at + 4);
      const valueLength = bytes.readUInt32LE(at + 8);
      const bodyAt = at + HEAD_BYTES;
      if (code === 5) {
        this.#reply(this.#commit(bytes, keyLength, bodyAt, bodyAt + valueLength) ? 'OK\n' : 'ERR conflict\n');
        at = bodyAt + valueLength;
        continue;
      }
      const key = bytes.toString('latin1', bodyAt, bodyAt + keyLength);
      if (code === 16) this.#get(key);
      else if (code === 1) {
        this.#map.set(key, Buffer.from(bytes.subarray(bodyAt + keyLength, bodyAt + keyLength + valueLength)));
        this.#reply('OK\n');
      } else this.#reply(this.#map.delete(key) ? '(integer) 1\n' : '(integer) 0\n');
      at = bodyAt + pad4(keyLength + valueLength);
    }
    return this.#out.subarray(0, this.#length);
  }

  discard(): void {}
  /** Returns a constant, because the map has no revisions. In a COMMIT, non-zero means that the key must exist. */
  revision(): number {
    return 2 ** 32;
  }
  stateHash(): string {
    return '';
  }
  bytesOutsideV8(): number {
    return 0;
  }

  #commit(bytes: Buffer, checkCount: number, from: number, end: number): boolean {
    let at = from;
    for (let i = 0; i < checkCount; i++) {
      const keyLength = bytes.readUInt32LE(at);
      const expectsAbsent = bytes.readUInt32LE(at + 4) === 0 && bytes.readUInt32LE(at + 8) === 0;
      const key = bytes.toString('latin1', at + HEAD_BYTES, at + HEAD_BYTES + keyLength);
      if (this.#map.has(key) === expectsAbsent) return false;
      at += HEAD_BYTES + pad4(keyLength);
    }
    while (at < end) {
      const keyLength = bytes.readUInt32LE(at + 4);
      const valueLength = bytes.readUInt32LE(at + 8);
      const bodyAt = at + HEAD_BYTES;
      const key = bytes.toString('latin1', bodyAt, bodyAt + keyLength);
      if (bytes[at] === 1) {
        this.#map.set(key, Buffer.from(bytes.subarray(bodyAt + keyLength, bodyAt + keyLength + valueLength)));
      } else this.#map.delete(key);
      at = bodyAt + pad4(keyLength + valueLength);
    }
    return true;
  }

  #get(key: string): void {
    const value = this.#map.get(key);
    if (!value) {
      this.#reply('(nil)\n');
      return;
    }
    this.#ensureSpace(value.length + 3);
    this.#out[this.#length] = QUOTE;
    value.copy(this.#out, this.#length + 1);
    this.#out[this.#length + 1 + value.length] = QUOTE;
    this.#out[this.#length + 2 + value.length] = NEWLINE;
    this.#length += value.length + 3;
  }

  #reply(line: string): void {
    this.#ensureSpace(line.length);
    this.#length += this.#out.write(line, this.#length, 'latin1');
  }

  #ensureSpace(bytes: number): void {
    if (this.#length + bytes <= this.#out.length) return;
    const largerBuffer = Buffer.allocUnsafe(2 * this.#out.length + bytes);
    this.#out.copy(largerBuffer, 0, 0, this.#length);
    this.#out = largerBuffer;
  }
}

/** Encodes a chunk of `SET key value` lines as operations. */
export function encodeLines(chunk: Uint8Array): Uint8Array {
  const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
  const out = Buffer.allocUnsafe(bytes.length * 2 + 64);
  let length = 0;
  for (let at = 0; at < bytes.length; ) {
    const end = bytes.indexOf(NEWLINE, at);
    const keyAt = at + SET_NAME_BYTES;
    const spaceAt = bytes.indexOf(SPACE, keyAt);
    const [keyLength, valueLength] = [spaceAt - keyAt, end - spaceAt - 1];
    out.writeUInt32LE(1, length);
    out.writeUInt32LE(keyLength, length + 4);
    out.writeUInt32LE(valueLength, length + 8);
    length += HEAD_BYTES;
    length += bytes.copy(out, length, keyAt, spaceAt);
    length += bytes.copy(out, length, spaceAt + 1, end);
    for (; length % 4 !== 0; length++) out[length] = 0;
    at = end + 1;
  }
  return out.subarray(0, length);
}

/** Converts input to UTF-8, because input redirected by a Windows shell may be UTF-16. */
import { TextDecoder } from 'node:util';
import { detectUtf16 } from '../base/secret-text.js';

/** Converts UTF-16 to UTF-8, and leaves any other text unchanged. The first two bytes show the encoding. */
export class Utf8 {
  #first: Buffer | undefined = Buffer.alloc(0);
  #decoder: TextDecoder | undefined;

  push(chunk: Buffer): Buffer {
    if (this.#first === undefined) return this.#decode(chunk);
    const start = Buffer.concat([this.#first, chunk]);
    this.#first = start;
    return start.length < 2 ? Buffer.alloc(0) : this.end();
  }

  /** Returns the bytes that `push` held back because it had fewer than two. */
  end(): Buffer {
    const start = this.#first ?? Buffer.alloc(0);
    this.#first = undefined;
    const encoding = detectUtf16(start);
    this.#decoder = encoding && new TextDecoder(encoding);
    return this.#decode(start);
  }

  #decode(chunk: Buffer): Buffer {
    return this.#decoder ? Buffer.from(this.#decoder.decode(chunk, { stream: true })) : chunk;
  }
}

/** Converts input to UTF-8, because input redirected by a Windows shell may be UTF-16. */
import { TextDecoder } from 'node:util';
import { detectUtf16 } from '../base/secret-text.js';

/** Converts UTF-16 to UTF-8, and leaves any other text unchanged. The first two bytes show the encoding. */
export class Utf8 {
  #first: Buffer | undefined = Buffer.alloc(0);
  #decoder: TextDecoder | undefined;
  readonly #errorOf: (problem: string) => Error;

  /** `errorOf` makes the error that invalid UTF-16 causes. */
  constructor(errorOf: (problem: string) => Error) {
    this.#errorOf = errorOf;
  }

  push(chunk: Buffer): Buffer {
    if (this.#first === undefined) return this.#decode(chunk, true);
    const start = Buffer.concat([this.#first, chunk]);
    this.#first = start.length < 2 ? start : undefined;
    if (this.#first) return Buffer.alloc(0);
    const encoding = detectUtf16(start);
    this.#decoder = encoding && new TextDecoder(encoding, { fatal: true });
    return this.#decode(start, true);
  }

  /** Returns the byte that `push` held back because it had only one. */
  end(): Buffer {
    return this.#decode(this.#first ?? Buffer.alloc(0), false);
  }

  #decode(chunk: Buffer, stream: boolean): Buffer {
    try {
      return this.#decoder ? Buffer.from(this.#decoder.decode(chunk, { stream })) : chunk;
    } catch {
      throw this.#errorOf('the text begins like UTF-16, but is damaged or cut short; save it again, as UTF-8');
    }
  }
}

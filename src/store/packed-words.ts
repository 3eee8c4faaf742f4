/**
 * The words of a request as the kernel hands them over (assembly/front/output.ts): for each a u32 length, its bytes,
 * and padding to a multiple of 4. A request may have four million, whose strings would take the node's thread a second.
 * So one with more than `maxWords` stays packed, and is read in slices or on another thread.
 */
import { pad4 } from '../format/format.js';

/** The steps of a round pay for 2^17 arguments of a script. Such a script is short, and must not wait for a thread. */
export const maxWords = 132_000;
/** A few milliseconds. */
const wordsInRow = 16_384;

export interface Packed {
  readonly bytes: Uint8Array;
  readonly count: number;
}

/** Latin-1 words, one after the other. */
export interface WordStream {
  readonly isDone: boolean;
  /** The next words: fewer than `count` only at the end. */
  take(count: number): readonly string[];
  /** Returns the number of words that it has passed. */
  skip(count: number): number;
}

export class PackedWords implements WordStream {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(packed: Uint8Array) {
    this.#bytes = Buffer.from(packed.buffer, packed.byteOffset, packed.length);
  }

  get isDone(): boolean {
    return this.#at >= this.#bytes.length;
  }

  take(count: number): string[] {
    const words: string[] = [];
    while (words.length < count && !this.isDone) {
      const start = this.#at + 4;
      words.push(this.#bytes.toString('latin1', start, start + this.#pass()));
    }
    return words;
  }

  skip(count: number): number {
    let passed = 0;
    for (; passed < count && !this.isDone; passed++) this.#pass();
    return passed;
  }

  /** Returns the length of the word. */
  #pass(): number {
    const length = this.#bytes.readUInt32LE(this.#at);
    this.#at += 4 + pad4(length);
    return length;
  }
}

export class ListedWords implements WordStream {
  readonly #words: readonly string[];
  #at = 0;

  constructor(words: readonly string[]) {
    this.#words = words;
  }

  get isDone(): boolean {
    return this.#at === this.#words.length;
  }

  take(count: number): readonly string[] {
    return this.#words.slice(this.#at, this.#at + this.skip(count));
  }

  skip(count: number): number {
    const passed = Math.min(count, this.#words.length - this.#at);
    this.#at += passed;
    return passed;
  }
}

/** The next `count` words, or all. `pause` lets other work run between slices. */
export async function takeInSlices(stream: WordStream, pause: () => Promise<void>, count = Infinity) {
  const words: string[] = [];
  for (;;) {
    for (const word of stream.take(Math.min(wordsInRow, count - words.length))) words.push(word);
    if (stream.isDone || words.length === count) return words;
    await pause();
  }
}

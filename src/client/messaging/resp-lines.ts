/** Decodes RESP2 from the lines of a wire, which splits its input at each newline, also inside a string. */
import { Failure } from '../../protocol/resp-client.js';
import type { Word } from '../line-codec.js';

/** A decoded RESP2 value. Status replies are Buffers, like bulk strings. */
export type Frame = Buffer | number | null | Failure | readonly Frame[];

const newline = Buffer.from('\n');

export function encodeRequest(args: readonly Word[]): Buffer {
  const strings = args.map((arg) => Buffer.from(arg));
  const parts = strings.flatMap((bytes) => [Buffer.from(`$${bytes.length}\r\n`), bytes, Buffer.from('\r\n')]);
  return Buffer.concat([Buffer.from(`*${args.length}\r\n`), ...parts]);
}

export class FrameReader {
  readonly #onFrame: (frame: Frame) => void;
  /** The arrays that are not complete, outermost first. */
  readonly #partialArrays: { readonly length: number; readonly elements: Frame[] }[] = [];
  /** The bulk string that is not complete. `receivedBytes` includes line ends. */
  #partialString: { readonly length: number; readonly pieces: Buffer[]; receivedBytes: number } | undefined;

  constructor(onFrame: (frame: Frame) => void) {
    this.#onFrame = onFrame;
  }

  /** Takes a line without its newline. */
  add(line: Buffer): void {
    const string = this.#partialString;
    if (!string) return void this.#addHeader(line.toString('utf8', 0, line.length - 1));
    string.pieces.push(line, newline);
    string.receivedBytes += line.length + 1;
    if (string.receivedBytes < string.length + 2) return;
    this.#partialString = undefined;
    this.#complete(Buffer.concat(string.pieces, string.length));
  }

  #addHeader(header: string): void {
    const [typeMark, text] = [header[0], header.slice(1)];
    const length = Number(text);
    if (typeMark === '-') this.#complete(new Failure(text));
    else if (typeMark === ':') this.#complete(length);
    else if (typeMark !== '$' && typeMark !== '*') this.#complete(Buffer.from(text));
    else if (length < 0) this.#complete(null);
    else if (typeMark === '$') this.#partialString = { length, pieces: [], receivedBytes: 0 };
    else if (length === 0) this.#complete([]);
    else this.#partialArrays.push({ length, elements: [] });
  }

  #complete(frame: Frame): void {
    const array = this.#partialArrays.at(-1);
    if (!array) this.#onFrame(frame);
    else if (array.elements.push(frame) === array.length) this.#complete(this.#partialArrays.pop()!.elements);
  }
}

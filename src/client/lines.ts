/**
 * Splits a stream of chunks into lines. A line within one chunk is a view of that chunk; only a line that spans chunks
 * is copied, once. A line above the limit is discarded as it arrives, so memory use is bounded.
 */
const newline = 10;

interface LineHandlers {
  /** Receives a line without its newline. */
  line(bytes: Buffer): void;
  /** Called when a line above the limit has ended, or the stream has ended within it. Its bytes are lost. */
  tooLong(): void;
}

export class LineSplitter {
  readonly #limit: number;
  readonly #handlers: LineHandlers;
  #pieces: Buffer[] = [];
  #bufferedBytes = 0;
  #isDropping = false;

  /** `limit` is the maximum length of a line in bytes, without its newline. */
  constructor(limit: number, handlers: LineHandlers) {
    this.#limit = limit;
    this.#handlers = handlers;
  }

  push(chunk: Buffer): void {
    let start = 0;
    for (;;) {
      const end = chunk.indexOf(newline, start);
      if (end < 0) break;
      this.#finish(chunk.subarray(start, end));
      start = end + 1;
    }
    if (start < chunk.length) this.#hold(chunk.subarray(start));
  }

  /** Ends the stream. Returns the bytes after the last newline, or undefined if there are none. */
  end(): Buffer | undefined {
    const wasDropping = this.#isDropping;
    const rest = this.#bufferedBytes > 0 && !wasDropping ? Buffer.concat(this.#pieces, this.#bufferedBytes) : undefined;
    this.#clear();
    if (wasDropping) this.#handlers.tooLong();
    return rest;
  }

  #hold(piece: Buffer): void {
    this.#bufferedBytes += piece.length;
    if (this.#bufferedBytes > this.#limit) this.#isDropping = true;
    if (this.#isDropping) this.#pieces = [];
    else this.#pieces.push(piece);
  }

  #finish(lastPiece: Buffer): void {
    if (this.#bufferedBytes === 0 && lastPiece.length <= this.#limit) {
      this.#handlers.line(lastPiece);
      return;
    }
    this.#hold(lastPiece);
    const line = this.#isDropping ? undefined : Buffer.concat(this.#pieces, this.#bufferedBytes);
    this.#clear();
    if (line) this.#handlers.line(line);
    else this.#handlers.tooLong();
  }

  #clear(): void {
    this.#pieces = [];
    this.#bufferedBytes = 0;
    this.#isDropping = false;
  }
}

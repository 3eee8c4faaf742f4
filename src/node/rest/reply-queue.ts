/** Queues the node's RESP2 replies as Latin-1 text. Pieces are taken independently of the node's write boundaries. */

export const pieceBytes = 49_152;

export class ReplyQueue {
  /** The node's writes that are not being consumed yet, and their total size. */
  readonly #chunks: string[] = [];
  #chunkBytes = 0;
  /** The write that is currently being consumed. */
  #text = '';
  #at = 0;
  /** The start of a line whose end has not arrived. */
  #line = '';
  /** Values still expected in the current reply, and bytes (with the line end) in the current bulk string. */
  #missingValues = 0;
  #missingBytes = 0;

  /** The bytes held, excluding an incomplete line, which cannot be taken until the node writes more. */
  get bytes(): number {
    return this.#chunkBytes + this.#text.length;
  }

  get bytesLeftOfWrite(): number {
    return this.#text.length - this.#at;
  }

  get isBetweenReplies(): boolean {
    return this.#missingValues === 0 && this.#missingBytes === 0;
  }

  push(text: string): void {
    const last = this.#chunks.length - 1;
    if (last >= 0 && this.#chunks[last]!.length + text.length < pieceBytes) this.#chunks[last] += text;
    else this.#chunks.push(text);
    this.#chunkBytes += text.length;
  }

  /** Removes and returns the next piece of one reply, or '' if none is ready. Only bulk strings span pieces. */
  take(): string {
    let piece = '';
    while (piece === '' && this.bytes > 0) {
      if (this.#text === '') this.#beginChunk();
      const start = this.#at;
      const isLineCut = this.#scan(start + pieceBytes);
      piece = this.#text.slice(start, this.#at);
      if (isLineCut) this.#line = this.#text.slice(this.#at);
      if (isLineCut || this.bytesLeftOfWrite === 0) [this.#text, this.#at] = ['', 0];
    }
    return piece;
  }

  #beginChunk(): void {
    const chunk = this.#chunks.shift()!;
    this.#chunkBytes -= chunk.length;
    this.#text = this.#line + chunk;
    this.#line = '';
  }

  /** Advances to the end of the reply or text, or to about `limit`. Returns true at an incomplete line. */
  #scan(limit: number): boolean {
    const text = this.#text;
    const stop = Math.min(limit, text.length);
    do {
      const skipped = Math.min(this.#missingBytes, stop - this.#at);
      this.#at += skipped;
      this.#missingBytes -= skipped;
      if (skipped > 0) continue;
      const end = text.indexOf('\n', this.#at);
      if (end < 0) return true;
      const mark = text[this.#at];
      const length = mark === '*' || mark === '$' ? Number(text.slice(this.#at + 1, end - 1)) : -1;
      this.#missingValues = (this.#missingValues || 1) - 1 + (mark === '*' ? Math.max(length, 0) : 0);
      if (mark === '$' && length >= 0) this.#missingBytes = length + 2;
      this.#at = end + 1;
    } while (this.#at < stop && !this.isBetweenReplies);
    return false;
  }

  clear(): void {
    this.#chunks.length = this.#chunkBytes = this.#at = 0;
    this.#text = '';
  }
}

/**
 * Multiplexing: many *virtual connections* of the line protocol on one *shared socket*, which saves system calls.
 *
 * A client begins a socket with the line MULTIPLEX. The node replies OK, and virtual connection 1 is then open. Older
 * releases reply with an error. A virtual connection is a connection in all other respects: it logs in, has a session
 * and a transaction, and counts for the connection limit. Each frame begins with its id, and numbers are decimal.
 *
 *     to the node      `id n`, a newline, n bytes      input. The next unused id opens a connection
 *                      `id n more`, a newline, …       the same, from a client that has `more` bytes without credit
 *                      `id 0`, a newline               the client has closed the connection
 *     to the client    `id reply`                      a reply, or its last part
 *                      `id+part`                       an earlier part of a reply
 *                      `id!n`                          credit for n further bytes of input; n may be negative
 *                      `id.`                           the node has closed the connection
 *
 * Invariants: a connection sends no input beyond its credit, which starts at `windowBytes`. So once connection 1 has
 * logged in, the node never stops reading a shared socket, and no connection waits for another. The socket closes with
 * its last connection.
 */

export const MULTIPLEX_LINE = 'MULTIPLEX\n';
export const windowBytes = 80 * 1024;
/** The most open connections on one socket. */
export const maxVirtualConnections = 256;
export const FrameKind = { reply: ' ', part: '+', credit: '!', closed: '.' } as const;

/** Each number has at most this many digits, so it is a safe integer. */
const maxDigits = 15;
const newline = 10;
const space = 32;
const zero = 48;

export interface FrameHandlers {
  /** Called for each head. Returns false to refuse it. */
  head(id: number, length: number, moreBytes: number): boolean;
  /** Called with the input after the last head, in one or more pieces of the borrowed chunk. */
  input(bytes: Uint8Array, missingBytes: number): void;
}

/** Parses the frames that a client sends. It buffers nothing. */
export class FrameParser {
  readonly #handlers: FrameHandlers;
  /** The numbers of the head so far. The last of them has `#digitCount` digits. */
  readonly #numbers = [0, 0, 0];
  #numberAt = 0;
  #digitCount = 0;
  #missingBytes = 0;

  constructor(handlers: FrameHandlers) {
    this.#handlers = handlers;
  }

  /** Returns false after a malformed or refused head. The parser must not be used again then. */
  push(chunk: Uint8Array): boolean {
    for (let at = 0; at < chunk.length; ) {
      if (this.#missingBytes === 0) {
        if (!this.#addToHead(chunk[at++]!)) return false;
        continue;
      }
      const input = chunk.subarray(at, at + this.#missingBytes);
      this.#missingBytes -= input.length;
      at += input.length;
      this.#handlers.input(input, this.#missingBytes);
    }
    return true;
  }

  #addToHead(byte: number): boolean {
    const numbers = this.#numbers;
    if (byte >= zero && byte < zero + 10) {
      numbers[this.#numberAt] = 10 * numbers[this.#numberAt]! + byte - zero;
      return ++this.#digitCount <= maxDigits;
    }
    if (this.#digitCount === 0) return false;
    this.#digitCount = 0;
    if (byte === space) return ++this.#numberAt < numbers.length;
    if (byte !== newline || this.#numberAt === 0) return false;
    this.#missingBytes = numbers[1]!;
    const isAccepted = this.#handlers.head(numbers[0]!, numbers[1]!, numbers[2]!);
    numbers.fill(0);
    this.#numberAt = 0;
    return isAccepted;
  }
}

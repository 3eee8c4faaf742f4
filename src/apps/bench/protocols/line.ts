/** The line protocol (docs/reference/protocol.md) for the load generator: each reply is a line. */
import type { CodecHost, LoadCodec } from './codec.js';

const NEWLINE = 10;
/** Above this line length, `indexOf` is faster than a loop. */
const SHORT_LINE = 128;

export function lineRequest(key: string, value?: string): Buffer {
  return Buffer.from(value === undefined ? `GET ${key}\n` : `SET ${key} ${value}\n`, 'latin1');
}

export class LineCodec implements LoadCodec {
  failed = 0;
  readonly #host: CodecHost;
  #atLineStart = true;
  #isError = false;

  constructor(host: CodecHost) {
    this.#host = host;
  }

  send(requests: Buffer): void {
    this.#host.write(requests);
  }

  receive(bytes: Buffer, length: number): number {
    let successCount = 0;
    this.failed = 0;
    for (let i = 0; i < length; ) {
      const end = newlineAfter(bytes, i, length);
      if (this.#atLineStart) {
        // E begins ERR, U begins UNKNOWN. No other reply begins with these letters.
        this.#isError = bytes[i] === 69 || bytes[i] === 85;
        if (this.#isError) this.#host.error(bytes.toString('latin1', i, end));
      }
      this.#atLineStart = end < length;
      if (end === length) break;
      if (this.#isError) this.failed++;
      else successCount++;
      i = end + 1;
    }
    return successCount;
  }
}

/** The index of the next newline, or `length` if there is none before that. */
function newlineAfter(bytes: Buffer, start: number, length: number): number {
  const loopEnd = Math.min(length, start + SHORT_LINE);
  for (let i = start; i < loopEnd; i++) if (bytes[i] === NEWLINE) return i;
  const newlineAt = loopEnd === length ? -1 : bytes.indexOf(NEWLINE, loopEnd);
  return newlineAt < 0 || newlineAt > length ? length : newlineAt;
}

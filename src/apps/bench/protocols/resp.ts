/** RESP, the protocol of Redis, for the load generator. It knows the replies of GET and SET, and errors. */
import { respRequest } from '../../../shared/protocol/resp-client.js';
import type { CodecHost, LoadCodec } from './codec.js';

const NEWLINE = 10;
const MINUS = 45;
const BULK = 36;

export function encodeResp(key: string, value?: string): Buffer {
  return Buffer.from(respRequest(value === undefined ? ['GET', key] : ['SET', key, value]), 'latin1');
}

export class RespCodec implements LoadCodec {
  failed = 0;
  readonly #host: CodecHost;
  /** The first byte of the line that is being read; 0 before a line. */
  #type = 0;
  /** The bulk string length parsed from a `$…` line. `#sign` is negative for a nil reply. */
  #bulkLength = 0;
  #sign = 1;
  /** Remaining bytes of the current bulk string, including its CRLF. */
  #remainingBytes = 0;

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
      if (this.#remainingBytes > 0) {
        const step = Math.min(this.#remainingBytes, length - i);
        this.#remainingBytes -= step;
        i += step;
        if (this.#remainingBytes === 0) successCount++;
        continue;
      }
      const byte = bytes[i++]!;
      if (this.#type === 0) this.#beginLine(byte, bytes, i, length);
      else if (byte === NEWLINE) successCount += this.#endLine();
      else if (this.#type === BULK) this.#readLengthDigit(byte);
    }
    return successCount;
  }

  #beginLine(type: number, bytes: Buffer, start: number, length: number): void {
    this.#type = type;
    this.#bulkLength = 0;
    this.#sign = 1;
    if (type !== MINUS) return;
    const end = bytes.indexOf('\r', start);
    this.#host.error(bytes.toString('latin1', start, end < 0 || end > length ? length : end));
  }

  #readLengthDigit(byte: number): void {
    if (byte === MINUS) this.#sign = -1;
    else if (byte >= 48 && byte < 58) this.#bulkLength = this.#bulkLength * 10 + byte - 48;
  }

  /** Ends a line. Returns 1 if it completed a successful reply. */
  #endLine(): number {
    const type = this.#type;
    this.#type = 0;
    if (type === MINUS) {
      this.failed++;
      return 0;
    }
    if (type !== BULK || this.#sign < 0) return 1;
    this.#remainingBytes = this.#bulkLength + 2;
    return 0;
  }
}

/**
 * A byte stream between two threads, over a MessagePort. Each end may have `maximum` bytes under way that the other end
 * has not taken yet, so that a reader that is slow holds back the writer, as with a socket.
 */
import { Duplex } from 'node:stream';
import type { MessagePort } from 'node:worker_threads';

/** A message: bytes, the number of bytes that were taken, or the end of the stream. */
type Message = Uint8Array | number | 'end';

const maximum = 1 << 20;

export class PortStream extends Duplex {
  readonly #port: MessagePort;
  /** Bytes that the other end has not taken yet. */
  #underWay = 0;
  #whenTaken: (() => void) | undefined;
  /** Bytes that arrived and that this end's reader has not asked for yet. */
  #untold = 0;

  /** `allowHalfOpen`: this end goes on to write when the other one has ended. */
  constructor(port: MessagePort, { allowHalfOpen = false } = {}) {
    super({ allowHalfOpen });
    this.#port = port;
    port.on('message', (message: Message) => this.#receive(message));
    port.once('close', () => this.destroy());
  }

  #receive(message: Message): void {
    if (message === 'end') this.push(null);
    else if (typeof message === 'number') {
      this.#underWay -= message;
      const go = this.#underWay < maximum ? this.#whenTaken : undefined;
      if (go) {
        this.#whenTaken = undefined;
        go();
      }
    } else {
      this.#untold += message.length;
      if (this.push(Buffer.from(message.buffer, message.byteOffset, message.length))) this._read();
    }
  }

  override _read(): void {
    if (this.#untold === 0) return;
    this.#port.postMessage(this.#untold);
    this.#untold = 0;
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, taken: () => void): void {
    this.#underWay += chunk.length;
    // A message carries the whole memory behind its bytes, and that of a short Buffer is shared with others.
    this.#port.postMessage(chunk.length === chunk.buffer.byteLength ? chunk : new Uint8Array(chunk));
    if (this.#underWay < maximum) taken();
    else this.#whenTaken = taken;
  }

  override _final(ended: () => void): void {
    this.#port.postMessage('end');
    ended();
  }

  override _destroy(error: Error | null, destroyed: (error: Error | null) => void): void {
    this.#port.close();
    destroyed(error);
  }
}

/**
 * A byte stream between two threads, over a MessagePort. Each end may have `windowBytes` in flight that the other end
 * has not consumed yet, so a slow reader applies backpressure to the writer, as with a socket.
 */
import { Duplex } from 'node:stream';
import type { MessagePort } from 'node:worker_threads';

/** A message: bytes, the number of bytes that were consumed, or the end of the stream. */
type Message = Uint8Array | number | 'end';

const windowBytes = 1 << 20;

export class PortStream extends Duplex {
  readonly #port: MessagePort;
  /** Bytes that the other end has not consumed yet. */
  #inFlight = 0;
  #onDrain: (() => void) | undefined;
  /** Bytes that arrived and that this end's reader has not asked for yet. */
  #unacknowledged = 0;

  /** With `allowHalfOpen`, this end can still write after the other has ended. */
  constructor(port: MessagePort, { allowHalfOpen = false } = {}) {
    super({ allowHalfOpen });
    this.#port = port;
    port.on('message', (message: Message) => this.#receive(message));
    port.once('close', () => this.destroy());
  }

  #receive(message: Message): void {
    if (message === 'end') this.push(null);
    else if (typeof message === 'number') {
      this.#inFlight -= message;
      const resume = this.#inFlight < windowBytes ? this.#onDrain : undefined;
      if (resume) {
        this.#onDrain = undefined;
        resume();
      }
    } else {
      this.#unacknowledged += message.length;
      if (this.push(Buffer.from(message.buffer, message.byteOffset, message.length))) this._read();
    }
  }

  override _read(): void {
    if (this.#unacknowledged === 0) return;
    this.#port.postMessage(this.#unacknowledged);
    this.#unacknowledged = 0;
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.#inFlight += chunk.length;
    // postMessage clones the whole underlying ArrayBuffer, so copy a pooled Buffer's own bytes first.
    this.#port.postMessage(chunk.length === chunk.buffer.byteLength ? chunk : new Uint8Array(chunk));
    if (this.#inFlight < windowBytes) done();
    else this.#onDrain = done;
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

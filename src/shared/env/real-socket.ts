/**
 * The interface `Socket` over node:net and node:tls.
 *
 * Every command and every reply passes through this code, and a Node.js stream costs more than a short chunk itself. So
 *
 * - reads and writes bypass the stream while it has no buffered data (socket-handle.ts);
 * - writes through the stream have no callback, for which it would queue a tick. After a write that the system does not
 *   take at once, an empty write with a callback reports when all writes before it are complete.
 *
 * node:tls encrypts a write at once, which copies the bytes, but reports it as done only in the next round of the event
 * loop. Until then it keeps references to what is written after it. So this code copies those later writes, and a few
 * bytes in flight do not count as queued. A write that exceeds MAX_BYTES_IN_FLIGHT does get a callback, which is
 * cheaper than an extra empty write.
 */
import type { Socket as NetSocket } from 'node:net';
import type { Encryption, Socket, SocketHandlers } from './env.js';
import { descriptorOf, inFlightOf, isFullRead, readDirectly, setReading, writeDirectly } from './socket-handle.js';

const EMPTY_BYTES = Buffer.alloc(0);
/** Bytes that an encrypted socket may have in flight without counting as queued. */
const MAX_BYTES_IN_FLIGHT = 16_384;
/** Scratch buffer for encoding short texts, shared by all sockets of a thread. */
const shortTextBuffer = Buffer.allocUnsafeSlow(16_384);

export class RealSocket implements Socket {
  readonly remote: string;
  /** Set once, after the TLS handshake, so that the peer cannot change its identity later. */
  encryption: Encryption | undefined;
  readonly #socket: NetSocket;
  #handlers: SocketHandlers | undefined;
  #error: Error | undefined;
  /** Whether a write callback is pending that fires once the operating system has accepted the queued bytes. */
  #awaitsDrain = false;
  /** Whether `end` or `destroy` was called: nothing more may be written. */
  #ended = false;
  #destroyed = false;
  /** The file descriptor. Set after the first read, when the socket is connected and its use of TLS is decided. */
  #descriptor: number | undefined;
  /** Whether the last read filled the buffer. `pause` stops reading only then, as a stopped socket misses a close. */
  #hasMoreInput = false;
  #isStopped = false;
  readonly #onWritten = (): void => {
    if (this.#destroyed || !this.#awaitsDrain) return;
    const drained = this.queued === 0;
    // After `end`, do not wait again: its own callback fires once all bytes are written.
    if (!drained && this.#ended) return;
    this.#awaitsDrain = false;
    if (drained) this.#handlers?.drain();
    else this.#awaitDrain();
  };

  readonly #onEnd = (): void => {
    if (!this.#destroyed) this.#handlers?.end();
  };
  readonly #onData = (bytes: Buffer): void => {
    this.#hasMoreInput = isFullRead(bytes);
    if (!this.#destroyed) this.#handlers?.data(bytes);
    if (this.#descriptor !== undefined || !this.#handlers) return;
    this.#descriptor = descriptorOf(this.#socket);
    readDirectly(this.#socket, this.#onBorrowed);
  };
  readonly #onBorrowed = (bytes: Buffer): void => {
    this.#hasMoreInput = isFullRead(bytes);
    this.#handlers?.data(this.#handlers.borrows ? bytes : Buffer.from(bytes));
  };

  constructor(socket: NetSocket, remote: string, encryption?: Encryption) {
    this.#socket = socket;
    this.remote = remote;
    this.encryption = encryption;
    socket.on('error', (error) => {
      this.#error ??= error;
      // node:tls reports an error after the handshake, such as a damaged record, without closing the socket.
      socket.destroy();
    });
    socket.on('close', () => {
      this.#destroyed = true;
      this.#handlers?.close(this.#error);
    });
  }

  get queued(): number {
    const bufferedBytes = this.#socket.writableLength;
    return this.encryption && bufferedBytes <= MAX_BYTES_IN_FLIGHT ? 0 : bufferedBytes;
  }

  get inFlight(): number | undefined {
    return inFlightOf(this.#socket);
  }

  write(bytes: Uint8Array): void {
    if (this.#ended) return;
    if (this.encryption) {
      this.#writeEncrypted(bytes);
      return;
    }
    this.#socket.write(bytes);
    this.#awaitDrain();
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    const socket = this.#socket;
    if (this.#ended || socket.destroyed) return;
    if (this.encryption) {
      this.#writeEncrypted(bytes.subarray(start, end));
      return;
    }
    const descriptor = socket.writableLength === 0 ? (this.#descriptor ?? -1) : -1;
    const rest = descriptor < 0 ? start : start + writeDirectly(descriptor, bytes, start, end);
    if (rest < end) this.write(Buffer.from(bytes.subarray(rest, end)));
  }

  #writeEncrypted(bytes: Uint8Array): void {
    // Skip empty writes. They leave the stream busy with `writableLength` 0, so the next write would not be copied.
    if (bytes.length === 0) return;
    const bufferedBytes = this.#socket.writableLength;
    const bytesToWrite = bufferedBytes > 0 || this.#awaitsDrain ? Buffer.from(bytes) : bytes;
    if (this.#awaitsDrain || bufferedBytes + bytes.length <= MAX_BYTES_IN_FLIGHT) {
      this.#socket.write(bytesToWrite);
      return;
    }
    this.#awaitsDrain = true;
    this.#socket.write(bytesToWrite, this.#onWritten);
  }

  writeLatin1(text: string): void {
    if (text.length > shortTextBuffer.length) this.write(Buffer.from(text, 'latin1'));
    else this.writeCopy(shortTextBuffer, 0, shortTextBuffer.write(text, 'latin1'));
  }

  /** If bytes are queued, makes an empty write whose callback fires once they have all been written. */
  #awaitDrain(): void {
    if (this.#awaitsDrain || this.#ended || this.queued === 0) return;
    this.#awaitsDrain = true;
    this.#socket.write(EMPTY_BYTES, this.#onWritten);
  }

  pause(): void {
    this.#socket.pause();
    if (this.#hasMoreInput && !this.encryption) this.#setStopped(true);
  }

  resume(): void {
    this.#socket.resume();
    this.#setStopped(false);
  }

  #setStopped(isStopped: boolean): void {
    if (this.#isStopped !== isStopped) setReading(this.#socket, !isStopped);
    this.#isStopped = isStopped;
  }

  end(): void {
    if (this.#ended) return;
    this.#ended = true;
    if (this.#awaitsDrain) this.#socket.end(this.#onWritten);
    else this.#socket.end();
  }

  destroy(): void {
    this.#ended = true;
    this.#destroyed = true;
    this.#socket.destroy();
  }

  on(handlers: SocketHandlers): void {
    const first = this.#handlers === undefined;
    this.#handlers = handlers;
    if (!first) return;
    this.#socket.on('end', this.#onEnd);
    // This must come last, because it starts the flow of data.
    this.#socket.on('data', this.#onData);
  }

  /** Detaches and returns the underlying socket, putting `first` back into its input. No more handlers are called. */
  release(first: Uint8Array): NetSocket {
    const socket = this.#socket;
    this.#handlers = undefined;
    this.#setStopped(false);
    socket.pause();
    socket.off('data', this.#onData);
    socket.off('end', this.#onEnd);
    socket.unshift(first);
    return socket;
  }
}

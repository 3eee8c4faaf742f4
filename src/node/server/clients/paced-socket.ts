/** A socket wrapper that sends long output in parts as the client reads. Later writes queue behind that output. */

import type { Socket, SocketHandlers } from '../../../shared/env/env.js';
import type { Allocation } from './memory/pool.js';

const maxWriteBytes = 128 * 1024;
/** After writing this many bytes to one client, the node yields to other clients. */
const bytesPerSlice = 4 * 1024 ** 2;

interface PendingChunk {
  readonly bytes: Uint8Array;
  /** The chunk's memory allocation. Undefined for short output, which counts as queued. */
  readonly allocation: Allocation | undefined;
}

export class PacedSocket implements Socket {
  readonly #socket: Socket;
  #shortOutputBytes = 0;
  /**
   * The chunks by sequence number, starting at `#firstChunkNumber`. `#writtenBytes` bytes of the first chunk are
   * written.
   */
  readonly #pendingChunks = new Map<number, PendingChunk>();
  #firstChunkNumber = 0;
  #writtenBytes = 0;
  #isEnded = false;

  constructor(socket: Socket) {
    this.#socket = socket;
  }

  get remote(): string {
    return this.#socket.remote;
  }

  get encryption(): Socket['encryption'] {
    return this.#socket.encryption;
  }

  /** The queued bytes, excluding pending long chunks. */
  get queued(): number {
    return this.#socket.queued + this.#shortOutputBytes;
  }

  get isOutputHeld(): boolean | undefined {
    return this.#socket.isOutputHeld;
  }

  get inFlight(): number | undefined {
    return this.#socket.inFlight;
  }

  /** The bytes of the first pending chunk that have been written. The chunk stays fully charged until it is done. */
  get startedBytes(): number {
    return this.#writtenBytes;
  }

  get isBusy(): boolean {
    return this.#pendingChunks.size > 0;
  }

  /** Whether output waits for the client, and not for the node. */
  get isBlocked(): boolean {
    return this.#socket.queued > 0;
  }

  add(bytes: Uint8Array, allocation?: Allocation): void {
    this.#pendingChunks.set(this.#firstChunkNumber + this.#pendingChunks.size, { bytes, allocation });
    if (allocation) allocation.pool.share(allocation, bytes, 1);
    else this.#shortOutputBytes += bytes.length;
  }

  write(bytes: Uint8Array): void {
    if (this.isBusy) this.add(bytes);
    else this.#socket.write(bytes);
  }

  writeCopy(bytes: Uint8Array, start: number, end: number): void {
    if (this.isBusy) this.add(Buffer.from(bytes.subarray(start, end)));
    else this.#socket.writeCopy(bytes, start, end);
  }

  writeLatin1(text: string): void {
    if (this.isBusy) this.add(Buffer.from(text, 'latin1'));
    else this.#socket.writeLatin1(text);
  }

  /** Writes as much as the socket takes. Returns false if it stopped early, in which case no `drain` will follow. */
  pump(): boolean {
    for (let sliceBytes = 0; this.isBusy && !this.isBlocked; ) {
      if (sliceBytes >= bytesPerSlice) return false;
      const { bytes } = this.#pendingChunks.get(this.#firstChunkNumber)!;
      const piece = bytes.subarray(this.#writtenBytes, this.#writtenBytes + maxWriteBytes);
      this.#socket.write(piece);
      this.#writtenBytes += piece.length;
      sliceBytes += piece.length + 1_024;
      if (this.#writtenBytes === bytes.length) this.#shift();
    }
    if (this.#isEnded && !this.isBusy) this.#socket.end();
    return true;
  }

  #shift(): void {
    const { bytes, allocation } = this.#pendingChunks.get(this.#firstChunkNumber)!;
    this.#pendingChunks.delete(this.#firstChunkNumber++);
    this.#writtenBytes = 0;
    if (allocation) allocation.pool.share(allocation, bytes, -1);
    else this.#shortOutputBytes -= bytes.length;
  }

  clear(): void {
    while (this.isBusy) this.#shift();
  }

  pause(): void {
    this.#socket.pause();
  }

  reportProgress(): void {
    this.#socket.reportProgress?.();
  }

  resume(): void {
    this.#socket.resume();
  }

  end(): void {
    this.#isEnded = true;
    if (!this.isBusy) this.#socket.end();
  }

  destroy(): void {
    this.clear();
    this.#socket.destroy();
  }

  on(handlers: SocketHandlers): void {
    this.#socket.on(handlers);
  }
}

/**
 * The outgoing messages of one link, in two classes: *urgent* (votes, heartbeats, responses, reads) and *bulk*
 * (appends, forwards, snapshot offers and chunks, peer requests and responses). Urgent ones go first, even between the
 * pieces of a bulk message, so 32 MiB of entries do not delay a heartbeat. Each class keeps its order: no append
 * overtakes an append, no forward a forward.
 *
 * The queue keeps at most about WINDOW_BYTES buffered in the socket, because an urgent message can
 * overtake what waits here, but not what waits in the socket. Each `pump` call makes one write. `pump` runs again when
 * more messages are flushed, or when the socket has drained. If the system took the whole write at once, there is no
 * drain event, so the queue schedules the next pump itself.
 */

import { assert } from '../../shared/base/assert.js';
import { Fifo } from '../../shared/base/fifo.js';
import type { Socket } from '../../shared/env/env.js';
import type { Crc32c } from '../log/types.js';
import { firstOffset, packMessage, pieceOf, rawBytes } from './codec.js';
import { FrameFlag, FrameKind, FrameWriter, MAX_BODY_BYTES } from './frame.js';
import type { PeerMessage } from './types.js';

/** Limit for the unsent bytes buffered in the socket. The last frame written may exceed it. */
const WINDOW_BYTES = 262_144;
const BULK_TYPES: ReadonlySet<PeerMessage['type']> = new Set([
  'append',
  'forward',
  'snapshotChunk',
  'snapshotOffer',
  'peerRequest',
  'peerResponse',
]);
/** Size limits of the bulk and urgent queues. The last message accepted may exceed the limit. */
const MAX_BULK_BYTES = 33_554_432;
const MAX_URGENT_BYTES = 1_048_576;
/** Overhead charged per message, in addition to its raw bytes. */
const MESSAGE_BYTES = 64;

const SINGLE_FRAME = FrameFlag.first | FrameFlag.last;
const NO_CONTROL = Object.assign(new Uint8Array(0), { start: 0, end: 0 });

/** The waiting messages of one class, and their total size. */
class MessageClass {
  readonly #messages = new Fifo<PeerMessage>();
  bytes = 0;

  get head(): PeerMessage | undefined {
    return this.#messages.first;
  }

  push(message: PeerMessage): void {
    this.#messages.push(message);
    this.bytes += sizeOf(message);
  }

  shift(): void {
    this.bytes -= sizeOf(this.#messages.shift()!);
  }
}

export class SendQueue {
  readonly #writer: FrameWriter;
  readonly #socket: Socket;
  readonly #urgent = new MessageClass();
  readonly #bulk = new MessageClass();
  /** Progress of the first bulk message. The next byte to send is at `#pieceOffset` in its piece `#pieceIndex`. */
  #bulkStarted = false;
  #totalBytes = 0;
  #sentBytes = 0;
  #pieceIndex = 0;
  #pieceOffset = 0;
  /** Number of bytes given to the socket so far. */
  #bytesWrittenToSocket = 0;
  readonly #defer: (pump: () => void) => void;
  #isPumpScheduled = false;
  readonly #pumpAgain = (): void => {
    this.#isPumpScheduled = false;
    this.pump();
  };

  /**
   * `defer` must schedule its callback for after the current event loop iteration, and skip it if the link has closed.
   */
  constructor(socket: Socket, crc32c: Crc32c, defer: (pump: () => void) => void) {
    this.#socket = socket;
    this.#defer = defer;
    this.#writer = new FrameWriter(crc32c);
  }

  /** Bytes still queued in the socket. `drained` is the total that the socket has already sent. */
  get undrained(): number {
    return this.#socket.queued;
  }

  get drained(): number {
    return this.#bytesWrittenToSocket - this.#socket.queued;
  }

  /** Queues a message. Drops it and returns false if its queue (urgent or bulk) is full. */
  push(message: PeerMessage): boolean {
    const bulk = BULK_TYPES.has(message.type);
    const fifo = bulk ? this.#bulk : this.#urgent;
    if (fifo.bytes >= (bulk ? MAX_BULK_BYTES : MAX_URGENT_BYTES)) return false;
    fifo.push(message);
    return true;
  }

  /**
   * Writes a frame of the link itself (hello, refusal, ping, pong). It leaves with the next `pump`, before any message.
   */
  control(kind: FrameKind, control: Uint8Array): void {
    this.#writer.frame(kind, SINGLE_FRAME, 0, 0, control);
  }

  greet(bytes: Uint8Array): void {
    this.#writer.raw(bytes);
  }

  /** Gives the socket as much as the window allows, in one write. */
  pump(): void {
    const writer = this.#writer;
    const availableBytes = WINDOW_BYTES - this.#socket.queued;
    while (writer.pending < availableBytes && this.#writeNextFrame());
    if (writer.pending === 0) return;
    this.#bytesWrittenToSocket += writer.pending;
    writer.sendTo(this.#socket);
    const hasMore = this.#urgent.head !== undefined || this.#bulk.head !== undefined;
    if (!hasMore || this.#isPumpScheduled || this.#socket.queued > 0) return;
    this.#isPumpScheduled = true;
    this.#defer(this.#pumpAgain);
  }

  /** Writes the next frame. Returns false if no message waits. */
  #writeNextFrame(): boolean {
    const message = this.#urgent.head;
    if (message === undefined) return this.#writeNextBulkFrame();
    assert(rawBytes(message) === 0, 'send queue: an urgent message would lose its raw bytes');
    const control = packMessage(message);
    this.#writer.frame(FrameKind[message.type], SINGLE_FRAME, 0, 0, control, control.start, control.end);
    this.#urgent.shift();
    return true;
  }

  #writeNextBulkFrame(): boolean {
    const message = this.#bulk.head;
    if (message === undefined) return false;
    const isFirstFrame = !this.#bulkStarted;
    if (isFirstFrame) this.#beginBulk(message);
    const kind = FrameKind[message.type];
    const control = isFirstFrame ? packMessage(message) : NO_CONTROL;
    const length = Math.min(this.#totalBytes - this.#sentBytes, MAX_BODY_BYTES - (control.end - control.start));
    const isLastFrame = this.#sentBytes + length === this.#totalBytes;
    const flags = (isFirstFrame ? FrameFlag.first : 0) | (isLastFrame ? FrameFlag.last : 0);
    this.#writer.frame(kind, flags, this.#totalBytes, length, control, control.start, control.end);
    this.#writePieces(message, length);
    if (isLastFrame) {
      this.#bulkStarted = false;
      this.#bulk.shift();
    }
    return true;
  }

  #beginBulk(message: PeerMessage): void {
    this.#bulkStarted = true;
    this.#totalBytes = rawBytes(message);
    this.#sentBytes = 0;
    this.#pieceIndex = 0;
    this.#pieceOffset = firstOffset(message);
  }

  /** Writes the message's next `length` raw bytes, which may span several of its buffers. */
  #writePieces(message: PeerMessage, length: number): void {
    let bytesLeft = length;
    while (bytesLeft > 0) {
      const piece = pieceOf(message, this.#pieceIndex);
      const to = Math.min(piece.length, this.#pieceOffset + bytesLeft);
      this.#writer.raw(piece, this.#pieceOffset, to);
      bytesLeft -= to - this.#pieceOffset;
      this.#pieceOffset = to;
      if (to === piece.length) {
        this.#pieceIndex++;
        this.#pieceOffset = 0;
      }
    }
    this.#sentBytes += length;
  }
}

function sizeOf(message: PeerMessage): number {
  return MESSAGE_BYTES + rawBytes(message);
}

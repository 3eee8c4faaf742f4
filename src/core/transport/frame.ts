/**
 * Frames: the format of everything that a link between two nodes carries after the greeting.
 *
 * Each side begins with a greeting of five bytes:
 *
 * ```
 *  0  4 B  PEER_MAGIC 0xd1 "DST"
 *  4  u8   version of the peer protocol: 1
 * ```
 *
 * Then it sends frames, in little-endian order:
 *
 * ```
 *  0  u32  CRC32C of bytes 4 … 15 and the control part
 *  4  u32  bytes of this frame after its header: the control part, then raw bytes (at most 65,520)
 *  8  u32  raw bytes of the whole message
 * 12  u16  bytes of the control part
 * 14  u8   kind
 * 15  u8   flags: 1 first, 2 last
 * 16  control part, raw bytes
 * ```
 *
 * A message is one frame (first and last), or several frames of the same kind and total, of which only the first has a
 * control part. Single-frame messages may be interleaved with the frames of a longer message, so that a heartbeat need
 * not wait for 32 MiB of entries. At most one message at a time is split.
 *
 * The CRC covers only what no other checksum covers. The raw bytes are records, payloads and parts of snapshots, and
 * each of these has its own CRC. The greeting, the frame header and the kinds `hello` and `refusal` are the same in
 * every version, so a node of any version can tell any other why it refuses the link.
 */

import { getU32, putU32 } from '../../shared/base/bytes.js';
import type { Socket } from '../../shared/env/env.js';
import { PEER_MAGIC } from '../../shared/protocol/connections/sniff.js';
import type { Crc32c } from '../log/types.js';

export { PEER_MAGIC };

export const PROTOCOL_VERSION = 1;
export const GREETING_BYTES = 5;
export const FRAME_HEADER_BYTES = 16;
/** Maximum size of a frame's body, so that a whole frame is at most 64 KiB. */
export const MAX_BODY_BYTES = 65_520;
/** Maximum raw bytes of a message. */
export const MAX_MESSAGE_BYTES = 67_108_864;

export const FrameOffset = { crc: 0, body: 4, total: 8, control: 12, kind: 14, flags: 15 } as const;
export const FrameFlag = { first: 1, last: 2 } as const;

/** Kinds of frames. Kinds 1 to 15 belong to the link itself, kinds from 16 on carry the node's messages. */
export const FrameKind = {
  hello: 1,
  refusal: 2,
  ping: 3,
  pong: 4,
  vote: 16,
  voteResponse: 17,
  append: 18,
  appendResponse: 19,
  heartbeat: 20,
  heartbeatResponse: 21,
  readIndex: 22,
  readIndexResponse: 23,
  forward: 24,
  timeoutNow: 25,
  cleared: 26,
  snapshotOffer: 27,
  snapshotRequest: 28,
  snapshotChunk: 29,
  snapshotDone: 30,
  freeSpace: 31,
  state: 32,
  rebuild: 33,
  peerRequest: 34,
  peerResponse: 35,
} as const;
export type FrameKind = (typeof FrameKind)[keyof typeof FrameKind];

export function greeting(): Uint8Array {
  return Uint8Array.of(...PEER_MAGIC, PROTOCOL_VERSION);
}

/**
 * An error after which the link must be closed. `code`: `stranger` (the other end does not speak the peer protocol),
 * `version` (it speaks another version of the protocol) or `malformed`.
 */
export class FrameError extends Error {
  readonly code: 'stranger' | 'version' | 'malformed';
  constructor(code: 'stranger' | 'version' | 'malformed', message: string) {
    super(message);
    this.code = code;
  }
}

/** Initial size of a writer's buffer, which doubles when it is too small. */
const SLAB_BYTES = 65_536;

/** Writes frames one after another into a buffer, so that all frames of a loop iteration leave in one write. */
export class FrameWriter {
  readonly #crc32c: Crc32c;
  #slab: Buffer = Buffer.alloc(0);
  #pendingBytes = 0;

  constructor(crc32c: Crc32c) {
    this.#crc32c = crc32c;
  }

  /** Number of bytes that are written but not sent. */
  get pending(): number {
    return this.#pendingBytes;
  }

  /** Appends the range [from, to) of `bytes` to the buffer, without framing. */
  raw(bytes: Uint8Array, from = 0, to = bytes.length): void {
    this.#reserve(to - from);
    this.#slab.set(from === 0 && to === bytes.length ? bytes : bytes.subarray(from, to), this.#pendingBytes);
    this.#pendingBytes += to - from;
  }

  /**
   * Writes a frame's header and its control part, the bytes of `control` from `from` to `to`. The caller must
   * write `rawBytes` raw bytes next.
   */
  frame(
    kind: FrameKind,
    flags: number,
    totalRawBytes: number,
    rawBytes: number,
    control: Uint8Array,
    from = 0,
    to = control.length,
  ): void {
    const controlBytes = to - from;
    const head = FRAME_HEADER_BYTES + controlBytes;
    this.#reserve(head + rawBytes);
    const slab = this.#slab;
    const at = this.#pendingBytes;
    putU32(slab, at + FrameOffset.body, controlBytes + rawBytes);
    putU32(slab, at + FrameOffset.total, totalRawBytes);
    slab[at + FrameOffset.control] = controlBytes & 0xff;
    slab[at + FrameOffset.control + 1] = controlBytes >>> 8;
    slab[at + FrameOffset.kind] = kind;
    slab[at + FrameOffset.flags] = flags;
    for (let i = 0; i < controlBytes; i++) slab[at + FRAME_HEADER_BYTES + i] = control[from + i]!;
    putU32(slab, at + FrameOffset.crc, this.#crc32c(slab, 0, at + FrameOffset.body, at + head));
    this.#pendingBytes = at + head;
  }

  /** Sends everything that was written since the last call. */
  sendTo(socket: Pick<Socket, 'writeCopy'>): void {
    const end = this.#pendingBytes;
    this.#pendingBytes = 0;
    socket.writeCopy(this.#slab, 0, end);
  }

  /** Makes room for `bytes` more bytes, moving the pending bytes to a larger buffer if necessary. */
  #reserve(bytes: number): void {
    if (this.#pendingBytes + bytes <= this.#slab.length) return;
    let length = Math.max(SLAB_BYTES, this.#slab.length);
    while (length < this.pending + bytes) length *= 2;
    // No need to zero the memory: every byte is written before it is sent.
    const slab = Buffer.allocUnsafeSlow(length);
    slab.set(this.#slab.subarray(0, this.#pendingBytes));
    this.#slab = slab;
  }
}

/** Receives the raw bytes of an incoming message. */
export interface Body {
  /**
   * Consumes the next bytes, from `from` to `to`. Throws FrameError or ControlError if the message is
   * damaged.
   */
  push(bytes: Uint8Array, from: number, to: number): void;
  /** Called when all bytes have arrived. */
  finish(): void;
}

interface FrameReceiver {
  /** Whether a frame of this kind is allowed now. Called before any memory is allocated for the frame. */
  accepts(kind: number): boolean;
  /**
   * Called when a message begins. Its control part is the range [from, to) of `bytes`, valid only during the call.
   * `total` is its raw byte count, already checked against the size limit. Returns the `Body` for the raw bytes, or
   * undefined if the message has none and is fully handled.
   */
  begin(kind: FrameKind, bytes: Uint8Array, from: number, to: number, totalRawBytes: number): Body | undefined;
}

/** A message that is arriving. */
interface IncomingMessage {
  readonly kind: number;
  readonly body: Body;
  readonly total: number;
  received: number;
}

/**
 * Splits the bytes of a link into messages, in whatever chunks they arrive. It holds at most one header with its
 * control part (64 KiB) and the bodies of two messages: a multi-frame message, and an interleaved single-frame message
 * of at most 64 KiB.
 */
export class FrameReader {
  readonly #crc32c: Crc32c;
  readonly #receiver: FrameReceiver;
  readonly #maxMessageBytes: number;
  #greetingBytesRead = 0;
  /** Buffers a partly received frame header and its control part. */
  #head = new Uint8Array(FRAME_HEADER_BYTES);
  #headBytes = 0;
  /** The multi-frame message in progress, if any, and the message that the current frame belongs to. */
  #splitMessage: IncomingMessage | undefined;
  #currentMessage: IncomingMessage | undefined;
  #isLastFrame = false;
  #rawBytesLeft = 0;

  constructor(crc32c: Crc32c, receiver: FrameReceiver, maxMessageBytes: number) {
    this.#crc32c = crc32c;
    this.#receiver = receiver;
    this.#maxMessageBytes = maxMessageBytes;
  }

  /**
   * Parses the next chunk. If it throws FrameError or ControlError, the caller must close the link and drop this
   * reader.
   */
  push(chunk: Uint8Array): void {
    let at = this.#greetingBytesRead < GREETING_BYTES ? this.#readGreeting(chunk) : 0;
    while (at < chunk.length) {
      if (this.#currentMessage !== undefined) at = this.#takeRaw(this.#currentMessage, chunk, at);
      else if (this.#headBytes > 0 || !hasWholeHead(chunk, at)) at = this.#takeHead(chunk, at);
      else {
        const end = headEnd(chunk, at);
        this.#begin(chunk, at, end);
        at = end;
      }
    }
  }

  #readGreeting(chunk: Uint8Array): number {
    let at = 0;
    while (at < chunk.length && this.#greetingBytesRead < GREETING_BYTES) {
      const byte = chunk[at++]!;
      const greetingOffset = this.#greetingBytesRead++;
      if (greetingOffset < PEER_MAGIC.length) {
        if (byte !== PEER_MAGIC[greetingOffset])
          throw new FrameError('stranger', 'the other end does not speak the peer protocol');
      } else if (byte !== PROTOCOL_VERSION) {
        throw new FrameError(
          'version',
          `the other end speaks version ${byte} of the peer protocol, not ${PROTOCOL_VERSION}`,
        );
      }
    }
    return at;
  }

  /** Buffers a frame header and control part that span several chunks. Returns the new offset in `chunk`. */
  #takeHead(chunk: Uint8Array, at: number): number {
    const head = this.#head;
    const missingBytes = head.length - this.#headBytes;
    const end = Math.min(at + missingBytes, chunk.length);
    head.set(chunk.subarray(at, end), this.#headBytes);
    this.#headBytes += end - at;
    if (this.#headBytes < head.length) return end;
    const headLength = headEnd(head, 0);
    if (headLength > head.length) {
      this.#head = new Uint8Array(headLength);
      this.#head.set(head);
      return end;
    }
    this.#head = new Uint8Array(FRAME_HEADER_BYTES);
    this.#headBytes = 0;
    this.#begin(head, 0, head.length);
    return end;
  }

  /** Handles a complete header with its control part. */
  #begin(bytes: Uint8Array, from: number, to: number): void {
    if (this.#crc32c(bytes, 0, from + FrameOffset.body, to) >>> 0 !== getU32(bytes, from + FrameOffset.crc)) {
      throw malformed('the CRC of a frame does not match');
    }
    const controlBytes = to - from - FRAME_HEADER_BYTES;
    const bodyBytes = getU32(bytes, from + FrameOffset.body);
    const kind = bytes[from + FrameOffset.kind]!;
    const flags = bytes[from + FrameOffset.flags]!;
    if (bodyBytes < controlBytes || bodyBytes > MAX_BODY_BYTES) throw malformed(`frame of ${bodyBytes} bytes`);
    if (!this.#receiver.accepts(kind)) throw malformed(`frame of kind ${kind}`);
    if (flags > 3) throw malformed(`flags ${flags}`);
    this.#rawBytesLeft = bodyBytes - controlBytes;
    this.#isLastFrame = (flags & FrameFlag.last) !== 0;
    const totalRawBytes = getU32(bytes, from + FrameOffset.total);
    const message =
      (flags & FrameFlag.first) !== 0
        ? this.#beginMessage(kind, bytes, from + FRAME_HEADER_BYTES, to, totalRawBytes)
        : this.#continueMessage(kind, controlBytes, totalRawBytes);
    this.#currentMessage = message;
    if (message !== undefined && this.#rawBytesLeft === 0) this.#frameDone(message);
  }

  #beginMessage(
    kind: number,
    bytes: Uint8Array,
    from: number,
    to: number,
    totalRawBytes: number,
  ): IncomingMessage | undefined {
    if (totalRawBytes > this.#maxMessageBytes)
      throw malformed(`message of ${totalRawBytes} bytes, more than ${this.#maxMessageBytes}`);
    if (!this.#isLastFrame && this.#splitMessage !== undefined) throw malformed('two messages in pieces');
    this.#checkLength(this.#rawBytesLeft, totalRawBytes);
    const body = this.#receiver.begin(kind as FrameKind, bytes, from, to, totalRawBytes);
    if (body === undefined) return undefined;
    const message = { kind, body, total: totalRawBytes, received: 0 };
    if (!this.#isLastFrame) this.#splitMessage = message;
    return message;
  }

  /**
   * Checks a frame against the message's announced length. `receivedBytes` counts the raw bytes up to the end of this
   * frame.
   */
  #checkLength(receivedBytes: number, totalRawBytes: number): void {
    if (receivedBytes > totalRawBytes || this.#isLastFrame !== (receivedBytes === totalRawBytes))
      throw malformed('a message does not have the announced length');
  }

  #continueMessage(kind: number, controlBytes: number, totalRawBytes: number): IncomingMessage {
    const splitMessage = this.#splitMessage;
    if (
      splitMessage === undefined ||
      splitMessage.kind !== kind ||
      splitMessage.total !== totalRawBytes ||
      controlBytes > 0
    ) {
      throw malformed('a piece that belongs to no message');
    }
    if (this.#rawBytesLeft === 0) throw malformed('an empty piece');
    this.#checkLength(splitMessage.received + this.#rawBytesLeft, totalRawBytes);
    return splitMessage;
  }

  #takeRaw(message: IncomingMessage, chunk: Uint8Array, at: number): number {
    const end = Math.min(at + this.#rawBytesLeft, chunk.length);
    message.body.push(chunk, at, end);
    message.received += end - at;
    this.#rawBytesLeft -= end - at;
    if (this.#rawBytesLeft === 0) this.#frameDone(message);
    return end;
  }

  #frameDone(message: IncomingMessage): void {
    this.#currentMessage = undefined;
    if (!this.#isLastFrame) return;
    if (message === this.#splitMessage) this.#splitMessage = undefined;
    message.body.finish();
  }
}

function malformed(problem: string): FrameError {
  return new FrameError('malformed', problem);
}

function headEnd(bytes: Uint8Array, at: number): number {
  return at + FRAME_HEADER_BYTES + (bytes[at + FrameOffset.control]! | (bytes[at + FrameOffset.control + 1]! << 8));
}

function hasWholeHead(chunk: Uint8Array, at: number): boolean {
  return at + FRAME_HEADER_BYTES <= chunk.length && headEnd(chunk, at) <= chunk.length;
}

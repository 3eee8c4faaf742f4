/**
 * Reads and writes that bypass the stream of a node:net socket.
 *
 * For each read, Node.js allocates 64 KiB, a second buffer of the right size and two objects; for each write, a request
 * object. With short commands that costs more than all of the store's work. The option `onread` avoids the read
 * allocations, but only on outgoing sockets. So this file uses the handle below the socket, as that option does.
 *
 * The handle is undocumented, so each function falls back to the stream if a property that it needs is missing: Windows
 * has no descriptors for sockets, and a stream between threads has no handle.
 */
import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';

interface Handle {
  readonly fd: number;
  readonly bytesRead: number;
  readonly writeQueueSize?: number;
  /** The TCP handle underneath a TLS handle. */
  readonly _parent?: Handle | null;
  reading: boolean;
  onread: (this: Handle) => void;
  readStart(): number;
  readStop(): number;
  useUserBuffer(buffer: Uint8Array): void;
}

const handleOf = (socket: Socket) => (socket as { _handle?: Handle | null })._handle ?? undefined;

/** All sockets of a thread read into this buffer, one after the other. */
const input = Buffer.allocUnsafeSlow(65_536);
/** Cached views of `input`, indexed by length, so that a short read allocates nothing. */
const views: (Buffer | undefined)[] = new Array(1_024).fill(undefined);

function inputOf(length: number): Buffer {
  if (length >= views.length) return input.subarray(0, length);
  views[length] ??= input.subarray(0, length);
  return views[length];
}

/**
 * Delivers a connected socket's reads directly to `take`, which must not keep the bytes. The stream still delivers the
 * end, errors, and data that arrives while it is paused or has buffered bytes.
 */
export function readDirectly(socket: Socket, take: (bytes: Buffer) => void): void {
  const handle = handleOf(socket);
  if (!handle?.useUserBuffer || !handle.onread || typeof handle.bytesRead !== 'number') return;
  const readByStream = handle.onread;
  let total = handle.bytesRead;
  handle.useUserBuffer(input);
  // The callback must return nothing: Node.js would use a return value as the next buffer.
  handle.onread = () => {
    const length = handle.bytesRead - total;
    total += length;
    if (length === 0 || socket.destroyed) readByStream.call(handle);
    else if (socket.readableFlowing === true && socket.readableLength === 0) take(inputOf(length));
    else if (!socket.push(Buffer.from(inputOf(length)))) {
      handle.reading = false;
      handle.readStop();
    }
  };
}

/** Whether a read filled the whole buffer, so that more input is probably waiting. */
export const isFullRead = (bytes: Uint8Array): boolean => bytes.length === input.length;

/**
 * Stops or restarts reading on the handle itself. Pausing the stream is not enough: it would read and buffer one more
 * chunk, 64 KiB for each waiting client.
 */
export function setReading(socket: Socket, on: boolean): void {
  const handle = handleOf(socket);
  if (!handle?.useUserBuffer || !handle.reading) return;
  if (on) handle.readStart();
  else handle.readStop();
}

/** The file descriptor of a connected plain socket, or -1. It is valid until the socket is destroyed. */
export function descriptorOf(socket: Socket): number {
  return 'encrypted' in socket ? -1 : Math.max(-1, handleOf(socket)?.fd ?? -1);
}

/** Bytes of the current write that the system has not accepted yet, or undefined if unknown. */
export function inFlightOf(socket: Socket): number | undefined {
  const handle = handleOf(socket);
  return (handle?._parent ?? handle)?.writeQueueSize;
}

/** Writes without blocking, and returns the number of bytes written. The stream must have none queued. */
export function writeDirectly(descriptor: number, bytes: Uint8Array, start: number, end: number): number {
  try {
    return writeSync(descriptor, bytes, start, end - start);
  } catch {
    // The system's buffer is full, or the connection is broken. The stream's own write waits, or reports the error.
    return 0;
  }
}

/**
 * Allocates buffers that may have megabytes.
 *
 * `malloc` keeps freed memory resident, and large blocks leave gaps between small ones that live longer: a node held
 * twice the bytes of its buffers. V8 gives a resizable buffer its own memory mapping, and returns it to the system when
 * it is collected. That costs a page fault for each 4 KiB, so shorter buffers stay with `malloc`.
 */

const minMappedBytes = 1024 ** 2;

/** Allocates a zero-filled buffer in its own memory mapping. It is never resized. */
export function allocateMapped<T>(kind: new (bytes: number) => T, bytes: number): T {
  return Reflect.construct(kind, [bytes, { maxByteLength: bytes }]);
}

export const isLarge = (bytes: number): boolean => bytes >= minMappedBytes;

/** Allocates a buffer: mapped if it is large, otherwise with `allocateShort` (such as `Buffer.alloc`). */
export function largeBuffer(bytes: number, allocateShort: (bytes: number) => Buffer): Buffer {
  return isLarge(bytes) ? Buffer.from(allocateMapped(ArrayBuffer, bytes), 0, bytes) : allocateShort(bytes);
}

/** The bytes of Latin-1 text. */
export function bufferOfText(text: string): Buffer {
  const buffer = largeBuffer(text.length, Buffer.allocUnsafe);
  buffer.write(text, 'latin1');
  return buffer;
}

/**
 * Conversion between bytes and latin1 strings. Hot paths use Node's own methods of `Buffer`, which need not look up an
 * encoding by name.
 */

export interface Latin1Buffer extends Buffer {
  latin1Slice(start?: number, end?: number): string;
  latin1Write(text: string, offset?: number, length?: number): number;
}

export function allocate(length: number): Latin1Buffer {
  return Buffer.allocUnsafeSlow(length) as Latin1Buffer;
}

/** Returns a view of the same bytes. */
export function latin1View(bytes: Uint8Array): Latin1Buffer {
  return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length) as Latin1Buffer;
}

/** Returns a string with one character for each byte. Text is first encoded as UTF-8. */
export const toLatin1 = (data: string | Uint8Array): string => Buffer.from(data).toString('latin1');

/** Returns the bytes of a string that has one character for each. */
export const fromLatin1 = (text: string): Buffer => Buffer.from(text, 'latin1');

/** Up to this length, a loop copies text faster than a native call. */
const shortBytes = 32;

/** Writes `text` at `at` and returns its length. The caller must ensure that it fits. */
export function writeText(bytes: Latin1Buffer, at: number, text: string): number {
  const { length } = text;
  if (length > shortBytes) return bytes.latin1Write(text, at, length);
  for (let i = 0; i < length; i++) bytes[at + i] = text.charCodeAt(i);
  return length;
}

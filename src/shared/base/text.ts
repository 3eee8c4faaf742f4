/**
 * Turns the bytes of a file into text. A byte-order mark names the encoding; without one it is UTF-8, unless the user
 * has named another. Invalid bytes are an error, and are never replaced. No message shows any content.
 */

/** Its message names the cause and the remedy. The caller adds the name of the file. */
export class BadText extends Error {}

const marks = { efbbbf: 'utf-8', fffe: 'utf-16le', feff: 'utf-16be' };

/** The encoding that the byte-order mark at `start` names, if there is one. */
export function markedEncoding(start: Uint8Array): string | undefined {
  const hex = Buffer.from(start.subarray(0, 3)).toString('hex');
  return Object.entries(marks).find(([mark]) => hex.startsWith(mark))?.[1];
}

/** The encoding of the text that begins with `start`. Throws BadText. */
export function encodingOf(start: Uint8Array, given = 'utf-8'): string {
  const encoding = markedEncoding(start) ?? given;
  // A zero byte is valid, so no decoder objects to these two encodings. But no text begins with one.
  if (/^.?\0/s.test(new TextDecoder(/^utf-16/.test(encoding) ? encoding : 'utf-8').decode(start.subarray(0, 4))))
    throw new BadText('it has zero bytes, like UTF-32 or UTF-16 without a byte-order mark; save the file as UTF-8');
  return encoding;
}

/** Returns a function that decodes one chunk after the other, and the end if it gets none. It throws BadText. */
function decoderOf(encoding: string): (chunk?: Uint8Array) => string {
  const decoder = new TextDecoder(encoding, { fatal: true });
  return (chunk) => {
    try {
      return decoder.decode(chunk, { stream: chunk !== undefined });
    } catch {
      throw new BadText(`it is not ${encoding.toUpperCase()}; save the file as UTF-8`);
    }
  };
}

/** Decodes a whole file, without its byte-order mark. Throws BadText. */
export function decodeText(bytes: Uint8Array): string {
  const decode = decoderOf(encodingOf(bytes));
  return decode(bytes) + decode();
}

/** Converts UTF-16 for a reader that parses bytes. Other input passes unchanged, for that reader to check. */
export async function* asUtf8(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Buffer> {
  let start = Buffer.alloc(0);
  let encoding: string | undefined;
  let decode: ReturnType<typeof decoderOf> | undefined;
  for await (let chunk of chunks) {
    if (encoding === undefined) {
      chunk = start = Buffer.concat([start, chunk]);
      if (start.length < 2) continue;
      encoding = encodingOf(start);
      if (encoding !== 'utf-8') decode = decoderOf(encoding);
    }
    yield decode ? Buffer.from(decode(chunk)) : Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
  }
  if (encoding === undefined) yield start;
  decode?.();
}

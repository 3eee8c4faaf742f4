/** Reads the output of `age --armor`: base64 between BEGIN and END lines, in UTF-8 or UTF-16. */
import { asUtf8, BadText, markedEncoding } from '../../shared/base/text.js';
import { Damaged } from './errors.js';

const beginLine = '-----BEGIN AGE ENCRYPTED FILE-----';
const endLine = '-----END AGE ENCRYPTED FILE-----';

/** `start` may be binary, or end within a character, so invalid bytes are no error here. */
export const isArmored = (start: Uint8Array): boolean =>
  new TextDecoder(markedEncoding(start)).decode(start.subarray(0, 256)).trimStart().startsWith(beginLine);

/** Streams the encrypted bytes. Corruption is detected later, when `age` authenticates them. */
export async function* withoutArmor(body: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<Uint8Array> {
  try {
    yield* base64In(asUtf8(body), name);
  } catch (error) {
    throw error instanceof BadText ? new Damaged(`${name} is damaged or truncated: ${error.message}`) : error;
  }
}

async function* base64In(body: AsyncIterable<Buffer>, name: string): AsyncGenerator<Uint8Array> {
  let text = '';
  let hasBegun = false;
  for await (const piece of body) {
    text += piece.toString('latin1');
    if (!hasBegun) {
      if (!text.includes(beginLine)) continue;
      text = text.slice(text.indexOf(beginLine) + beginLine.length);
      hasBegun = true;
    }
    const end = text.includes('-') ? text.indexOf('-') : text.length;
    const digits = text.slice(0, end).replace(/\s/g, '');
    const decodableLength = digits.length - (digits.length % 4);
    if (decodableLength > 0) yield Buffer.from(digits.slice(0, decodableLength), 'base64');
    text = digits.slice(decodableLength) + text.slice(end);
    if (text.startsWith(endLine)) return;
    if (text.length > 2 * endLine.length) break;
  }
  throw new Damaged(`${name} is damaged or truncated: its ASCII armor does not end properly`);
}

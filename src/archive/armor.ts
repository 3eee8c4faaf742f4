/** Reads the output of `age --armor`: base64 between BEGIN and END lines, in UTF-8 or UTF-16. */
import { decodeText } from '../base/secret-text.js';
import { Utf8 } from '../terminal/utf8.js';
import { Damaged } from './errors.js';

const beginLine = '-----BEGIN AGE ENCRYPTED FILE-----';
const endLine = '-----END AGE ENCRYPTED FILE-----';

export const isArmored = (start: Uint8Array): boolean =>
  decodeText(start.subarray(0, 256)).trimStart().startsWith(beginLine);

/** Streams the encrypted bytes. Corruption is detected later, when `age` authenticates them. */
export async function* withoutArmor(body: AsyncIterable<Uint8Array>, name: string): AsyncGenerator<Uint8Array> {
  const utf8 = new Utf8(() => new Damaged(`${name} is damaged: its ASCII armor is not valid UTF-16`));
  let text = '';
  let hasBegun = false;
  for await (const piece of body) {
    text += utf8.push(Buffer.from(piece)).toString('latin1');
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

/**
 * Reads JSON objects from a stream of any length, however it was saved: one a line, indented over several lines, or as
 * an array; as UTF-8, or as UTF-16 with a byte-order mark; with any line ends. Each object keeps the number of its
 * first line.
 */
import { isUtf8 } from 'node:buffer';
import { asUtf8, BadText } from '../../../shared/base/text.js';
import { CliError, printable } from '../../terminal/report.js';
import { bytesOf, nameOf } from '../streams.js';
import { jsonMistakeIn } from './mistakes.js';

export type JsonFields = Readonly<Record<string, unknown>>;

/** What is wrong with an object. The reader adds the file and the line. */
export class BadObject extends Error {
  /** The lines of the object that precede the mistake. */
  lines = 0;
}

class StrayText extends BadObject {}

/** The error for an object that is not JSON. `fallback` is its message if the mistake is none of the common ones. */
function invalidJson(bytes: Buffer, fallback = 'this is not valid JSON; check its brackets, colons and commas') {
  const { text = fallback, lines = 0 } = jsonMistakeIn(bytes.toString()) ?? {};
  return Object.assign(new BadObject(printable(text)), { lines });
}

const [LF, CR, QUOTE, BACKSLASH, OPEN, CLOSE, OPEN_ARRAY, CLOSE_ARRAY, SLASH, HASH] = Buffer.from('\n\r"\\{}[]/#');
/** Between objects: white space, a comma, a byte-order mark, a record separator, and Ctrl-Z. */
const separators = new Set(Buffer.from(' \t\r\n,\ufeff\x1e\x1a'));

export const etcdCommand = 'etcdctl get --prefix "" -w json';

const otherFormats: readonly (readonly [magic: string, advice: string, offset?: number])[] = [
  // The magic number of bbolt follows the header of its first page.
  [
    '\xed\xda\x0c\xed',
    `is a snapshot of etcd, or another database of bbolt; restore it with "etcdutl snapshot restore", start etcd on it, and pass --etcd the output of: ${etcdCommand}`,
    16,
  ],
  ['DISTRIBUTED\n', 'is a backup; "distributed backup restore" reads it'],
  ['REDIS0', 'is a Redis dump; leave out --etcd'],
  ['\x1f\x8b', 'is compressed; unpack it with gunzip, which can write to "distributed import -"'],
];

/** Passes on the bytes of a file, unless they begin as one of `otherFormats`. */
async function* unlessOtherFormat(path: string, content: AsyncGenerator<Buffer>): AsyncGenerator<Buffer> {
  let isFirst = true;
  for await (const bytes of content) {
    const has = (magic: string, at = 0) => bytes.toString('latin1', at, at + magic.length) === magic;
    const format = isFirst && otherFormats.find(([magic, , offset]) => has(magic, offset));
    if (format) throw new CliError(`${nameOf(path)} ${format[1]}`);
    isFirst = false;
    yield bytes;
  }
}

/**
 * Yields the converted objects, in pieces. `maxBytes` bounds one object. `strayText` replaces the message for text
 * outside the objects. Throws CliError.
 */
export async function* readObjects<T>(
  path: string,
  maxBytes: number,
  convert: (fields: JsonFields, source: Buffer, line: number, isInArray: boolean) => T,
  content = bytesOf(path),
  strayText?: string,
): AsyncGenerator<T[]> {
  let objects: T[] = [];
  const splitter: Splitter = new Splitter(maxBytes, (bytes) =>
    objects.push(convert(parse(bytes), bytes, splitter.firstLine, splitter.isInArray)),
  );
  try {
    for await (const bytes of asUtf8(unlessOtherFormat(path, content))) {
      splitter.push(bytes);
      yield objects;
      objects = [];
    }
    splitter.end();
  } catch (error) {
    if (error instanceof BadText) throw new CliError(`${nameOf(path)}: ${error.message}`);
    if (!(error instanceof BadObject)) throw error;
    yield objects;
    const text = (error instanceof StrayText && strayText) || error.message;
    throw new CliError(`${nameOf(path)}, line ${splitter.firstLine + error.lines}: ${text}`);
  }
}

function parse(bytes: Buffer): JsonFields {
  if (!isUtf8(bytes)) throw new BadObject('this is not UTF-8; save the file as UTF-8, and binary data as base64');
  try {
    return JSON.parse(bytes.toString()) as JsonFields;
  } catch {
    throw invalidJson(bytes);
  }
}

/** Finds the ends of objects by their braces. */
class Splitter {
  /** The line on which the current object, or an unexpected byte, starts. */
  firstLine = 1;
  readonly #maxBytes: number;
  readonly #onObject: (bytes: Buffer) => void;
  #line = 1;
  #depth = 0;
  /** The number of open arrays around the objects. */
  #arrayDepth = 0;
  #isInString = false;
  #isEscaped = false;
  #wasCr = false;
  /** The beginning of the present object, from earlier chunks. */
  #pieces: Buffer[] = [];
  #heldBytes = 0;

  constructor(maxBytes: number, onObject: (bytes: Buffer) => void) {
    this.#maxBytes = maxBytes;
    this.#onObject = onObject;
  }

  get isInArray(): boolean {
    return this.#arrayDepth > 0;
  }

  push(chunk: Buffer): void {
    let start = 0;
    for (let at = 0; at < chunk.length; at++) {
      const byte = chunk[at]!;
      if (this.#isInString) {
        if (byte === LF || byte === CR) throw invalidJson(Buffer.concat([...this.#pieces, chunk.subarray(start, at)]));
        this.#inString(byte);
        continue;
      }
      if (byte === CR || (byte === LF && !this.#wasCr)) this.#line++;
      this.#wasCr = byte === CR;
      if (this.#depth === 0) {
        this.#betweenObjects(byte);
        start = at;
      } else if (byte === QUOTE) this.#isInString = true;
      else if (byte === OPEN) this.#depth++;
      else if (byte === CLOSE && --this.#depth === 0) this.#complete(chunk.subarray(start, at + 1));
    }
    if (this.#depth === 0) return;
    this.#pieces.push(chunk.subarray(start));
    this.#heldBytes += chunk.length - start;
    if (this.#heldBytes > this.#maxBytes)
      throw this.#unclosed(`this object does not end within ${this.#maxBytes / 1024 ** 2} MiB; close or split it`);
  }

  end(): void {
    if (this.#depth > 0) throw this.#unclosed('this object has no end; a brace is missing, or the file is cut short');
    if (this.#arrayDepth > 0) throw new BadObject('the array has no end; a ] is missing, or the file is cut short');
  }

  #unclosed(fallback: string): BadObject {
    return invalidJson(Buffer.concat(this.#pieces, Math.min(this.#heldBytes, 4 * 1024 ** 2)), fallback);
  }

  #inString(byte: number): void {
    if (this.#isEscaped) this.#isEscaped = false;
    else if (byte === BACKSLASH) this.#isEscaped = true;
    else if (byte === QUOTE) this.#isInString = false;
  }

  #betweenObjects(byte: number): void {
    this.firstLine = this.#line;
    if (byte === OPEN) this.#depth = 1;
    else if (byte === OPEN_ARRAY) this.#arrayDepth++;
    else if (byte === CLOSE_ARRAY) this.#arrayDepth--;
    else if (byte === SLASH || byte === HASH) throw new StrayText('JSON has no comments; remove this one');
    else if (!separators.has(byte)) throw new StrayText('a JSON object should begin here, with {');
  }

  #complete(last: Buffer): void {
    this.#onObject(this.#heldBytes === 0 ? last : Buffer.concat([...this.#pieces, last]));
    this.#pieces = [];
    this.#heldBytes = 0;
  }
}

/** Replies of RESP2 as Upstash's JSON and events. Input and output are bytes as Latin-1 text. */
import { respValue } from '../protocol/resp-client.js';

/** Bytes that are not UTF-8 become U+FFFD. */
const asUtf8 = (bytes: string): string =>
  /[\x80-\xff]/.test(bytes) ? Buffer.from(Buffer.from(bytes, 'latin1').toString()).toString('latin1') : bytes;

export const isError = (reply: string): boolean => reply[0] === '-';

/** A multiple of 3, so that pieces of base64 need no padding. */
const pieceBytes = 49_152;

const encoded = (bytes: string, isBase64: boolean): string =>
  isBase64 ? Buffer.from(bytes, 'latin1').toString('base64') : JSON.stringify(asUtf8(bytes)).slice(1, -1);

/**
 * Yields a long reply in pieces, and returns the last one: JSON may take six times the bytes. Integers keep all their
 * digits. The values at `depth` become objects with `result` or `error`.
 */
export function* jsonOf(reply: string, depth: 0 | 1, isBase64: boolean): Generator<string, string> {
  /** The elements left in each open array. */
  const open: number[] = [];
  let json = '';
  for (let at = 0; at < reply.length; ) {
    if (json.length > pieceBytes) {
      yield json;
      json = '';
    }
    const mark = reply[at];
    const line = reply.slice(at + 1, reply.indexOf('\n', at) - 1);
    at += line.length + 3;
    const isOutcome = open.length === depth;
    if (isOutcome) json += mark === '-' ? '{"error":' : '{"result":';
    if (mark === ':') json += line;
    else if (mark === '+' || mark === '-')
      json += `"${encoded(line, isBase64 && !(isOutcome && (mark === '-' || line === 'OK')))}"`;
    else if (line === '-1') json += 'null';
    else if (mark === '$') {
      const bytes = reply.slice(at, at + Number(line));
      at += bytes.length + 2;
      json =
        bytes.length > pieceBytes ? yield* longString(json, bytes, isBase64) : `${json}"${encoded(bytes, isBase64)}"`;
    } else if (line === '0') json += '[]';
    else {
      json += '[';
      open.push(Number(line));
      continue;
    }
    json += afterValue(open, depth);
  }
  return json;
}

/** Closes the objects and arrays that end with a value. */
function afterValue(open: number[], depth: number): string {
  for (let json = ''; ; json += ']') {
    if (open.length === depth) json += '}';
    if (open.length === 0) return json;
    if (--open[open.length - 1]! > 0) return `${json},`;
    open.pop();
  }
}

function* longString(before: string, bytes: string, isBase64: boolean): Generator<string, string> {
  yield `${before}"`;
  for (let start = 0, end = 0; start < bytes.length; start = end) {
    end = start + pieceBytes;
    // Keeps the continuation bytes of UTF-8 with their character.
    if (!isBase64) end += /^[\x80-\xbf]*/.exec(bytes.slice(end, end + 3))![0].length;
    yield encoded(bytes.slice(start, end), isBase64);
  }
  return '"';
}

/** Upstash's client takes each `data:` line for an event, so a line break is escaped instead of continued. */
export function eventOf(push: string): string {
  const text = asUtf8(String(respValue(push)!.value));
  return `data: ${text.replaceAll('\n', '\\n').replaceAll('\r', '\\r')}\n\n`;
}

/** Finds the ends of replies in one pass, however the bytes are cut. */
export class ReplySplitter {
  #reply = '';
  /** The start of a line whose end has not arrived. */
  #line = '';
  #missingValues = 1;
  #missingBytes = 0;

  /** Frees the bytes of the incomplete reply. Its end is still found. */
  discard(): void {
    this.#reply = '';
  }

  push(chunk: string, onReply: (reply: string) => void): void {
    const text = this.#line + chunk;
    let start = 0;
    let at = this.#missingBytes;
    while (at <= text.length) {
      if (this.#missingValues === 0) {
        onReply(this.#reply + text.slice(start, at));
        this.#reply = '';
        this.#missingValues = 1;
        start = at;
      }
      const end = text.indexOf('\n', at);
      if (end < 0) break;
      const mark = text[at];
      const length = mark === '*' || mark === '$' ? Number(text.slice(at + 1, end - 1)) : -1;
      this.#missingValues += mark === '*' && length > 0 ? length - 1 : -1;
      at = end + 1 + (mark === '$' && length >= 0 ? length + 2 : 0);
    }
    this.#missingBytes = Math.max(at - text.length, 0);
    this.#reply += text.slice(start, at);
    this.#line = text.slice(at);
  }
}

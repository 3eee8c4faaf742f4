/** Converts RESP2 replies incrementally to Upstash's JSON and events. Input and output are Latin-1 byte strings. */

/** Bytes that are not UTF-8 become U+FFFD. */
const asUtf8 = (bytes: string): string =>
  /[\x80-\xff]/.test(bytes) ? Buffer.from(Buffer.from(bytes, 'latin1').toString()).toString('latin1') : bytes;

export const isError = (reply: string): boolean => reply[0] === '-';

export interface Format {
  readonly isBase64: boolean;
  readonly quote: string;
  readonly brackets: readonly [open: string, close: string];
  readonly nil: string;
  /** The text around the outcome of a command. */
  readonly outcome: { readonly result: string; readonly error: string; readonly end: string };
  escape(text: string): string;
}

export const jsonFormat: Format = {
  isBase64: false,
  quote: '"',
  brackets: ['[', ']'],
  nil: 'null',
  outcome: { result: '{"result":', error: '{"error":', end: '}' },
  escape: (text) => JSON.stringify(text).slice(1, -1),
};

export const base64Format: Format = { ...jsonFormat, isBase64: true };

/** Python's requests assumes Latin-1 without a charset. The other headers keep proxies from holding events back. */
export const eventHeaders = {
  'Content-Type': 'text/event-stream; charset=utf-8',
  'Cache-Control': 'no-store, no-transform',
  'X-Accel-Buffering': 'no',
};

/** JSON allows U+0085, U+2028 and U+2029 in a string, but Python ends a line at them. */
export const escapeUnicodeBreaks = (utf8: string): string =>
  utf8.replace(/\xc2\x85|\xe2\x80[\xa8\xa9]/g, (bytes) =>
    bytes.length === 2 ? '\\u0085' : bytes[2] === '\xa8' ? '\\u2028' : '\\u2029',
  );

/**
 * The format of server-sent events. Line breaks are escaped, as Upstash's client treats each line as an event. Only
 * data is followed by an empty line, because some libraries report an event for each.
 */
export const eventFormat: Format = {
  isBase64: false,
  quote: '',
  brackets: ['', ''],
  nil: '',
  outcome: { result: 'data: ', error: 'data: ', end: '\n\n' },
  escape: (text) => escapeUnicodeBreaks(text).replaceAll('\n', '\\n').replaceAll('\r', '\\r'),
};

/** Converts RESP2 replies to a `Format`. Integers are copied as text, so they lose no precision. */
export class ReplyEncoder {
  readonly #format: Format;
  readonly #depth: 0 | 1;
  /** The elements left in each open array. */
  readonly #openArrays: number[] = [];
  /** Bytes still expected for the current bulk string, including its line end. */
  #missingBytes = 0;
  /** Trailing bytes held for the next piece: an incomplete UTF-8 character or base64 group. */
  #carryOver = '';

  /** `depth` is the array nesting level of command results: 1 in the reply to EXEC, otherwise 0. */
  constructor(format: Format, depth: 0 | 1) {
    this.#format = format;
    this.#depth = depth;
  }

  /** Converts the next piece of RESP. A piece may end inside a bulk string, but not inside any other element. */
  encode(piece: string): string {
    let text = '';
    for (let at = 0, end = 0; at < piece.length; at = end) {
      const isBulk = this.#missingBytes > 0;
      end = isBulk ? at + this.#missingBytes : piece.indexOf('\n', at) + 1;
      text += isBulk ? this.#bulk(piece.slice(at, end)) : this.#line(piece[at]!, piece.slice(at + 1, end - 2));
    }
    return text;
  }

  #line(mark: string, line: string): string {
    const { isBase64, quote, brackets, nil, outcome } = this.#format;
    const isOutcome = this.#openArrays.length === this.#depth;
    const head = !isOutcome ? '' : mark === '-' ? outcome.error : outcome.result;
    if (mark === ':') return head + line + this.#afterValue();
    if (mark === '+' || mark === '-') {
      const staysText = isOutcome && (mark === '-' || line === 'OK');
      return head + quote + this.#string(line, isBase64 && !staysText) + quote + this.#afterValue();
    }
    if (line === '-1') return head + nil + this.#afterValue();
    if (mark === '*' && line === '0') return head + brackets.join('') + this.#afterValue();
    if (mark === '*') this.#openArrays.push(Number(line));
    else this.#missingBytes = Number(line) + 2;
    return head + (mark === '*' ? brackets[0] : quote);
  }

  #bulk(piece: string): string {
    const { isBase64, quote } = this.#format;
    const bytes = this.#carryOver + piece.slice(0, Math.max(this.#missingBytes - 2, 0));
    this.#missingBytes -= piece.length;
    this.#carryOver = '';
    if (this.#missingBytes === 0) return this.#string(bytes, isBase64) + quote + this.#afterValue();
    const kept = isBase64 ? bytes.length % 3 : (/[\xc0-\xff][\x80-\xbf]*$/.exec(bytes.slice(-3))?.[0].length ?? 0);
    this.#carryOver = bytes.slice(bytes.length - kept);
    return this.#string(bytes.slice(0, bytes.length - kept), isBase64);
  }

  #string(bytes: string, isBase64: boolean): string {
    return isBase64 ? Buffer.from(bytes, 'latin1').toString('base64') : this.#format.escape(asUtf8(bytes));
  }

  /** Called after each value. Returns the text that closes every command result and array that the value completes. */
  #afterValue(): string {
    const open = this.#openArrays;
    for (let text = ''; ; text += this.#format.brackets[1]) {
      if (open.length === this.#depth) text += this.#format.outcome.end;
      if (open.length === 0) return text;
      if (--open[open.length - 1]! > 0) return `${text},`;
      open.pop();
    }
  }
}

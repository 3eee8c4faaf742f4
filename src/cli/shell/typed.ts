/**
 * Converts input that a user types, pastes or pipes into lines of the protocol.
 *
 * In the protocol, a line is a command, blanks separate words, and only double quotes can enclose blanks. Users expect
 * the quotes of a shell, and paste JSON over several lines. So in the CLI
 *
 * - single quotes work as in a shell: `SET a 'hello world'`, `SET a 'it'\''s'`;
 * - a value that begins with a brace or bracket ends at the matching one: `SET cfg {"a": 1}`;
 * - a quote or bracket that is open at the end of a line continues in the next line, and the newline is part of the
 *   value.
 *
 * Everything else stays unchanged, and the server checks it.
 *
 * Invariant: `#line` holds the converted text of everything that was read, including the open word. So each line is
 * read only once, however many lines a command has.
 */
import { decodeString } from '../../client/strings.js';
import { lineCommands } from '../../shared/protocol/line-commands.js';

/** A quote or bracket that opens a word which may contain blanks or span lines. */
type Opener = '"' | "'" | '{' | '[';

/** Whether a line has no command, because it is blank or a comment. */
export const isBlankOrComment = (line: string): boolean => /^\s*(?:#|$)/.test(line);

/** The name of the command in a line, in upper case. */
export const nameOf = (line: string): string =>
  /^\s*(?:seq\s+\d+\s+(?:from\s+\d+\s+)?(?:ordered\s+)?)?"?(\w*)/i.exec(line)![1]!.toUpperCase();

/**
 * Quotation marks that word processors put in place of `"` and `'`. In the protocol they are ordinary characters.
 */
const curlyQuotes = '“”„‘’';

export const curlyQuoteWarning = (mark: string): string => `${mark} is part of the value here; to quote it use "`;

const blanks = /[ \t]+/y;
const plainWord = /[^ \t]+/y;
/** A part of a word in a shell: in single quotes, a character after a backslash, or plain text. */
const shellPiece = /'([^']*)'|\\(.)|([^ \t'"\\]+)/sy;
/** The characters that matter for bracket matching outside JSON strings. */
const jsonMark = /["\\{}[\]“”„]/g;
/** Matches enough of a word to cover any command name. */
const wordStart = /[^ \t]{0,32}/y;
/** Commands whose values get bracket matching. Other commands may leave a bracket open, as in `ZRANGEBYLEX z [a +`. */
const valueCommands: ReadonlySet<string> = new Set(
  lineCommands
    .filter(({ usage }) => /\b(?:value|expected|element|member|message|arg|clause)\b/.test(usage))
    .map(({ name }) => name.toLowerCase()),
);

/**
 * The position of the double quote that closes the text from `from` on; -1 if there is none. A regular expression would
 * need memory for each escape in the text, and fail at some millions of them.
 */
export function closingQuote(text: string, from: number): number {
  let at = text.indexOf('"', from);
  while (at >= 0 && isEscaped(text, at, from)) at = text.indexOf('"', at + 1);
  return at;
}

/** The words in a line of the protocol, with their quotes. A quote that is not closed takes the rest of the line. */
export function wordsOf(line: string): string[] {
  const words: string[] = [];
  const wordPattern = /"|[^ \t]+/g;
  for (let found = wordPattern.exec(line); found; found = wordPattern.exec(line)) {
    if (found[0] === '"') wordPattern.lastIndex = closingQuote(line, found.index + 1) + 1 || line.length;
    words.push(line.slice(found.index, wordPattern.lastIndex));
  }
  return words;
}

/** The name and arguments in a line of the protocol; undefined if a quoted one is malformed. */
export function argsOf(line: Buffer): Buffer[] | undefined {
  const text = line.toString('latin1').replace(/\r$/, '');
  const args: Buffer[] = [];
  const unquotedArgPattern = /[^ \t]+/g;
  for (let found = unquotedArgPattern.exec(text); found; found = unquotedArgPattern.exec(text)) {
    const isQuoted = text[found.index] === '"';
    const end = isQuoted ? closingQuote(text, found.index + 1) + 1 : unquotedArgPattern.lastIndex;
    const bytes = line.subarray(found.index, end);
    const arg = isQuoted ? decodeString(bytes) : bytes;
    if (!arg || /[^ \t]/.test(text.charAt(end))) return undefined;
    args.push(arg);
    unquotedArgPattern.lastIndex = end;
  }
  return args;
}

/** Whether an odd number of backslashes stands before `at`, none of them before `from`. */
function isEscaped(text: string, at: number, from: number): boolean {
  let first = at;
  while (first > from && text[first - 1] === '\\') first--;
  return (at - first) % 2 === 1;
}

/** How many leading words `#words` records. At most six precede the first value: SEQ n FROM m SET key. */
const maxWords = 6;

/** Escapes a text for use between double quotes. */
const escapeQuoted = (text: string): string => JSON.stringify(text).slice(1, -1);

export class InputConverter {
  #line = '';
  /** The quote or bracket that continues in the next line. */
  open: Opener | undefined;
  /** The first curly quotation mark (such as “) typed in place of a plain quote. Callers warn the user about it. */
  curly: string | undefined;
  /** The first `maxWords` arguments, truncated and in lower case. `#isValue` finds the command name in them. */
  readonly #words: string[] = [];
  /** The number of open brackets. */
  #depth = 0;
  /** The present input line, and the position in it. */
  #text = '';
  #at = 0;

  /** Reads a line, which continues the last one if that left a word open. Returns the command once it is complete. */
  add(text: string): string | undefined {
    if (this.#line === '' && isBlankOrComment(text)) return text;
    this.#text = text;
    this.#at = 0;
    this.#continueOpenWord();
    while (this.open === undefined && this.#at < this.#text.length) this.#readWord();
    return this.open === undefined ? this.#line : undefined;
  }

  #continueOpenWord(): void {
    const open = this.open;
    this.open = undefined;
    if (open === '"') this.#readQuoted();
    else if (open === "'") {
      this.#text = `'${this.#text}`;
      this.#shellWord();
    } else if (open !== undefined) this.#readBrackets(open);
  }

  /** Reads blanks and the word after them. */
  #readWord(): void {
    this.#line += this.#take(blanks);
    const first = this.#text[this.#at] ?? '';
    const isValue = this.#isValue;
    if (this.#words.length < maxWords) this.#noteWord();
    if (first === "'") {
      this.#line += '"';
      this.#shellWord();
    } else if (first === '"') {
      this.#at++;
      this.#line += first;
      this.#readQuoted();
    } else if ((first === '{' || first === '[') && isValue) this.#readValue(first);
    else {
      if (first !== '' && curlyQuotes.includes(first)) this.curly ??= first;
      this.#line += this.#take(plainWord);
    }
  }

  #noteWord(): void {
    wordStart.lastIndex = this.#at;
    this.#words.push(wordStart.exec(this.#text)![0].toLowerCase());
  }

  /** Whether the next word may be a value: the command takes values, and its key has been read. */
  get #isValue(): boolean {
    const command = this.#words[0] !== 'seq' ? 0 : this.#words[2] === 'from' ? 4 : 2;
    const name = this.#words[command];
    return valueCommands.has(name ?? '') && this.#words.length > command + 1;
  }

  /** Reads the text that matches the pattern at the present position; returns an empty text if there is no match. */
  #take(pattern: RegExp): string {
    return this.#match(pattern)?.[0] ?? '';
  }

  #match(pattern: RegExp): RegExpExecArray | null {
    pattern.lastIndex = this.#at;
    const found = pattern.exec(this.#text);
    if (found) this.#at = pattern.lastIndex;
    return found;
  }

  /** Reads up to the closing quote, and on to the next blank. */
  #readQuoted(): void {
    const start = this.#at;
    const end = closingQuote(this.#text, start);
    if (end >= 0) {
      this.#at = end;
      this.#line += this.#text.slice(start, end) + this.#take(plainWord);
      return;
    }
    // As in a shell, a backslash at the end of a line removes the newline.
    const joinsLines = isEscaped(this.#text, this.#text.length, start);
    this.#line += this.#text.slice(start, joinsLines ? -1 : undefined);
    this.#leaveOpen('"', joinsLines ? '' : '\\n');
  }

  /** Reads up to the next blank outside of quotes. */
  #shellWord(): void {
    for (let piece = this.#shellPiece(); piece !== undefined; piece = this.#shellPiece())
      this.#line += escapeQuoted(piece);
    if (this.#text[this.#at] === "'") this.#leaveOpen("'", `${escapeQuoted(this.#text.slice(this.#at + 1))}\\n`);
    else this.#line += '"';
  }

  /** Reads a part of a word, and returns what it stands for; undefined at the end of the word, or at an open quote. */
  #shellPiece(): string | undefined {
    if (this.#text[this.#at] !== '"') {
      const [, singleQuotedText, char, plain] = this.#match(shellPiece) ?? [];
      return singleQuotedText ?? char ?? plain;
    }
    const start = this.#at + 1;
    const end = closingQuote(this.#text, start);
    if (end < 0) return undefined;
    this.#at = end + 1;
    return this.#text.slice(start, end).replace(/\\(["\\$`])/g, '$1');
  }

  /** Reads a value up to its closing bracket. A value without blanks needs no quotes, and stays unchanged. */
  #readValue(first: '{' | '['): void {
    const [lineBeforeValue, start] = [this.#line, this.#at];
    this.#line += '"';
    this.#depth = 0;
    this.#readBrackets(first);
    const value = this.#text.slice(start, this.#at);
    if (this.open === undefined && !/[ \t]/.test(value)) this.#line = lineBeforeValue + value;
  }

  #readBrackets(first: '{' | '['): void {
    const start = this.#at;
    do {
      const found = this.#jsonMark();
      if (found === undefined) {
        this.#leaveOpen(first, `${escapeQuoted(this.#text.slice(start))}\\n`);
        return;
      }
      if (found === '{' || found === '[') this.#depth++;
      else if (found === '}' || found === ']') this.#depth--;
      else if (curlyQuotes.includes(found)) this.curly ??= found;
    } while (this.#depth > 0);
    this.#take(plainWord);
    this.#line += `${escapeQuoted(this.#text.slice(start, this.#at))}"`;
  }

  /** Advances past the next `jsonMark` character and returns it. Skips a JSON string that closes on this line. */
  #jsonMark(): string | undefined {
    jsonMark.lastIndex = this.#at;
    const found = jsonMark.exec(this.#text);
    if (!found) return undefined;
    this.#at = found.index + 1;
    if (found[0] === '"') this.#at = Math.max(this.#at, closingQuote(this.#text, this.#at) + 1);
    else if (found[0] === '\\') this.#at++;
    return found[0];
  }

  #leaveOpen(opener: Opener, rest: string): void {
    this.open = opener;
    this.#line += rest;
  }
}

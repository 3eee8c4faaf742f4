/**
 * Reads scripts of commands as users save them.
 *
 * Windows programs put a byte-order mark in front of the text, or save it as UTF-16. Some editors omit the last
 * newline. Users put blank lines and `# comments` between commands. No command looks like any of these, because a
 * command begins with a letter. Some old programs end lines with a bare CR, which in the protocol is part of a word.
 *
 * Each line is one command, in the syntax of the prompt (typed.ts). A value that goes on in the next line is refused,
 * because a single missing quote would make data of all later commands.
 */
import { isUtf8 } from 'node:buffer';
import { commentRefusal } from './refusals.js';
import { closingQuote, curlyQuoteWarning, InputConverter, isBlankOrComment, wordsOf } from './typed.js';

export interface ScriptCommand {
  readonly line: Buffer;
  /** The reply, if the line must not be sent. */
  readonly refusal?: string | undefined;
}

/** The byte-order mark. It can also begin a later line, where several files were joined. */
const byteOrderMark = Buffer.from('\ufeff');

/** Maximum number of per-line warnings. Further suspicious lines are only counted. */
const maxWarnings = 10;
const notUtf8 = 'this is not UTF-8, and is stored byte for byte; if it is text, save the script as UTF-8';

export class Script {
  readonly #warn: (text: string) => void;
  #lineNumber = 0;
  #warningCount = 0;

  constructor(warn: (text: string) => void) {
    this.#warn = warn;
  }

  /** The number of the latest line that was yielded or skipped, counted from 1. */
  get lineNumber(): number {
    return this.#lineNumber;
  }

  /**
   * Yields the commands in one LF-terminated line (`isLast`: terminated by end of input). A bare CR separates commands
   * only where it cannot be data: after a comment, or in input without any LF.
   */
  *commands(text: Buffer, isLast = false): Generator<ScriptCommand> {
    const splitsAtCr = hasInnerCr(text) && ((isLast && this.#lineNumber === 0) || isComment(text.toString('latin1')));
    for (const line of splitsAtCr ? splitAtCrs(text) : [text]) {
      const command = this.command(line);
      if (command) yield command;
    }
  }

  /** The command in the next line; undefined for a blank line or a comment. */
  command(line: Buffer): ScriptCommand | undefined {
    this.#lineNumber++;
    const text = line.subarray(0, byteOrderMark.length).equals(byteOrderMark)
      ? line.subarray(byteOrderMark.length)
      : line;
    if (isBlankOrComment(text.toString('latin1', 0, 64)) && isBlankOrComment(text.toString('latin1'))) return undefined;
    const { warning = isUtf8(text) ? undefined : notUtf8, ...command } = converted(text);
    if (command.refusal === undefined && warning !== undefined && this.#warningCount++ < maxWarnings)
      this.#warn(`line ${this.#lineNumber}: ${warning}`);
    return command;
  }

  /** Counts a line that the caller does not pass to `command`. */
  skip(): void {
    this.#lineNumber++;
  }

  end(): void {
    const omittedWarnings = this.#warningCount - maxWarnings;
    if (omittedWarnings > 0)
      this.#warn(`and ${omittedWarnings} more ${omittedWarnings === 1 ? 'line' : 'lines'} like these`);
  }
}

const hasInnerCr = (line: Buffer): boolean => line.subarray(0, -1).includes('\r');
/** Whether a line, decoded as Latin-1, is a comment. */
const isComment = (line: string): boolean => /^(?:\xef\xbb\xbf)?\s*#/.test(line);

/** Splits at each CR outside the quotes of a command. */
function splitAtCrs(bytes: Buffer): Buffer[] {
  const text = bytes.toString('latin1');
  const lines: Buffer[] = [];
  for (let start = 0; start < text.length; ) {
    const end = lineEnd(text, start);
    lines.push(bytes.subarray(start, end));
    start = end + 1;
  }
  return lines;
}

const crOrQuote = /\r|(?<![^ \t\r])(?:"|'[^']*')|$/g;

function lineEnd(text: string, start: number): number {
  const firstCrAt = text.indexOf('\r', start);
  if (firstCrAt < 0) return text.length;
  if (isComment(text.slice(start, firstCrAt))) return firstCrAt;
  for (crOrQuote.lastIndex = start; ; ) {
    const { 0: found, index } = crOrQuote.exec(text)!;
    if (found === '\r' || found === '') return index;
    if (found === '"') crOrQuote.lastIndex = Math.max(index, closingQuote(text, index + 1)) + 1;
  }
}

function converted(line: Buffer): ScriptCommand & { readonly warning?: string | undefined } {
  if (hasInnerCr(line) && splitAtCrs(line).filter(({ length }) => length > 0).length > 1)
    return { line, refusal: 'ERR syntax a CR without LF does not end a line here; save the script with LF or CR LF' };
  if (line.length < 64 && /^\s*exit\s*$/i.test(`${line}`)) return { line: Buffer.from('QUIT') };
  // Latin-1 decodes much faster than UTF-8, and keeps bytes that are no text.
  if (!wordsOf(line.toString('latin1')).some(isSuspicious)) return { line };
  const encoding = isUtf8(line) ? 'utf8' : 'latin1';
  const converter = new InputConverter();
  const text = converter.add(line.toString(encoding).replace(/\r$/, ''));
  if (text === undefined)
    return { line, refusal: `ERR syntax ${converter.open} is not closed; put the value on one line, in double quotes` };
  const warning = converter.curly && curlyQuoteWarning(converter.curly);
  return { line: Buffer.from(text, encoding), refusal: commentRefusal(text), warning };
}

/** Whether a word needs a closer look. 0xe2 is the first byte of a curly quote in UTF-8. */
const isSuspicious = (word: string): boolean =>
  word[0] === '"' ? closingQuote(word, 1) < 0 : /^['[{\xe2]|#/.test(word);

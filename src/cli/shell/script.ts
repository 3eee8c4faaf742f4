/**
 * Reads scripts of commands as users save them.
 *
 * Windows programs put a byte-order mark in front of the text, or save it as UTF-16. Some editors omit the last
 * newline. Users put blank lines and `# comments` between commands. No command looks like any of these, because a
 * command begins with a letter. Some old programs end lines with a bare CR, which in the protocol is part of a word.
 *
 * Each line is one command, in the syntax of the protocol. A line may look as if the user meant something else, such as
 * the single quotes of a shell or JSON over several lines. The CLI still sends it unchanged, because a program may have
 * written it on purpose, and warns the user with the number of the line.
 */
import { isUtf8 } from 'node:buffer';
import { checkedForJson } from '../../protocol/command-sets/shell.js';
import { closingQuote, curlyQuoteWarning, InputConverter, isBlankOrComment } from './typed.js';

/** The byte-order mark. It can also begin a later line, where several files were joined. */
const byteOrderMark = Buffer.from('\ufeff');

/** Maximum number of per-line warnings. Further suspicious lines are only counted. */
const maxWarnings = 10;
/** Maximum length of a "did you mean" suggestion. A longer one is not printed. */
const maxSuggestionChars = 200;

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
  *commands(text: Buffer, isLast = false): Generator<Buffer> {
    const splitsAtCr = hasInnerCr(text) && ((isLast && this.#lineNumber === 0) || isComment(text.toString('latin1')));
    for (const line of splitsAtCr ? splitAtCrs(text) : [text]) {
      const command = this.command(line);
      if (command) yield command;
    }
  }

  /** The command in the next line; undefined for a blank line or a comment. */
  command(line: Buffer): Buffer | undefined {
    this.#lineNumber++;
    const text = line.subarray(0, byteOrderMark.length).equals(byteOrderMark)
      ? line.subarray(byteOrderMark.length)
      : line;
    if (isBlankOrComment(text.toString('latin1', 0, 64)) && isBlankOrComment(text.toString('latin1'))) return undefined;
    const warning = warningFor(text);
    if (warning !== undefined && this.#warningCount++ < maxWarnings) this.#warn(`line ${this.#lineNumber}: ${warning}`);
    return text;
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

/** Splits at each CR outside the double quotes of a command. */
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

const crOrQuote = /\r|(?<![^ \t\r])"|$/g;

function lineEnd(text: string, start: number): number {
  const firstCrAt = text.indexOf('\r', start);
  if (firstCrAt < 0) return text.length;
  if (isComment(text.slice(start, firstCrAt))) return firstCrAt;
  for (crOrQuote.lastIndex = start; ; ) {
    const { 0: found, index } = crOrQuote.exec(text)!;
    if (found !== '"') return index;
    crOrQuote.lastIndex = Math.max(index, closingQuote(text, index + 1)) + 1;
  }
}

/** A warning if the user probably meant something else than the line says; otherwise undefined. */
function warningFor(line: Buffer): string | undefined {
  if (!isUtf8(line)) return 'this is not UTF-8, and is stored byte for byte; if it is text, save the script as UTF-8';
  if (hasInnerCr(line) && splitAtCrs(line).filter(({ length }) => length > 0).length > 1)
    return 'a CR without LF does not end a line here, and is part of a word; save the script with LF or CR LF';
  if (!hasSuspiciousWord(line.toString('latin1'))) return undefined;
  const text = line.toString().trim();
  const converter = new InputConverter((command) => checkedForJson.has(command));
  const suggestion = converter.add(text);
  if (converter.curly !== undefined) return curlyQuoteWarning(converter.curly);
  // The server refuses a double quote that is not closed.
  if (converter.firstAmbiguousOpener === undefined || converter.open === '"') return undefined;
  if (suggestion === undefined)
    return `${converter.open} is not closed, and the next line is another command; put the value on one line, in double quotes`;
  const problem =
    converter.firstAmbiguousOpener === "'"
      ? 'single quotes are part of the value'
      : 'a value without quotes ends at a blank';
  return `${problem}; ${suggestion.length > maxSuggestionChars ? 'use double quotes' : `did you mean: ${suggestion}`}`;
}

/** First characters that make a word suspicious. 0xe2 is the first byte of a curly quote in UTF-8. */
const suspiciousStarts = "'[{\xe2";
const blanks = /[ \t\r]*/y;
const blank = /[ \t]|$/g;

/** Whether any word begins with one of `suspiciousStarts`. `line` is Latin-1, which decodes much faster than UTF-8. */
function hasSuspiciousWord(line: string): boolean {
  for (let at = 0; ; ) {
    blanks.lastIndex = at;
    at += blanks.exec(line)![0].length;
    if (at === line.length) return false;
    if (suspiciousStarts.includes(line[at]!)) return true;
    const end = line[at] === '"' ? closingQuote(line, at + 1) : at;
    if (end < 0) return false;
    blank.lastIndex = end;
    at = blank.exec(line)!.index;
  }
}

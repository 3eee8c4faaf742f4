/**
 * Splits lines into arguments, looks up commands and parses integers (docs/internals/protocol.md). A string holds
 * bytes, one Latin-1 character each.
 */
import { quote } from '../../../shared/base/quote.js';
import type { Command, MessageName } from '../../../shared/protocol/commands.js';
import { helpLines, lineCommands } from '../../../shared/protocol/line-commands.js';

const QUOTE = 0x22;
const SINGLE_QUOTE = 0x27;
const BACKSLASH = 0x5c;
const LETTER_U = 0x75;

/**
 * Splits a line, without its line end, into `args`, and resolves quotes and escapes. Returns the name of the first
 * error from the left.
 */
export function splitArgs(line: string, args: string[]): MessageName | undefined {
  args.length = 0;
  const end = line.length;
  const hasTabs = line.includes('\t');
  let at = 0;
  for (;;) {
    while (at < end && isBlank(line.charCodeAt(at))) at++;
    if (at === end) return undefined;
    if (line.charCodeAt(at) === QUOTE) {
      const arg = quotedArg(line, at);
      if (arg.error) return arg.error;
      args.push(arg.text);
      at = arg.end;
      if (at < end && !isBlank(line.charCodeAt(at))) return 'afterQuote';
    } else {
      if (line.charCodeAt(at) === SINGLE_QUOTE && line.includes("'", at + 1)) return 'singleQuotes';
      const blankAt = hasTabs ? nextBlank(line, at) : line.indexOf(' ', at);
      args.push(line.slice(at, blankAt < 0 ? end : blankAt));
      if (blankAt < 0) return undefined;
      at = blankAt;
    }
  }
}

function isBlank(char: number): boolean {
  return char === 0x20 || char === 0x09;
}

function nextBlank(line: string, from: number): number {
  for (let at = from; at < line.length; at++) if (isBlank(line.charCodeAt(at))) return at;
  return -1;
}

interface QuotedArg {
  readonly text: string;
  /** The position after the closing quote. */
  readonly end: number;
  readonly error?: MessageName;
}

function failed(error: MessageName): QuotedArg {
  return { text: '', end: 0, error };
}

function quotedArg(line: string, openQuoteAt: number): QuotedArg {
  const closeQuoteAt = line.indexOf('"', openQuoteAt + 1);
  const text = line.slice(openQuoteAt + 1, closeQuoteAt < 0 ? line.length : closeQuoteAt);
  if (text.includes('\\')) return escapedArg(line, openQuoteAt);
  return closeQuoteAt < 0 ? failed('unterminatedQuote') : { text, end: closeQuoteAt + 1 };
}

/** Reused buffer for unescaping, because a line can have a million arguments. It grows to the longest line. */
let scratch = Buffer.alloc(256);

function escapedArg(line: string, openQuoteAt: number): QuotedArg {
  if (scratch.length < line.length) scratch = Buffer.alloc(line.length);
  const bytes = scratch;
  let length = 0;
  for (let at = openQuoteAt + 1; at < line.length; ) {
    const char = line.charCodeAt(at);
    if (char === QUOTE) return { text: bytes.toString('latin1', 0, length), end: at + 1 };
    if (char !== BACKSLASH) {
      bytes[length++] = char;
      at++;
      continue;
    }
    if (at + 1 === line.length) break;
    // Fast path for single-byte escapes, which make up most of a binary value.
    const codeUnit = hexUnit(line, at);
    if ((codeUnit >= 0 && codeUnit < 0x80) || (codeUnit >= 0xdc80 && codeUnit <= 0xdcff)) {
      bytes[length++] = codeUnit & 0xff;
      at += 6;
      continue;
    }
    const escapeChars = escapeLength(line, at);
    if (escapeChars === 0) return failed('badEscape');
    const unescapedText = resolveEscape(line, at, escapeChars);
    for (let i = 0; i < unescapedText.length; i++) bytes[length++] = unescapedText.charCodeAt(i);
    at += escapeChars;
  }
  return failed('unterminatedQuote');
}

const simpleEscapes = new Map([
  ['"', '"'],
  ['\\', '\\'],
  ['/', '/'],
  ['b', '\b'],
  ['f', '\f'],
  ['n', '\n'],
  ['r', '\r'],
  ['t', '\t'],
]);

/** Returns the length of the escape at `at`: 2, 6, or 12 for a surrogate pair; 0 if it is invalid. */
function escapeLength(line: string, at: number): number {
  const codeUnit = hexUnit(line, at);
  if (codeUnit < 0) return simpleEscapes.has(line.charAt(at + 1)) ? 2 : 0;
  if (codeUnit < 0xd800 || codeUnit > 0xdfff) return 6;
  if (codeUnit >= 0xdc00) return codeUnit >= 0xdc80 && codeUnit <= 0xdcff ? 6 : 0;
  const lowSurrogate = hexUnit(line, at + 6);
  return lowSurrogate >= 0xdc00 && lowSurrogate <= 0xdfff ? 12 : 0;
}

/** The values of hexadecimal digits, by character code; -1 for all other characters. */
const hexValues = Int8Array.from({ length: 256 }, (_, code) => {
  const value = Number.parseInt(String.fromCharCode(code), 16);
  return Number.isNaN(value) ? -1 : value;
});

/** Returns the code unit of the `\uXXXX` at `at`; -1 if there is none. */
function hexUnit(line: string, at: number): number {
  if (line.charCodeAt(at) !== BACKSLASH || line.charCodeAt(at + 1) !== LETTER_U || at + 6 > line.length) return -1;
  let codeUnit = 0;
  for (let i = at + 2; i < at + 6; i++) {
    const value = hexValues[line.charCodeAt(i)]!;
    if (value < 0) return -1;
    codeUnit = (codeUnit << 4) | value;
  }
  return codeUnit;
}

function resolveEscape(line: string, at: number, length: number): string {
  if (length === 2) return simpleEscapes.get(line.charAt(at + 1))!;
  const codeUnit = hexUnit(line, at);
  if (length === 12) {
    const lowSurrogate = hexUnit(line, at + 6);
    return utf8(0x10000 + ((codeUnit - 0xd800) << 10) + (lowSurrogate - 0xdc00));
  }
  return codeUnit >= 0xdc00 && codeUnit <= 0xdfff ? String.fromCharCode(codeUnit - 0xdc00) : utf8(codeUnit);
}

function utf8(codePoint: number): string {
  if (codePoint < 0x80) return String.fromCharCode(codePoint);
  const lastByte = 0x80 | (codePoint & 0x3f);
  if (codePoint < 0x800) return String.fromCharCode(0xc0 | (codePoint >> 6), lastByte);
  const secondLastByte = 0x80 | ((codePoint >> 6) & 0x3f);
  if (codePoint < 0x10000) return String.fromCharCode(0xe0 | (codePoint >> 12), secondLastByte, lastByte);
  return String.fromCharCode(0xf0 | (codePoint >> 18), 0x80 | ((codePoint >> 12) & 0x3f), secondLastByte, lastByte);
}

const commandsByName = new Map(lineCommands.map((command) => [command.name, command]));
const LONGEST_NAME = 16;

/** Returns the command of that name, in upper or lower case. */
export function commandNamed(arg: string): Command | undefined {
  const exactMatch = commandsByName.get(arg);
  if (exactMatch || arg.length > LONGEST_NAME || !/^[A-Za-z_-]+$/.test(arg)) return exactMatch;
  return commandsByName.get(arg.toUpperCase());
}

/** Cached HELP replies by command. The key `undefined` holds the reply to HELP without an argument. */
const helpReplies = new Map<Command | undefined, string>();

/** Returns the reply to HELP; undefined when there is no such command. */
export function helpReply(arg?: string): string | undefined {
  const command = arg === undefined ? undefined : commandNamed(arg);
  if (arg !== undefined && !command) return undefined;
  if (!helpReplies.has(command)) helpReplies.set(command, `[${helpLines(command).map(quote).join(',')}]`);
  return helpReplies.get(command);
}

const canonicalInteger = /^(?:0|-?[1-9][0-9]{0,18})$/;

/** Parses a 64-bit signed integer in canonical decimal form; undefined for any other text. */
export function parseInteger(bytes: string): bigint | undefined {
  if (!canonicalInteger.test(bytes)) return undefined;
  const value = BigInt(bytes);
  return value === BigInt.asIntN(64, value) ? value : undefined;
}

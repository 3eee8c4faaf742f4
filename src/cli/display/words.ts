/** Keys and values as a terminal may show them. A lone surrogate stands for a byte, as in the line protocol. */
import { isUtf8 } from 'node:buffer';
import { printable } from '../../terminal/report.js';

/** Quotes and escapes a string in line protocol syntax, so that the user can type it back in. */
export const quoted = (text: string): string => printable(JSON.stringify(text)).replaceAll('\ufffd', '\\ufffd');

/** Leaves a string unquoted unless that would be ambiguous. */
export const quoteIfAmbiguous = (text: string): string =>
  /^$|^["\s]|\s$|^\(nil\)$/.test(text) || !text.isWellFormed() || printable(text) !== text ? quoted(text) : text;

/** Decodes valid UTF-8 as text. Otherwise maps each byte above 0x7f to a lone surrogate. */
export const textOf = (bytes: Buffer): string =>
  isUtf8(bytes)
    ? bytes.toString()
    : bytes.toString('latin1').replace(/[\x80-\xff]/g, (byte) => String.fromCharCode(0xdc00 + byte.charCodeAt(0)));

/** Splits a text into lines, and escapes unprintable characters other than tabs. */
export const linesOf = (text: string): string[] =>
  text
    .replace(/\r?\n$/, '')
    .split(/\r?\n/)
    .map((line) => line.replace(/[^\t]+/g, printable));

/** Keys and values as a terminal may show them. A lone surrogate stands for a byte, as in the line protocol. */
import { printable } from '../../apps/terminal/report.js';

export { textOf } from '../../client/strings.js';

/** Quotes and escapes a string in line protocol syntax, so that the user can type it back in. */
export const quoted = (text: string): string => printable(JSON.stringify(text)).replaceAll('\ufffd', '\\ufffd');

/** Leaves a string unquoted unless that would be ambiguous. */
export const quoteIfAmbiguous = (text: string): string =>
  /^$|^["\s]|\s$|^\(nil\)$/.test(text) || !text.isWellFormed() || printable(text) !== text ? quoted(text) : text;

/** Splits a text into lines, and escapes unprintable characters other than tabs. */
export const linesOf = (text: string): string[] =>
  text
    .replace(/\r?\n$/, '')
    .split(/\r?\n/)
    .map((line) => line.replace(/[^\t]+/g, printable));

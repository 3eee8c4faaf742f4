/** Keys and values as a terminal may show them. A lone surrogate stands for a byte, as in the line protocol. */
import { isUtf8 } from 'node:buffer';
import { printable } from '../../terminal/report.js';

/** In quotes and with the escapes of the line protocol, so that the user can type it again. */
export const quoted = (text: string): string => printable(JSON.stringify(text));

/** Without quotes, unless the reader could then take it for another text. */
export const bare = (text: string): string =>
  /^$|^["\s]|\s$|^\(nil\)$/.test(text) || !text.isWellFormed() || printable(text) !== text ? quoted(text) : text;

/** Text keeps its characters. In anything else, each byte above 0x7f becomes its surrogate. */
export const textOf = (bytes: Buffer): string =>
  isUtf8(bytes)
    ? bytes.toString()
    : bytes.toString('latin1').replace(/[\x80-\xff]/g, (byte) => String.fromCharCode(0xdc00 + byte.charCodeAt(0)));

/** The printable lines of a text that is meant to be read as lines. Tabs stay. */
export const linesOf = (text: string): string[] =>
  text
    .replace(/\r?\n$/, '')
    .split(/\r?\n/)
    .map((line) => line.replace(/[^\t]+/g, printable));

/** Standard output of the commands for scripts. */
import { isUtf8 } from 'node:buffer';
import { type Paint, terminalPaint, uncoloured } from '../display/style.js';
import { quoted } from '../display/words.js';
import { host } from './host.js';

export const isTerminal = process.stdout.isTTY === true;
export const paint: Paint = isTerminal ? terminalPaint() : uncoloured;

/**
 * Writes to stdout with backpressure. Resolves to false if the write fails or the reader has gone; `flushOutput`
 * reports which at exit.
 */
export const print = (data: string | Buffer): Promise<boolean> =>
  new Promise((resolve) => process.stdout.write(data, (error) => resolve(!error)));

/** Warns if a prefix without matches contains `*`. Redis users type `user:*` and would trust the empty result. */
export function warnOfPattern(prefix: string): void {
  if (process.stderr.isTTY && prefix.includes('*'))
    host.notice(`no key begins with ${quoted(prefix)}; the argument is a prefix, in which * is an ordinary character`);
}

/** Formats a JSON line. As in an export, non-UTF-8 bytes are base64-encoded in a field named `…Base64`. */
export function jsonLine(
  fields: Readonly<Record<string, Buffer | string | string[] | number | boolean | null | undefined>>,
): string {
  const parts = Object.entries(fields).flatMap(([name, value]) => {
    if (value === undefined) return [];
    if (Array.isArray(value)) return `"${name}":[${value.map((text) => quoted(text))}]`;
    if (Buffer.isBuffer(value) && !isUtf8(value)) return `"${name}Base64":"${value.toString('base64')}"`;
    return `"${name}":${Buffer.isBuffer(value) || typeof value === 'string' ? quoted(value.toString()) : value}`;
  });
  return `{${parts.join(',')}}\n`;
}

/** Standard output of the commands for scripts. */
import { isUtf8 } from 'node:buffer';
import { tell } from '../../terminal/report.js';
import { type Paint, terminalPaint, uncoloured } from '../display/style.js';
import { quoted } from '../display/words.js';

export const isTerminal = process.stdout.isTTY === true;
export const paint: Paint = isTerminal ? terminalPaint() : uncoloured;

/**
 * Waits until the output has taken the data, so that a slow reader slows the command. False: the output has failed, or
 * its reader has gone. `withOutput` tells which at the end.
 */
export const print = (data: string | Buffer): Promise<boolean> =>
  new Promise((resolve) => process.stdout.write(data, (error) => resolve(!error)));

/** For a prefix that no key has. Users of Redis type `user:*`, and would take the silence for an answer. */
export function warnOfPattern(prefix: string): void {
  if (process.stderr.isTTY && prefix.includes('*'))
    tell(`no key begins with ${quoted(prefix)}; the argument is a prefix, in which * is an ordinary character`);
}

/** A line of JSON. As in an export, bytes that are no text go in base64, and their field is named so. */
export function jsonLine(
  fields: Readonly<Record<string, Buffer | string | number | boolean | null | undefined>>,
): string {
  const parts = Object.entries(fields).flatMap(([name, value]) => {
    if (value === undefined) return [];
    if (Buffer.isBuffer(value) && !isUtf8(value)) return `"${name}Base64":"${value.toString('base64')}"`;
    return `"${name}":${Buffer.isBuffer(value) || typeof value === 'string' ? quoted(value.toString()) : value}`;
  });
  return `{${parts.join(',')}}\n`;
}

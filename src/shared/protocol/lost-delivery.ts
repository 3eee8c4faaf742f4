/**
 * What a session stores for an XREADGROUP or XAUTOCLAIM whose reply it cannot keep: the error `lost` with the id of the
 * first delivered entry, so that a worker can read that entry instead of waiting to claim it.
 *
 * The line begins like any `lost`, by which a client knows that a retry cannot help. The id is in base 36,
 * so that the line fits the 63 bytes that a session always keeps.
 */
import { messages } from './commands.js';

export const lostHead = `${messages.replyLost.split(';')[0]}; `;

/** Where each command's reply line has the first entry's id. A thread returns no other form of a reply. */
const firstIds = new Map([
  ['XREADGROUP', /^\{"[^"\\]*(?:\\.[^"\\]*)*":\[\["(\d+)-(\d+)"/],
  ['XAUTOCLAIM', /^\["\d+-\d+",\[\["(\d+)-(\d+)"/],
]);

/** Returns undefined unless `program` is a command that has delivered an entry. */
export function lostDelivery(program: unknown, replyLine: string): string | undefined {
  const firstId = Array.isArray(program) ? firstIds.get(String(program[0]).toUpperCase()) : undefined;
  const parts = firstId?.exec(replyLine)?.slice(1);
  return parts && lostHead + parts.map((part) => BigInt(part).toString(36)).join('-');
}

const fromBase36 = (text: string): bigint =>
  [...text].reduce((sum, digit) => 36n * sum + BigInt(Number.parseInt(digit, 36)), 0n);

export function idOfLostDelivery(line: string): string | undefined {
  const id = line.slice(lostHead.length);
  return line.startsWith(lostHead) && /^[\da-z]+-[\da-z]+$/.test(id)
    ? id.split('-').map(fromBase36).join('-')
    : undefined;
}

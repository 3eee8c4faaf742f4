/**
 * The failures of a transaction that its node does not see: a line that the CLI refuses, and a BEGIN that is mistyped
 * beyond recognition. The CLI holds a COMMIT back until all earlier lines have replies, and sends ROLLBACK instead if
 * one of them was an error.
 */

import { printable } from '../../apps/terminal/report.js';
import { type CommandKind, kindOf } from '../../client/command-kind.js';
import { execAborted } from './multi.js';
import { mayHoldPassword } from './passwords.js';
import { nearestName } from './spelling.js';
import { nameOf } from './typed.js';

const maxStartBytes = 64;
const maxQuotedChars = 100;

/**
 * Like `kindOf`, but SQL's START TRANSACTION counts as a BEGIN, because the lines after it are meant for a transaction.
 * So does a lone word with one wrong letter, such as `BEGN`.
 */
export function intendedKindOf(line: Buffer): CommandKind {
  const kind = kindOf(line);
  if (kind !== 'write') return kind;
  const start = line.toString('latin1', 0, maxStartBytes);
  const word = /^\s*(\w+)[\s;]*$/.exec(start)?.[1] ?? '';
  return /^\s*START\s+TRANSACTION\b/i.test(start) || nearestName(word, ['BEGIN', 'MULTI']) ? 'begin' : kind;
}

/** A command as a message quotes it: short, on one line, and without a password. */
export function excerptOf(line: Buffer): string {
  const text = line.toString('utf8', 0, 4 * maxQuotedChars).trim();
  if (mayHoldPassword(text)) return `${nameOf(text)} …`;
  return printable(text.length > maxQuotedChars ? `${text.slice(0, maxQuotedChars).toWellFormed()} …` : text);
}

/** The reply to a COMMIT or EXEC after `failedLine` got an error. That line is empty if it was too long to keep. */
export function commitRefusal(name: 'COMMIT' | 'EXEC', failedLine: Buffer): string {
  if (name === 'EXEC') return execAborted;
  const cause =
    failedLine.length === 0 ? 'one of its lines was refused' : `this command failed: ${excerptOf(failedLine)}`;
  return `ERR aborted COMMIT rolled the transaction back, because ${cause}`;
}

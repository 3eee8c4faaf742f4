/**
 * The failures of a transaction that its node does not see: a line that the CLI refuses, and a BEGIN that is mistyped
 * beyond recognition. The CLI holds a COMMIT back until all earlier lines have replies, and sends ROLLBACK instead if
 * one of them was an error.
 */
import { type CommandKind, kindOf } from '../../client/command-kind.js';
import { lineCommands } from '../../protocol/line-commands.js';
import { printable } from '../../terminal/report.js';
import { execAborted } from './multi.js';
import { mayHoldPassword } from './passwords.js';
import { editDistance } from './spelling.js';
import { nameOf } from './typed.js';

const commandNames: ReadonlySet<string> = new Set(lineCommands.map(({ name }) => name));
/** The first words with which SQL dialects and other stores begin a transaction. */
const foreignBegin = /^(?:BEGIN.*|START(?:_?TRAN.*)?|TRAN(?:SACTION)?|TXN?|SAVEPOINT)$/;
const firstWord = /^\W*(\w*)[\s";]*(.{0,4})/;
const maxStartBytes = 64;
const maxQuotedChars = 100;

/** Whether the line is no command, but was probably meant to begin a transaction, as `BEGN` or `START TRANSACTION`. */
export function resemblesBegin(line: Buffer): boolean {
  const [, word = '', rest = ''] = firstWord.exec(line.toString('latin1', 0, maxStartBytes))!;
  const name = word.toUpperCase();
  if (commandNames.has(name) && name !== 'BEGIN') return false;
  // Arguments suggest another command: LOGIN is two edits from BEGIN.
  const maxDistance = rest === '' ? 2 : 1;
  const names = rest.toUpperCase() === 'TRAN' ? ['BEGIN', 'START'] : ['BEGIN', 'MULTI'];
  return foreignBegin.test(name) || names.some((one) => editDistance(name, one) <= maxDistance);
}

/** Like `kindOf`, but a mistyped BEGIN counts as one, because the lines after it are meant for a transaction. */
export function intendedKindOf(line: Buffer): CommandKind {
  const kind = kindOf(line);
  return kind === 'write' && resemblesBegin(line) ? 'begin' : kind;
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

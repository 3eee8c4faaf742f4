/** Parses `ERR code text` and `UNKNOWN code text`. Callers branch on the result, never on the text. */
import { messages } from '../shared/protocol/commands.js';
import { noDatabases } from '../shared/protocol/databases.js';

export interface ErrorReply {
  /** The whole reply, to show to the user. */
  readonly line: string;
  /** `ERR`: nothing happened. `UNKNOWN`: the command may have taken effect. */
  readonly definite: boolean;
  readonly code: string;
  readonly text: string;
  /** Distinguishes errors that have the same `code`. */
  readonly subcode: Subcode | undefined;
}

/**
 * - `no-login`: `denied` because the connection has no user, not because its user lacks a permission.
 * - `not-kept`: `lost` on all members, not only on this one: the reply was too long for the session to keep.
 * - `closing`: the node closes the connection after this reply, whichever command it answers.
 */
type Subcode = 'no-login' | 'not-kept' | 'closing';

/** Whether `line` begins with the first clause of `message`. The advice after it may differ between releases. */
const matchesFirstClause = (line: string, message: string): boolean => line.startsWith(message.split(/[:;]/)[0]!);

function subcodeOf(line: string): Subcode | undefined {
  if (matchesFirstClause(line, messages.notLoggedIn)) return 'no-login';
  if (matchesFirstClause(line, messages.replyLost)) return 'not-kept';
  return /^ERR (too-large line|out-of-memory this node) .*; closing the connection$/.test(line) ? 'closing' : undefined;
}

export const isErrorReply = (line: string): boolean => line.startsWith('ERR ') || line.startsWith('UNKNOWN ');

export function parseError(line: string): ErrorReply {
  const [kind, code = '', ...args] = line.split(' ');
  return { line, definite: kind === 'ERR', code, text: args.join(' '), subcode: subcodeOf(line) };
}

/** Rewrites the reply to the client's own SELECT, to explain what to do if the node lacks that database. */
export const explainSelect = (reply: string): string =>
  /^ERR (unsupported|\S+ DB index) /.test(reply) ? `ERR unsupported ${noDatabases}` : reply;

/** Errors as the page shows them: a sentence and a code. */
import type { ErrorReply } from '../../client/error-reply.js';
import type { Problem } from './api.js';

export class UiError extends Error {
  readonly code: Problem['code'];
  /** The node's own code, such as `too-large`, if the error is a reply. */
  readonly replyCode: string | undefined;

  constructor(code: Problem['code'], message: string, replyCode?: string) {
    super(message);
    this.code = code;
    this.replyCode = replyCode;
  }
}

export const hasReplyCode = (error: unknown, code: string): boolean =>
  error instanceof UiError && error.replyCode === code;

export const sentence = (text: string): string =>
  text.replace(/^./, (first) => first.toUpperCase()).replace(/\.?$/, '.');

export const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

const logInFirst = 'The cluster asks for a log-in. Start `distributed ui` again with --user and the name of a user.';

export function errorOf({ definite, code, text, subcode }: ErrorReply): UiError {
  if (!definite) return unknownOutcomeError(text, code);
  if (subcode === 'no-login') return new UiError('denied', logInFirst, code);
  if (code === 'denied') return new UiError('denied', sentence(`access denied: ${text}`), code);
  if (code === 'no-leader' || code === 'timeout' || code === 'stopping')
    return new UiError('unreachable', sentence(`the cluster does not serve at present: ${text}`), code);
  return new UiError('refused', sentence(`the cluster refused the command: ${text}`), code);
}

export const unknownOutcomeError = (reason: string, replyCode?: string): UiError =>
  new UiError('unknown', `The change may have taken effect (${reason}). Read the key again.`, replyCode);

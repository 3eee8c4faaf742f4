/** The one class of errors of a `connect` client. docs/reference/client.md says what each code means. */
import { type ErrorReply, parseError } from '../error-reply.js';

/** The client's own codes, and those with which a node refuses a command for good. */
export type ErrorCode =
  | 'unreachable'
  | 'timeout'
  | 'cancelled'
  | 'closed'
  | 'cluster-changed'
  | 'protocol'
  | 'tls'
  | 'denied'
  | 'unsupported'
  | 'lock-taken'
  | 'lock-lost'
  | 'bad-value'
  | 'conflict'
  | 'aborted'
  | 'compacted'
  | 'session'
  | 'lost'
  | 'failed'
  | 'no-script'
  | 'syntax'
  | 'too-large'
  | 'not-an-integer'
  | 'overflow'
  | 'wrong-type'
  | 'out-of-memory'
  | 'disk-full';

export class DistributedError extends Error {
  override readonly name = 'DistributedError';
  readonly code: ErrorCode;
  /** True: nothing happened. False: a write has happened or may still happen, at most once. */
  readonly definite: boolean;
  /** As in ES2022; repeated for programs that compile with an older `lib`. */
  declare cause?: unknown;

  constructor(code: ErrorCode, message: string, options: { definite?: boolean; cause?: unknown } = {}) {
    super(message, 'cause' in options ? { cause: options.cause } : undefined);
    this.code = code;
    this.definite = options.definite ?? true;
  }
}

export const hasCode = (error: unknown, ...codes: readonly ErrorCode[]): error is DistributedError =>
  error instanceof DistributedError && codes.includes(error.code);

export const cancelled = (signal: AbortSignal): DistributedError =>
  new DistributedError('cancelled', 'the signal of the call was aborted', { cause: signal.reason });

/** For a key whose value a page of RANGE has as null. */
export const tooLargeToList = (key: string): DistributedError =>
  new DistributedError('too-large', `the value of ${JSON.stringify(key)} is too large for a listing; read it alone`);

/** Beside the errors, because the fields of DistributedError are public API. */
const replies = new WeakMap<DistributedError, ErrorReply>();

/** The reply of a node that has caused this error, if one has. */
export const replyOf = (error: unknown): ErrorReply | undefined =>
  error instanceof DistributedError ? replies.get(error) : undefined;

export function causedBy(reply: ErrorReply | undefined, error: DistributedError): DistributedError {
  if (reply) replies.set(error, reply);
  return error;
}

/** The same error for a write that was sent, and whose outcome the client has not learned. */
export function withUnknownOutcome(error: DistributedError): DistributedError {
  const { code, message, cause } = error;
  const options = { definite: false, ...(cause === undefined ? {} : { cause }) };
  // A message may quote replies. Their assurance does not hold for an earlier sending.
  const [reason] = message.split('; nothing was done');
  return causedBy(replyOf(error), new DistributedError(code, `${reason}; the write may have taken effect`, options));
}

/** The error for a line `ERR code message` or `UNKNOWN code message`. */
export function refusalOf(line: string): DistributedError {
  const reply = parseError(line);
  return causedBy(reply, new DistributedError(reply.code as ErrorCode, reply.text, { definite: reply.definite }));
}

/** For `catch`: goes on after any error of the cluster. */
export function withoutCluster(error: unknown): undefined {
  if (!(error instanceof DistributedError)) throw error;
}

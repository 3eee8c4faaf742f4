/** The one class of errors of a `connect` client. docs/client.md says what each code means. */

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

/** The same error for a write that was sent, and whose outcome the client has not learned. */
export const withUnknownOutcome = ({ code, message, cause }: DistributedError): DistributedError =>
  new DistributedError(code, `${message.replace(/; nothing was done.*/, '')}; the write may have taken effect`, {
    definite: false,
    ...(cause === undefined ? {} : { cause }),
  });

/** The error for a line `ERR code message`. */
export function refusalOf(line: string): DistributedError {
  const [, code = '', ...words] = line.split(' ');
  return new DistributedError(code as ErrorCode, words.join(' '));
}

/**
 * Handles failed assertions and unexpected exceptions in requests. They fail only the request. Crashing the node would
 * let the retried request crash every other node too.
 *
 * Invariants: each is counted and logged on the node where it happened. The reply says "nothing was done" only if the
 * request's write buffer or its whole round was dropped.
 */

import type { ReplicaApi } from '../../core/replica/api.js';
import { Failure } from '../commands/replies/reply.js';
import { Undecided } from './errors.js';

/** The same error is logged at most this often, because clients may repeat a request thousands of times a second. */
const minLogIntervalMs = 1_000;

const messageOf = (error: unknown): string => (error instanceof Error ? error.message : String(error));

export const internalFailure = (error: unknown): Failure =>
  new Failure(`ERR internal error (${messageOf(error)}); nothing was done, please report this bug`);

export class InternalErrors {
  readonly #replica: ReplicaApi;
  /** The messages that were logged since `#windowStartedAt`. */
  readonly #loggedMessages = new Set<string>();
  #windowStartedAt = 0;

  constructor(replica: ReplicaApi) {
    this.#replica = replica;
  }

  readonly report = (error: unknown): void => {
    const [message, now] = [messageOf(error), this.#replica.now()];
    this.#replica.meters.internalErrors++;
    if (now - this.#windowStartedAt >= minLogIntervalMs) {
      this.#loggedMessages.clear();
      this.#windowStartedAt = now;
    }
    if (this.#loggedMessages.has(message)) return;
    this.#loggedMessages.add(message);
    const stack = error instanceof Error ? error.stack : undefined;
    this.#replica.options.log('error', `internal error in a request: ${message}`, { event: 'request.bug', stack });
  };

  /** Converts a rejection to a reply. A Failure is kept; after any other error, the outcome is unknown. */
  readonly toReply = (error: unknown): Failure => {
    if (error instanceof Failure) return error;
    this.report(error);
    return new Undecided(`UNKNOWN internal error (${messageOf(error)}); the request may have taken effect`);
  };

  /** Error handler for background work that is retried: ignores a Failure, and reports other errors. */
  readonly ignoreFailure = (error: unknown): undefined => void this.toReply(error);
}

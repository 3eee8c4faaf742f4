/**
 * Assertions, which stay on in production. A node whose own state contradicts an invariant must not go on: it could
 * acknowledge, vote or answer on the basis of that state.
 *
 * An assertion guards what only a bug can break. What a client, a peer or a disk can cause gets an error of its own.
 * docs/internals/decisions.md, "Checks at run time", describes the effect of a failed assertion.
 */

export class InvariantError extends Error {
  readonly code: string = 'invariant';
}

/**
 * Throws an InvariantError unless `condition` holds. `message` is a constant, so that a passed assertion allocates
 * nothing. For a message with values, write `if (…) throw new InvariantError(…)`.
 */
export function assert(condition: boolean, message: string): asserts condition {
  if (!condition) throw new InvariantError(message);
}

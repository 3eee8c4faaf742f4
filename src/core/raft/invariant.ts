import { InvariantError } from '../../shared/base/assert.js';

/**
 * Thrown when a Raft invariant is violated, because of a bug, a disk that lost confirmed writes, or two members with
 * the same id. The node must stop.
 */
class RaftInvariantError extends InvariantError {
  override readonly code = 'raft-invariant';
}

/**
 * Thrown when this node's log lacks entries that it has acknowledged to the leader. Either the disk lost them, or the
 * data directory is an old copy.
 */
export class LostEntriesError extends RaftInvariantError {}

/** Thrown when the leader's log contradicts entries that this node has committed: a majority has lost them. */
export class ContradictedEntriesError extends RaftInvariantError {}

/**
 * Throws a RaftInvariantError, which stops the node. `text` tells the operator what was found and what was expected.
 */
export function failInvariant(text: string): never {
  throw new RaftInvariantError(`raft invariant: ${text}`);
}

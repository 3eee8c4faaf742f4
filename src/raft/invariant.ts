import { InvariantError } from '../base/assert.js';

/**
 * An invariant of Raft does not hold: because of a bug, a disk that lost confirmed writes, or two members with the same
 * id. The node must stop.
 */
class RaftInvariantError extends InvariantError {
  override readonly code = 'raft-invariant';
}

/**
 * The leader counts on entries that this node acknowledged, but its log does not have them. Its disk has lost them, or
 * the directory is an old copy.
 */
export class LostEntriesError extends RaftInvariantError {}

/**
 * Stops the node with a message for its operator. `text` says what is wrong and, where that helps, what would be right.
 */
export function failInvariant(text: string): never {
  throw new RaftInvariantError(`raft invariant: ${text}`);
}

/**
 * The follower's side of replication (§5.3): up to where its log is verified against the leader's, and what it must
 * answer.
 *
 * Invariant: a follower acknowledges min(what its disk holds, what this leader's appends have verified). The disk alone
 * proves nothing: after the part that matches, it may hold entries of an earlier leader that the current leader does
 * not have.
 */
import { assert } from '../../shared/base/assert.js';
import { ContradictedEntriesError, failInvariant } from './invariant.js';
import type { LogView } from './log-view.js';
import type { AppendRequest } from './types.js';

export class Following {
  readonly #log: LogView;
  /** The highest index up to which this node's log is known to match the current leader's. */
  verifiedIndex: number;
  /** The index last acknowledged to the current leader, and whether another acknowledgement must be sent. */
  #lastAckIndex: number;
  #isAckDue = false;

  constructor(log: LogView, commit: number) {
    this.#log = log;
    this.verifiedIndex = commit;
    this.#lastAckIndex = commit;
  }

  /** Resets after a leader change. Only committed entries are certain to be in the next leader's log. */
  begin(commit: number): void {
    this.verifiedIndex = commit;
    this.#lastAckIndex = commit;
    this.#isAckDue = false;
  }

  /** Schedules another response, because the leader does not know what this node has. */
  answerAgain(): void {
    this.#isAckDue = true;
  }

  /** The highest index that this node may acknowledge: it is on disk, and verified by the current leader's appends. */
  get durableIndex(): number {
    return Math.min(this.#log.persisted, this.verifiedIndex);
  }

  /** Called when more entries are durable. Schedules an acknowledgement if `durableIndex` has advanced. */
  persisted(): void {
    if (this.durableIndex > this.#lastAckIndex) this.#isAckDue = true;
  }

  /**
   * Called when a snapshot up to `index` is durable. Marks its entries as verified, since they are committed, and
   * schedules an acknowledgement.
   */
  installed(index: number): void {
    this.verifiedIndex = Math.max(index, Math.min(this.verifiedIndex, this.#log.lastIndex));
    this.#isAckDue = true;
  }

  /**
   * Shortens an append that begins before the end of this node's snapshot: the snapshot holds committed entries, which
   * need no comparison. Returns undefined when no entry remains; the answer then tells the leader how far this node is.
   */
  trim(request: AppendRequest): AppendRequest | undefined {
    const prevIndex = this.#log.firstIndex - 1;
    const prevTerm = this.#log.term(prevIndex);
    const skipCount = prevIndex - request.prevIndex;
    if (request.entries.length < skipCount) {
      this.#isAckDue = true;
      return undefined;
    }
    const { term } = request.entries[skipCount - 1]!;
    if (term !== prevTerm)
      throw new ContradictedEntriesError(
        `raft invariant: leader ${request.from} has term ${term} at ${prevIndex}, but this node's snapshot has term ${prevTerm}`,
      );
    return { ...request, prevIndex, prevTerm, entries: request.entries.slice(skipCount) };
  }

  /**
   * Stores the entries of an append whose previous entry matches. Returns the last index up to which the append proves
   * that the logs match.
   */
  accept({ prevIndex, entries }: AppendRequest, commit: number): number {
    const last = prevIndex + entries.length;
    this.#log.merge(entries, Math.max(commit, this.verifiedIndex));
    assert(last <= this.#log.lastIndex, 'raft: a follower verified entries that its log lacks');
    this.verifiedIndex = Math.max(this.verifiedIndex, last);
    // Entries that are not on disk yet are acknowledged later, by `persisted`.
    if (this.durableIndex >= last) this.#isAckDue = true;
    return last;
  }

  /**
   * Called when the log has no entry (prevIndex, prevTerm). Returns the last index at which the two logs may match,
   * skipping all entries with a term above `prevTerm`.
   */
  conflictHint({ from, prevIndex, prevTerm }: AppendRequest, commit: number): number {
    if (prevIndex <= commit) {
      throw new ContradictedEntriesError(
        `raft invariant: leader ${from} has term ${prevTerm} at ${prevIndex}, but this node has that entry committed with term ${this.#log.term(prevIndex)}`,
      );
    }
    return this.#log.lastWithTerm(commit, Math.min(prevIndex, this.#log.lastIndex), prevTerm);
  }

  /**
   * Returns the index to acknowledge and clears the pending flag. Returns undefined if no acknowledgement is pending.
   */
  takeAckIndex(): number | undefined {
    if (!this.#isAckDue) return undefined;
    this.#isAckDue = false;
    this.#lastAckIndex = this.durableIndex;
    return this.#lastAckIndex;
  }
}

/** Checks that indexes have no gap, that terms never fall, and that no term is above the leader's. */
export function checkEntries({ from, term, prevIndex, prevTerm, entries }: AppendRequest): void {
  let index = prevIndex;
  let minTerm = prevTerm;
  for (const entry of entries) {
    index++;
    if (entry.index !== index || entry.term < minTerm || entry.term > term) {
      failInvariant(
        `node ${from} of term ${term} sent entry ${entry.index} of term ${entry.term}, but entry ${index} of a term from ${minTerm} to ${term} must follow`,
      );
    }
    minTerm = entry.term;
  }
}

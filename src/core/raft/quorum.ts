/**
 * Computes majorities. No other file counts votes or acknowledgements.
 *
 * Any two majorities share a member (§5.2, §5.4.3); all of Raft's safety rests on this. While two memberships are
 * joint, every decision takes a majority of each (§6, dissertation §4.3), so neither can decide without the other. No
 * other file needs to know this.
 */
import { failInvariant } from './invariant.js';
import type { Membership, NodeId } from './types.js';

/** The election result so far. `lost` means that the outstanding votes can no longer make a majority. */
export type VoteResult = 'won' | 'lost' | 'open';

export class Voters {
  /** The voter ids, in configuration order so that iteration is deterministic. */
  readonly ids: readonly NodeId[];
  readonly #majority: number;
  readonly #scratch: number[] = [];

  constructor(ids: readonly NodeId[]) {
    if (new Set(ids).size !== ids.length || ids.includes(0)) {
      failInvariant(`voters are [${ids.join(', ')}]; ids must be unique and not 0`);
    }
    this.ids = [...ids];
    this.#majority = Math.floor(ids.length / 2) + 1;
  }

  /** Whether `test` holds for a majority. Always false without voters. */
  majority(test: (id: NodeId) => boolean): boolean {
    let count = 0;
    for (let i = 0; i < this.ids.length; i++) if (test(this.ids[i]!)) count++;
    return count >= this.#majority;
  }

  /** The largest index that a majority has reached (§5.3, §5.4: matchIndex[i] ≥ N). */
  majorityIndex(indexOf: (id: NodeId) => number): number {
    const scratch = this.#scratch;
    for (let i = 0; i < this.ids.length; i++) scratch[i] = indexOf(this.ids[i]!);
    // Insertion sort, descending: the numbers are few, this runs every loop iteration, and it allocates nothing.
    for (let i = 1; i < scratch.length; i++) {
      const index = scratch[i]!;
      let at = i;
      for (; at > 0 && scratch[at - 1]! < index; at--) scratch[at] = scratch[at - 1]!;
      scratch[at] = index;
    }
    return scratch[this.#majority - 1]!;
  }
}

/**
 * Computes majorities for a membership. A joint membership needs a majority of both its new and its outgoing voters.
 */
export class Quorum {
  /** Every voter once, in the order of the membership. */
  readonly ids: readonly NodeId[];
  readonly #incoming: Voters;
  readonly #outgoing: Voters | undefined;

  constructor({ voters, outgoing }: Membership) {
    this.#incoming = new Voters(voters);
    this.#outgoing = outgoing.length > 0 ? new Voters(outgoing) : undefined;
    this.ids = [...new Set([...voters, ...outgoing])];
  }

  has(id: NodeId): boolean {
    return this.ids.includes(id);
  }

  /** Whether `id` is the only voter. */
  isSoleVoter(id: NodeId): boolean {
    return this.ids.length === 1 && this.ids[0] === id;
  }

  majority(test: (id: NodeId) => boolean): boolean {
    return this.#incoming.majority(test) && (this.#outgoing === undefined || this.#outgoing.majority(test));
  }

  majorityIndex(indexOf: (id: NodeId) => number): number {
    const majorityIndex = this.#incoming.majorityIndex(indexOf);
    return this.#outgoing === undefined
      ? majorityIndex
      : Math.min(majorityIndex, this.#outgoing.majorityIndex(indexOf));
  }

  voteResult(votes: ReadonlyMap<NodeId, boolean>): VoteResult {
    if (this.majority((id) => votes.get(id) === true)) return 'won';
    return this.majority((id) => votes.get(id) !== false) ? 'open' : 'lost';
  }
}

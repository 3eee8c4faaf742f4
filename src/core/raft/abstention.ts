/**
 * A member whose log was corrupt abstains until it has recovered every entry that it may have acknowledged and lost.
 *
 * A majority may have counted those acknowledgements. So the member neither votes nor stands for election, and the
 * leader does not count what it acknowledges. Meanwhile it receives the log like any other follower.
 *
 *     member  puts the number of its repair, drawn at random, into its answers to appends and heartbeats
 *     leader  learns of the repair, discards what the member had acknowledged, and appends an entry of its own term;
 *             when the others have committed an index beyond the end that its log had, it sends the member that index
 *             ("cleared")
 *     member  counts again when its disk holds everything up to that index and this leader's appends have verified it
 *
 * Why this is enough: every entry that was committed with a lost acknowledgement lies below the cleared index.
 * - An entry of an earlier term is in this leader's log. The majority that acknowledged the entry and the majority that
 *   elected the leader share a member that did both, and a member that has lost entries does not vote.
 * - An entry of this leader's own term was in its log when it learned of the repair.
 *
 * An acknowledgement from before the repair may arrive late. Its index lies below the cleared index, so the leader
 * ignores it.
 *
 * Term and vote have files of their own and usually survive. Then the member still confirms reads while it repairs its
 * log. If they are lost too, it confirms no reads, because it may already have followed a leader of a later term.
 */
export class Abstention {
  readonly repair: number;
  #clearedIndex = Number.POSITIVE_INFINITY;

  /** `repair` is the random, nonzero id of this log repair. */
  constructor(repair: number) {
    this.repair = repair;
  }

  /** Records that the leader committed `index` without this member. The repair ends once that index is durable here. */
  setClearedIndex(index: number): void {
    this.#clearedIndex = index;
  }

  /** Called when the leader changes. The new leader sets its own cleared index, and accepts no response below it. */
  resetClearedIndex(): void {
    this.#clearedIndex = Number.POSITIVE_INFINITY;
  }

  /** Whether the repair is over. `durableIndex`: the disk holds the leader's log up to this index. */
  isOver(durableIndex: number): boolean {
    return durableIndex >= this.#clearedIndex;
  }
}

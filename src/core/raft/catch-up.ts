/**
 * Decides whether a learner keeps up, by measuring rounds of replication (dissertation §4.2.1). A round ends when the
 * learner has everything that the leader's log held when the round began. If the learner is fast enough, each round has
 * less to transfer than the one before. Once a round takes less than an election timeout, the learner would delay
 * commits as a voter for no longer than a change of leader does.
 */
export class CatchUp {
  /** The index that ends the current round, or 0 if the learner has everything and no round is in progress. */
  #target: number;
  /** Tick at which the round began. */
  #roundStart: number;
  /** Whether the last complete round took less than an election timeout. */
  #lastRoundWasShort = false;

  constructor(target: number, now: number) {
    this.#target = target;
    this.#roundStart = now;
  }

  /** Records that the learner has all entries up to `match`. `now` and `electionTimeout` are in ticks. */
  recordMatch(match: number, lastIndex: number, now: number, electionTimeout: number): void {
    if (match < this.#target) return;
    if (this.#target > 0) this.#lastRoundWasShort = now - this.#roundStart < electionTimeout;
    this.#begin(match, lastIndex, now);
  }

  #begin(match: number, lastIndex: number, now: number): void {
    this.#target = lastIndex > match ? lastIndex : 0;
    this.#roundStart = now;
  }

  /**
   * Whether the learner has all entries, or both its previous and current catch-up rounds took under an election
   * timeout.
   */
  isCaughtUp(match: number, lastIndex: number, now: number, electionTimeout: number): boolean {
    if (this.#target === 0) this.#begin(match, lastIndex, now);
    if (this.#target === 0) return true;
    return this.#lastRoundWasShort && now - this.#roundStart < electionTimeout;
  }
}

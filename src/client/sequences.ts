/** What a client must know about the sequences of a retry session, to send a write again safely. */

/** The server keeps the replies of this many sequences, counted from the lowest unanswered one. */
export const window = 256;

/** Errors that every retry gets too: the server has stored them as the outcome, or the line itself is invalid. */
const deterministicErrors = /^ERR (syntax|not-an-integer|overflow|wrong-type|conflict|aborted) /;

/**
 * Whether the reply to a retry leaves the first send's outcome unknown. For example, a node without a leader refuses
 * the line even if another node has already executed it.
 */
export function leavesOutcomeUnknown(reply: string): boolean {
  return reply.startsWith('ERR ') && !deterministicErrors.test(reply);
}

/** The sequences that a client has sent and may send again, because it does not know their outcome. */
export class UnansweredSequences {
  readonly #sequences = new Set<number>();

  /**
   * Records a sequence, and returns the lowest sequence whose reply the server must keep. The result is less than
   * `window` below `sequence`. Otherwise the server would refuse the command, and an abandoned sequence would block the
   * session.
   */
  add(sequence: number): number {
    // Do not record an invalid sequence: the server refuses it, and it must not affect later commands.
    if (!Number.isSafeInteger(sequence) || sequence < 1) return sequence;
    let lowest = sequence;
    for (const other of this.#sequences) {
      if (Math.abs(sequence - other) >= window) this.#sequences.delete(other);
      else lowest = Math.min(lowest, other);
    }
    this.#sequences.add(sequence);
    return lowest;
  }

  replied(sequence: number, reply: string): void {
    if (!/^UNKNOWN (?!failed )/.test(reply) && !leavesOutcomeUnknown(reply)) this.#sequences.delete(sequence);
  }
}

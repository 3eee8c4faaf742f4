import type { NodeId } from './types.js';

/**
 * A transfer of leadership to another voter (dissertation §3.10). The leader stops accepting proposals, brings the
 * other node up to date, and then tells it to campaign without waiting. That node wins at once unless it fails or
 * messages are lost. After an election timeout the leader accepts proposals again. A distant node gets extra time, but
 * only while it keeps answering: a long round trip delays its answers, whereas a freeze interrupts them.
 *
 * The transfer cannot be taken back completely. A node that was told to campaign may do so at any later time in this
 * term, and the other voters will vote for it even though they still hear from this leader. That is safe, but it breaks
 * leases: a leader that has told a node to campaign has no lease for the rest of its term (reads.ts).
 */
export class Transfer {
  readonly to: NodeId;
  readonly #startTick: number;
  readonly #extraTicks: number;
  #sent = false;

  constructor(to: NodeId, now: number, extraTicks: number) {
    this.to = to;
    this.#startTick = now;
    this.#extraTicks = extraTicks;
  }

  /** Whether the successor must be told to campaign now. Returns true once, and again after `repeat`. */
  shouldSendTimeoutNow(): boolean {
    const shouldSendTimeoutNow = !this.#sent;
    this.#sent = true;
    return shouldSendTimeoutNow;
  }

  /** Allows TimeoutNow to be sent again with the next heartbeat, in case it was lost. */
  repeat(): void {
    this.#sent = false;
  }

  expired(now: number, electionTimeout: number, isAnswering: boolean): boolean {
    return now - this.#startTick >= electionTimeout + (isAnswering ? this.#extraTicks : 0);
  }
}

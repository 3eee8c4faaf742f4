/**
 * Times one connection's replies, one at a time, and decides when to ask the node whether it is slow. The client cannot
 * tell that itself: a late reply may come from its own event loop, from distance, or from load on the whole cluster.
 *
 * Invariant: prompt replies and prompt pings cause no further request, unless the application sets `probeWatches`. A
 * reply is prompt if it takes little more than the connection's round trip. A long round trip is questioned only once,
 * because the greeting may have come after a delay began, but before the node noticed it.
 */
import { type FoundNode, slowMsIn } from './greeting.js';
import type { Placement } from './placement.js';

const lateMs = 40;
/** STATUS waits for the calls before it. So the longer replies have been late, the more rarely it is sent. */
const pauseShare = 1 / 8;
/** Lateness has ended only after this long without a late reply: reads may be prompt while all writes are late. */
const quietMs = 5_000;
/** The interval of `probeWatches`: a long poll with changes cannot be timed, unlike an idle one's pings. */
const maxPauseMs = 10_000;

export class Lateness {
  /** The request whose reply is being timed. */
  #timed: unknown;
  readonly #placement: Placement;
  readonly #node: FoundNode;
  #sentAtMs = 0;
  /** The longest wait since the last reply to STATUS. */
  #waitedMs = 0;
  /** The longest time without any reply within those waits. Unlike them, it does not grow with the client's queue. */
  #silenceMs = 0;
  #heardMs = 0;
  #shortestMs = Number.POSITIVE_INFINITY;
  /** When replies became late, or much later than before, and how long the first of them took. */
  #lateSinceMs: number;
  #firstLateWaitMs = 0;
  #lastLateAtMs = Number.NEGATIVE_INFINITY;
  #askedAtMs: number;
  #isDenied = false;
  /** Whether the node called itself slow when it last told. Its round trip is then no measure of its distance. */
  #isSlow: boolean;
  /** Whether the node has denied being slow, long enough after the greeting to have noticed an earlier delay. */
  #isDistanceConfirmed = false;
  /** Whether a reply has come while no request was being timed, since the last reply to STATUS. */
  #hasUntimedReply = false;

  constructor(placement: Placement, node: FoundNode) {
    this.#placement = placement;
    this.#node = node;
    this.#lateSinceMs = node.greetedAtMs;
    this.#askedAtMs = node.greetedAtMs;
    this.#isSlow = Boolean(node.slowMs);
  }

  #isLate(waitMs: number): boolean {
    return waitMs >= lateMs + (this.#isSlow ? 0 : Math.min(this.#node.greetingMs, this.#shortestMs));
  }

  onSent(request: unknown, nowMs: number): void {
    if (this.#timed !== undefined) return;
    this.#timed = request;
    this.#heardMs = nowMs;
    this.#sentAtMs = nowMs;
  }

  onReply(request: unknown): void {
    this.#hasUntimedReply ||= this.#timed === undefined;
    if (this.#timed === undefined) return;
    const nowMs = this.#node.wire.heardMs;
    this.#silenceMs = Math.max(this.#silenceMs, nowMs - this.#heardMs);
    this.#heardMs = nowMs;
    if (request !== this.#timed) return;
    this.#timed = undefined;
    this.#shortestMs = Math.min(this.#shortestMs, nowMs - this.#sentAtMs);
    this.#waitedMs = Math.max(this.#waitedMs, nowMs - this.#sentAtMs);
    this.#trackOnset(nowMs - this.#sentAtMs, nowMs);
  }

  #trackOnset(waitMs: number, nowMs: number): void {
    if (!this.#isLate(waitMs)) {
      if (nowMs - this.#lastLateAtMs >= quietMs) this.#firstLateWaitMs = 0;
      return;
    }
    this.#lastLateAtMs = nowMs;
    if (waitMs < 2 * this.#firstLateWaitMs + lateMs) return;
    this.#lateSinceMs = this.#sentAtMs;
    this.#firstLateWaitMs = waitMs;
  }

  /** `isBusy`: replies are outstanding, so STATUS would hold the next calls back for a round trip. */
  shouldAsk(nowMs: number, probesPolls: boolean, isBusy: boolean): boolean {
    const isLate = this.#isLate(this.#waitedMs);
    const doubtsDistance = !this.#isDistanceConfirmed && this.#waitedMs >= lateMs;
    if (this.#isDenied || !(isLate || doubtsDistance || (probesPolls && this.#hasUntimedReply))) return false;
    const isUrgent = isLate && (!isBusy || this.#node.slowMs || this.#silenceMs >= 2 * this.#shortestMs + lateMs);
    const pauseMs = isUrgent ? Math.min((nowMs - this.#lateSinceMs) * pauseShare, maxPauseMs) : maxPauseMs;
    if (nowMs < this.#askedAtMs + pauseMs || !this.#placement.mayAsk(nowMs)) return false;
    this.#askedAtMs = nowMs;
    return true;
  }

  onStatus(reply: string): void {
    const slowMs = slowMsIn(reply);
    const replyMs = this.#node.wire.heardMs - this.#askedAtMs;
    if (slowMs) this.#placement.leave(this.#node, Math.max(slowMs, this.#waitedMs), replyMs);
    this.#isSlow = Boolean(slowMs);
    this.#isDistanceConfirmed ||= !slowMs && this.#askedAtMs >= this.#node.greetedAtMs + maxPauseMs;
    this.#isDenied = reply.startsWith('ERR denied');
    this.#waitedMs = 0;
    this.#silenceMs = 0;
    this.#hasUntimedReply = false;
  }
}

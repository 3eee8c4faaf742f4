/**
 * Notices a node that owes a reply and sends nothing. It may be frozen or cut off, or only slow.
 *
 * After each second without a reply the client greets the node on a second connection, and the other members if that
 * gets no answer or shows no leader. It moves to the first that knows a leader. A node that does answer there is left
 * too after some seconds, because the first connection alone may be dead. That time doubles until a call gets its
 * reply: otherwise a cluster that is slower than this would never answer.
 *
 * A node holds a write back while a long request has its key reserved, and its greeting tells of the reservation.
 * Every other node would do the same, so that delay does not count.
 *
 * With a fixed limit the client probes only its own node, once the limit passes, and leaves it unless a reservation is
 * the cause.
 */

import { isFound } from './discovery.js';
import type { Found } from './greeting.js';
import type { Link } from './link.js';
import type { Members } from './members.js';
import type { Timer, Wire } from './platform.js';

interface WatchdogHost {
  readonly limitMs: number | undefined;
  /** Asks the node for a sign of life on the connection itself. Returns false if that is not possible. */
  nudge(): boolean;
  /** Called when the node holds writes back. Returns whether the next reply is for a write with a waiting caller. */
  held(): boolean;
  leave(reason: string): void;
}

const probeMs = 1_000;
const minTimeoutMs = 3_000;
/** A reservation may reach a node this much later than a write that it holds. */
const reservationLagMs = 500;

export class Watchdog {
  readonly #members: Members;
  readonly #link: Link;
  readonly #host: WatchdogHost;
  #timer: Timer | undefined;
  /** When the client began to wait for a reply. */
  #sinceMs = 0;
  /** When a reservation last explained a missing reply. */
  #heldMs = Number.NEGATIVE_INFINITY;
  /** The time of the next check. It outlasts `stop`, or calls with short deadlines would never lead to a probe. */
  #dueMs = 0;
  #timeoutMs = minTimeoutMs;

  constructor(members: Members, link: Link, host: WatchdogHost) {
    this.#members = members;
    this.#link = link;
    this.#host = host;
  }

  /** Starts watching for a reply. If `wasOwed`, one was already outstanding, so the wait is not restarted. */
  watch(wasOwed: boolean): void {
    const nowMs = this.#members.options.platform.now();
    if (!wasOwed) this.#sinceMs = nowMs;
    if (!this.#timer) this.#checkIn(wasOwed ? Math.max(0, this.#dueMs - nowMs) : (this.#host.limitMs ?? probeMs));
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  progressed(): void {
    this.#timeoutMs = minTimeoutMs;
  }

  #checkIn(ms: number): void {
    const { platform } = this.#members.options;
    this.#dueMs = platform.now() + ms;
    this.#timer = platform.after(ms, () => this.#check());
  }

  #check(): void {
    const wire = this.#link.wire;
    this.#timer = undefined;
    if (!wire) return;
    const nowMs = this.#members.options.platform.now();
    const unresponsiveMs = nowMs - Math.max(this.#sinceMs, wire.heardMs);
    const { limitMs } = this.#host;
    const replyTimeoutMs = limitMs ?? probeMs;
    // Timers may fire a little early.
    if (unresponsiveMs < replyTimeoutMs - 2) {
      this.#checkIn(replyTimeoutMs - unresponsiveMs);
      return;
    }
    this.#checkIn(replyTimeoutMs);
    if (limitMs !== undefined) this.#leaveUnlessHeld(wire, unresponsiveMs, limitMs);
    else if (!this.#host.nudge()) this.#probe(wire, unresponsiveMs);
  }

  /** Whether one reservation spans the whole wait. Between two reservations, the node would have replied. */
  #isHeld({ reservedMs }: Found, unresponsiveMs: number): boolean {
    return reservedMs !== undefined && reservedMs + reservationLagMs >= unresponsiveMs && this.#host.held();
  }

  #leaveUnlessHeld(wire: Wire, unresponsiveMs: number, limitMs: number): void {
    const { address, heardMs } = wire;
    this.#link.probe([address], (found) => {
      if (isFound(found)) found.wire.close();
      if (wire.heardMs !== heardMs || (isFound(found) && this.#isHeld(found, unresponsiveMs))) return;
      this.#host.leave(`no answer within ${limitMs / 1_000} s`);
    });
  }

  #probe(wire: Wire, unresponsiveMs: number): void {
    const { address, heardMs } = wire;
    const nowMs = this.#members.options.platform.now();
    const isOverdue = Math.min(unresponsiveMs, nowMs - this.#heldMs) >= this.#timeoutMs;
    const others = this.#members.others(address);
    this.#link.probe(isOverdue ? [...others, address] : [address, ...others], (found) => {
      if (!isFound(found)) {
        // A search for a new connection finds out whether the cluster is gone.
        if (isOverdue && this.#members.verdict(found)) this.#host.leave('it is silent');
        return;
      }
      if (wire.heardMs !== heardMs || (found.wire.address === address && !isOverdue)) {
        if (wire.heardMs === heardMs && this.#isHeld(found, unresponsiveMs)) this.#heldMs = nowMs;
        found.wire.close();
        return;
      }
      if (isOverdue) this.#timeoutMs *= 2;
      this.#link.leave();
      this.#link.adopt(found);
    });
  }
}

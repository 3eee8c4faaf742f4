/**
 * Notices a node that owes a reply and sends nothing. It may be frozen or cut off, or only slow.
 *
 * After each second without a reply the client probes the node on a second connection. If the probe gets no answer or
 * shows no leader, the client moves to the first other member that knows a leader. Even if the probe succeeds, the
 * client reconnects after a timeout of some seconds, because only the first connection may be dead. This timeout
 * doubles until a call, or a whole transaction, has ended; otherwise a slow cluster could never answer in time.
 *
 * Some delays do not count, because every other node would cause them too: the node is running this connection's long
 * request, has its BEGIN in a contention queue, or holds a write back while a long request has its key reserved. Its
 * greeting tells of these.
 *
 * If `limitMs` is set, the client probes only its own node, once the limit passes, and leaves it unless one of these
 * is the cause.
 */

import { isFound, type Outcome } from './discovery.js';
import type { FoundNode } from './greeting.js';
import type { Link } from './link.js';
import type { Members } from './members.js';
import type { Timer, Wire } from './platform.js';

export type Delay = 'long request' | 'reservation';

interface WatchdogHost {
  readonly limitMs: number | undefined;
  /** Asks the node for a sign of life on the connection itself. Returns false if that is not possible. */
  ping(): boolean;
  /**
   * Called when the node reports a delay. Returns true if that explains the missing reply to the oldest unanswered
   * call, and its caller still awaits it.
   */
  held(delay: Delay): boolean;
  /** The node's name for the connection. */
  connection(): string | undefined;
  /** Whether the oldest unanswered call is, or is likely to be, a long request. */
  mayBeLong(): boolean;
  leave(reason: string): void;
}

const probeMs = 1_000;
/** A node that runs a long request may be slow to answer a probe. With this, a frozen one is still left within 2 s. */
const busyHeadStartMs = 900;
const minTimeoutMs = 3_000;
/** How much younger than the wait a key reservation may be and still explain it, as a node may learn of it late. */
const reservationLagMs = 500;

export class Watchdog {
  readonly #members: Members;
  readonly #link: Link;
  readonly #host: WatchdogHost;
  #timer: Timer | undefined;
  /** When the client began to wait for a reply. */
  #waitingSinceMs = 0;
  /** When a `Delay` last explained a missing reply. */
  #lastHeldMs = Number.NEGATIVE_INFINITY;
  /** The time of the next check. `stop` keeps it; otherwise calls with short deadlines would never trigger a probe. */
  #nextCheckMs = 0;
  #timeoutMs = minTimeoutMs;

  constructor(members: Members, link: Link, host: WatchdogHost) {
    this.#members = members;
    this.#link = link;
    this.#host = host;
  }

  /** Starts watching for a reply. If `wasWaiting`, one was already outstanding, so the wait is not restarted. */
  watch(wasWaiting: boolean): void {
    const nowMs = this.#members.options.platform.now();
    if (!wasWaiting) this.#waitingSinceMs = nowMs;
    if (!this.#timer)
      this.#scheduleCheck(wasWaiting ? Math.max(0, this.#nextCheckMs - nowMs) : (this.#host.limitMs ?? probeMs));
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  resetTimeout(): void {
    this.#timeoutMs = minTimeoutMs;
  }

  #scheduleCheck(ms: number): void {
    const { platform } = this.#members.options;
    this.#nextCheckMs = platform.now() + ms;
    this.#timer = platform.after(ms, () => this.#check());
  }

  #check(): void {
    const wire = this.#link.wire;
    this.#timer = undefined;
    if (!wire) return;
    const nowMs = this.#members.options.platform.now();
    const unresponsiveMs = nowMs - Math.max(this.#waitingSinceMs, wire.heardMs);
    const { limitMs } = this.#host;
    const replyTimeoutMs = limitMs ?? probeMs;
    // Timers may fire a little early.
    if (unresponsiveMs < replyTimeoutMs - 2) {
      this.#scheduleCheck(replyTimeoutMs - unresponsiveMs);
      return;
    }
    this.#scheduleCheck(replyTimeoutMs);
    if (limitMs !== undefined) this.#leaveUnlessHeld(wire, unresponsiveMs, limitMs);
    else if (!this.#host.ping()) this.#probe(wire, unresponsiveMs);
  }

  #isHeld({ reservedMs, workingFor }: FoundNode, unresponsiveMs: number): boolean {
    if (workingFor.includes(this.#host.connection() ?? '')) return this.#host.held('long request');
    // One reservation must span the whole wait. Between two reservations, the node would have replied.
    return (
      reservedMs !== undefined && reservedMs + reservationLagMs >= unresponsiveMs && this.#host.held('reservation')
    );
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
    const isOverdue = Math.min(unresponsiveMs, nowMs - this.#lastHeldMs) >= this.#timeoutMs;
    const others = this.#members.others(address);
    const onProbed = (found: Outcome): void => {
      if (!isFound(found)) {
        // Leave the node, so that the search for a new connection can determine whether the cluster is gone.
        if (isOverdue && this.#members.permanentError(found)) this.#host.leave('it is silent');
        return;
      }
      if (wire.heardMs !== heardMs || (found.wire.address === address && !isOverdue)) {
        if (wire.heardMs === heardMs && this.#isHeld(found, unresponsiveMs)) this.#lastHeldMs = nowMs;
        found.wire.close();
        return;
      }
      if (isOverdue) this.#timeoutMs *= 2;
      this.#link.leave();
      this.#link.adopt(found);
    };
    if (isOverdue) this.#link.probe([...others, address], onProbed);
    else this.#link.probe([address, ...others], onProbed, this.#host.mayBeLong() ? busyHeadStartMs : undefined);
  }
}

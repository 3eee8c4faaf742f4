/**
 * Moves a client from a working node to a better one. There are two reasons to look for one:
 *
 * - Its node says that it is slower than the other members (src/shared/protocol/connections/notices.ts). Any faster
 *   member will do.
 * - Its node is distant, and is not its *home node*, the first of its addresses. It returns if the home node has caught
 *   up, answers a greeting in half the time, and is not much slower at writing.
 *
 * Either way, a node is measured with real writes (`timeWrites`), and the client then *recalls* its connections, which
 * finish their calls before they reconnect.
 *
 * Invariants:
 * - Only calls start a comparison, so an idle client sends nothing.
 * - A client keeps its node until a better one has answered.
 * - The pause between comparisons doubles, also after a move, so a client whose moves do not help moves less often.
 */
import { type Address, formatAddress } from '../address.js';
import { greetingTimeoutMs } from './discovery.js';
import type { FoundNode } from './greeting.js';
import type { Members } from './members.js';
import type { Platform, Timer } from './platform.js';
import { isError } from './reply-kinds.js';

/** A node that answers a greeting faster than this is near enough. */
const nearMs = 10;
/** The first pause between comparisons, for each reason. */
const returnPauseMs = 5_000;
const leavePauseMs = 2_000;
const maxPauseMs = 60_000;
const leaveSpreadMs = 750;
/** The time that the home node gets to apply what the distant node had applied. */
const catchUpMs = 500;

type TriedNode = FoundNode & { readonly writeMs: number };

const isHealthy = ({ isSlow }: FoundNode): boolean => !isSlow;

/** A pause that doubles, and starts over once it has not been needed for a while. */
class Backoff {
  untilMs = Number.NEGATIVE_INFINITY;
  #pauseMs = 0;

  begin(nowMs: number, minMs: number): void {
    this.#pauseMs = nowMs - this.untilMs > maxPauseMs ? minMs : Math.min(2 * this.#pauseMs, maxPauseMs);
    this.untilMs = nowMs + this.#pauseMs;
  }
}

export class Placement {
  readonly #members: Members;
  readonly #platform: Platform;
  readonly #home: Address;
  readonly #returning = new Backoff();
  readonly #leaving = new Backoff();
  /** Connections from before these times are recalled: those to a slow node, by its address, and all distant ones. */
  readonly #leftAtMs = new Map<string, number>();
  #returnedAtMs = Number.NEGATIVE_INFINITY;
  #nextGreetingMs = 0;
  /** No comparison starts while this is set. */
  #pendingStep: Timer | undefined;

  constructor(members: Members) {
    this.#members = members;
    this.#platform = members.options.platform;
    this.#home = members.options.addresses[0]!;
  }

  /** Whether the client has left this connection's node for being slow. */
  readonly hasLeft = ({ wire, greetedAtMs }: FoundNode): boolean =>
    this.#leftAtMs.size > 0 && greetedAtMs < (this.#leftAtMs.get(formatAddress(wire.address)) ?? 0);

  /** Whether a connection that is about to be used should be replaced. May start a comparison. */
  readonly recalls = (node: FoundNode): boolean => {
    const { wire, greetingMs, greetedAtMs } = node;
    if (this.hasLeft(node)) return true;
    if (greetingMs < nearMs || formatAddress(wire.address) === formatAddress(this.#home)) return false;
    if (greetedAtMs < this.#returnedAtMs) return true;
    const dueMs = Math.max(this.#nextGreetingMs, this.#returning.untilMs, greetedAtMs + returnPauseMs);
    if (this.#platform.now() >= dueMs && !this.#pendingStep) this.#returnFrom(wire.address);
    return false;
  };

  /** Leaves a node that delays its clients by `slowMs`, if another one writes faster. To be called while it does. */
  leave(node: FoundNode, slowMs: number): void {
    const { address } = node.wire;
    const nowMs = this.#platform.now();
    if (this.#pendingStep || nowMs < this.#leaving.untilMs || this.hasLeft(node)) return;
    this.#leaving.begin(nowMs, leavePauseMs);
    // All clients of a node get its notice at once, and their writes would make the other nodes look slow.
    this.#pendingStep = this.#platform.after(this.#platform.random() * leaveSpreadMs, () =>
      this.#try(this.#members.others(address), (other) => {
        if (other.writeMs >= node.greetingMs + slowMs) return;
        this.#members.tryFirst(other.wire.address);
        this.#leftAtMs.set(formatAddress(address), this.#platform.now());
      }),
    );
  }

  stop(): void {
    this.#pendingStep?.cancel();
    this.#pendingStep = { cancel() {} };
  }

  /** A home node that is down or behind is asked again soon, because that costs no write. */
  #returnFrom(address: Address): void {
    this.#nextGreetingMs = this.#platform.now() + returnPauseMs + catchUpMs;
    this.#greet(address, (distant) => {
      this.#pendingStep = this.#platform.after(catchUpMs, () =>
        this.#greet(this.#home, (home) => {
          const isNearer = distant.greetingMs >= Math.max(nearMs, 2 * home.greetingMs);
          if (isNearer && home.applied < distant.applied) return;
          this.#returning.begin(this.#platform.now(), 2 * returnPauseMs);
          if (isNearer) this.#returnIfAsFast(address);
        }),
      );
    });
  }

  /**
   * A write through a near follower takes as long as one at a distant leader, so the home node need not be faster. With
   * stale reads, which it answers by itself, it is worth slower writes.
   */
  #returnIfAsFast(address: Address): void {
    this.#try([address], (distant) =>
      this.#try([this.#home], (home) => {
        if (home.writeMs >= (home.stale ? 3 : 1.5) * distant.writeMs + nearMs) return;
        this.#members.tryFirst(this.#home);
        this.#returnedAtMs = this.#platform.now();
      }),
    );
  }

  #greet(address: Address, onAnswer: (found: FoundNode) => void): void {
    this.#pendingStep = this.#members.inspect([address], isHealthy, (found) => {
      this.#pendingStep = undefined;
      found?.wire.close();
      if (found) onAnswer(found);
    });
  }

  /** Times writes at the first of these nodes that is healthy. */
  #try(addresses: readonly Address[], onAnswer: (tried: TriedNode) => void): void {
    this.#pendingStep = this.#members.inspect(addresses, isHealthy, (found) => {
      this.#pendingStep =
        found &&
        timeWrites(this.#platform, found, (writeMs) => {
          this.#pendingStep = undefined;
          onAnswer({ ...found, writeMs });
        });
    });
  }
}

/**
 * Opens and closes a retry session. Both go through the log, but change no key. Reports the longer time, which is
 * infinite after an error or without a reply, and closes the connection.
 */
function timeWrites(platform: Platform, { wire }: FoundNode, done: (ms: number) => void): Timer {
  const lines = ['SESSION\n', 'SESSION CLOSE\n'];
  let sentAtMs = platform.now();
  let longestMs = 0;
  const cancel = (): void => {
    timer.cancel();
    wire.close();
  };
  const finish = (ms = Number.POSITIVE_INFINITY): void => {
    cancel();
    done(ms);
  };
  const timer = platform.after(lines.length * greetingTimeoutMs, () => finish());
  const sendNext = (): void => {
    longestMs = Math.max(longestMs, platform.now() - sentAtMs);
    sentAtMs = platform.now();
    if (lines.length > 0) wire.send(Buffer.from(lines.shift()!));
    else finish(longestMs);
  };
  wire.on({ reply: (line) => (isError(line) ? finish() : sendNext()), closed: () => finish() });
  sendNext();
  return { cancel };
}

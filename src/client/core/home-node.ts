/**
 * Brings a client back from a distant node to its home node, which is the first of its addresses.
 *
 * While calls go to a distant node, the client greets that node from time to time, and a little later the home node. It
 * returns if the home node knows a leader, has applied as much, and answers in less than half the time.
 *
 * Invariant: only calls start a comparison, so an idle client sends nothing.
 */
import { type Address, formatAddress } from '../address.js';
import type { FoundNode } from './greeting.js';
import type { Members } from './members.js';
import type { Timer } from './platform.js';

/** A node that answers a greeting faster than this is near enough. */
const nearMs = 10;
/** The pause between comparisons. It doubles each time that the home node is no nearer. */
const retryMs = 5_000;
const maxRetryMs = 60_000;
/** The time that the home node gets to apply what the distant node had applied. */
const catchUpMs = 500;

export class HomeNode {
  readonly #members: Members;
  readonly #address: Address;
  #nextComparisonMs = 0;
  #pauseMs = retryMs;
  /** Distant connections from before this time return. */
  #foundNearerAtMs = Number.NEGATIVE_INFINITY;
  #pendingStep: Timer | undefined;

  constructor(members: Members) {
    this.#members = members;
    this.#address = members.options.addresses[0]!;
  }

  /** Whether a connection that is about to be used should be replaced. May start a comparison. */
  recalls({ wire: { address }, greetingMs, greetedAtMs }: FoundNode): boolean {
    if (greetingMs < nearMs || formatAddress(address) === formatAddress(this.#address)) return false;
    if (greetedAtMs < this.#foundNearerAtMs) return true;
    const isDue = this.#members.options.platform.now() >= Math.max(this.#nextComparisonMs, greetedAtMs + retryMs);
    if (isDue && !this.#pendingStep) this.#compareWith(address);
    return false;
  }

  stop(): void {
    this.#pendingStep?.cancel();
    this.#nextComparisonMs = Number.POSITIVE_INFINITY;
  }

  #compareWith(address: Address): void {
    this.#greet(address, (distant) => {
      this.#pendingStep = this.#members.options.platform.after(catchUpMs, () =>
        this.#greet(this.#address, (home) => this.#decide(home, distant)),
      );
    });
  }

  #greet(address: Address, onAnswer: (found: FoundNode) => void): void {
    this.#pendingStep = this.#members.inspect(address, (found) => {
      this.#pendingStep = undefined;
      this.#nextComparisonMs = this.#members.options.platform.now() + this.#pauseMs;
      if (found) onAnswer(found);
    });
  }

  #decide(home: FoundNode, distant: FoundNode): void {
    const isNearer = distant.greetingMs >= Math.max(nearMs, 2 * home.greetingMs);
    this.#pauseMs = isNearer ? retryMs : Math.min(2 * this.#pauseMs, maxRetryMs);
    if (isNearer && home.applied >= distant.applied) {
      this.#members.tryFirst(this.#address);
      this.#foundNearerAtMs = home.greetedAtMs;
    }
  }
}

/**
 * Delivers the replies of one attempt in the order of its calls.
 *
 * Invariant: when a call's promise settles, the callbacks of all earlier calls have run. A function relies on that when
 * it starts several calls, and awaits only the last. Only a call's own deadline or signal may end it out of order.
 */
import { Fifo } from '../../shared/base/fifo.js';
import type { Observation } from '../core/observed-promise.js';
import type { Answer } from '../core/reply.js';

/** The promise of one call, and its outcome until that is delivered. */
export class Reply implements Observation {
  hasSubscriber = false;
  isDelivered = false;
  readonly promise: Promise<Answer>;
  outcome: { readonly answer: Answer } | { readonly error: unknown } | undefined;
  #resolve!: (answer: Answer) => void;
  #reject!: (error: unknown) => void;

  constructor() {
    this.promise = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
  }

  deliver(outcome = this.outcome!): void {
    this.outcome = outcome;
    this.isDelivered = true;
    if ('answer' in outcome) this.#resolve(outcome.answer);
    else this.#reject(outcome.error);
  }
}

export class ReplyOrder {
  /** The replies of the calls that were sent, until they are delivered. */
  readonly #queue = new Fifo<Reply>();
  readonly #onEmpty: () => void;

  constructor(onEmpty: () => void) {
    this.#onEmpty = onEmpty;
  }

  get isEmpty(): boolean {
    return this.#queue.length === 0;
  }

  add(reply: Reply): void {
    this.#queue.push(reply);
  }

  /** Resolves when all replies that have been added so far are delivered. */
  delivered(): Promise<unknown> {
    const marker = new Reply();
    this.add(marker);
    this.settle(marker, { answer: true });
    return marker.promise;
  }

  /** Delivers an added reply as soon as it is the oldest. */
  settle(reply: Reply, outcome: NonNullable<Reply['outcome']>): void {
    reply.outcome = outcome;
    while (this.#queue.first?.outcome) this.#queue.shift()!.deliver();
    if (this.isEmpty) this.#onEmpty();
  }
}

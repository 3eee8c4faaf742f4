/**
 * One call of `blpop` or `blmove`.
 *
 * Invariant: a timeout or abort never abandons a pop that was sent. Such a pop gets the client's `timeoutMs` to learn
 * its outcome, so an element either reaches the caller or stays in the cluster, unless the error says otherwise.
 */
import type { Wait } from '../coordination/wait.js';
import { onAbort } from '../core/abort.js';
import type { CallOptions, Core, Fence } from '../core/core.js';
import { DistributedError, withUnknownOutcome } from '../core/errors.js';
import type { Timer } from '../core/platform.js';
import type { ListEnd } from '../db/collections.js';

export interface PopRequest {
  readonly from: ListEnd;
  readonly fence: Fence | undefined;
  readonly deadLetterKey: string | undefined;
  /** Takes one element with a plain command; undefined if the list was empty. Without it, the pop is a transaction. */
  readonly take: ((key: string, options: CallOptions) => Promise<Buffer | undefined>) | undefined;
}

export interface Popped {
  readonly key: string;
  readonly element: Buffer;
}

export class PopWaiter {
  readonly request: PopRequest;
  readonly result: Promise<Popped>;
  readonly #controller = new AbortController();
  /** Aborts when the call has its result. */
  readonly ended = this.#controller.signal;
  /** Set while a pop is in flight. Only a transaction knows its element by then. */
  inFlight: Popped | 'plain' | undefined;
  readonly #wait: Wait;
  #resolve!: (popped: Popped) => void;
  #reject!: (error: unknown) => void;
  #graceTimer: Timer | undefined;

  constructor(core: Core, wait: Wait, request: PopRequest) {
    this.request = request;
    this.#wait = wait;
    this.result = new Promise((resolve, reject) => {
      this.#resolve = resolve;
      this.#reject = reject;
    });
    onAbort(wait.signal, () => {
      const reason = wait.signal.reason as DistributedError;
      if (this.inFlight) this.#graceTimer = core.after(core.timeoutMs, () => this.reject(withUnknownOutcome(reason)));
      else this.reject(reason);
    });
  }

  /** Records that the pop in flight has removed nothing. */
  missed(): void {
    this.inFlight = undefined;
    if (this.#wait.signal.aborted) this.reject(this.#wait.signal.reason);
  }

  resolve(popped: Popped): void {
    this.#resolve(popped);
    this.#end();
  }

  reject(error: unknown): void {
    if (typeof this.inFlight === 'object' && error instanceof DistributedError && !error.definite) {
      const message = `${error.message}; this error's cause has the bytes of the element that may have been removed`;
      this.#reject(new DistributedError(error.code, message, { definite: false, cause: this.inFlight.element }));
    } else this.#reject(error);
    this.#end();
  }

  #end(): void {
    this.#graceTimer?.cancel();
    this.#wait.end();
    this.#controller.abort('the call has ended');
  }
}

/**
 * Lets concurrent calls share one read. A read between writes holds a client's later requests up for a round of
 * replication, so a read for each of many calls would take as many rounds.
 *
 * Invariants:
 * - A call only shares a read that is sent after it was made, and that follows the client's earlier writes.
 * - No call waits for others: its read leaves in the packet in which a read of its own would.
 * - A shared read is cancelled when the last of its calls is.
 */
import { onAbort } from '../core/abort.js';
import type { Core, RequestOptions } from '../core/core.js';
import { parentTrace, shareAddress } from '../core/tracing.js';
import type { Wait } from './wait.js';

/** The calls that share one read. */
class Batch<T> {
  readonly #controller = new AbortController();
  readonly #options: RequestOptions;
  readonly #result: Promise<T>;
  #hasEnded = false;
  calls = 0;

  constructor(options: RequestOptions, read: (options: RequestOptions) => Promise<T>) {
    this.#options = { ...options, signal: this.#controller.signal };
    this.#result = read(this.#options).finally(() => {
      this.#hasEnded = true;
    });
  }

  /** A read can also end without having been sent. */
  get isOpen(): boolean {
    return !this.#hasEnded && !this.#controller.signal.aborted;
  }

  join({ signal, options }: Wait): Promise<T> {
    this.calls++;
    return new Promise<T>((resolve, reject) => {
      const cancel = () => {
        if (--this.calls === 0) this.#controller.abort(signal.reason);
        reject(signal.reason);
      };
      const result = this.#result.then(resolve, reject);
      // Starting the read runs tracing subscribers, which may have aborted the signal.
      if (signal.aborted) cancel();
      else void result.then(onAbort(signal, cancel));
    }).finally(() => shareAddress(this.#options[parentTrace], options[parentTrace]));
  }
}

/** A read that keeps its place among the client's writes. Calls share it until it is sent, or a write follows it. */
export class OrderedRead<T> {
  readonly #core: Pick<Core, 'readPosition'>;
  #batch: Batch<T> | undefined;
  #position = 0;

  constructor(core: Pick<Core, 'readPosition'>) {
    this.#core = core;
  }

  /** `read` must not depend on the call, because the first call of a batch provides it for all. */
  run(wait: Wait, read: (options: RequestOptions) => Promise<T>): Promise<T> {
    if (wait.signal.aborted) return Promise.reject(wait.signal.reason);
    if (!this.#batch?.isOpen || this.#position !== this.#core.readPosition) {
      this.#position = this.#core.readPosition;
      this.#batch = new Batch(wait.options, read);
    }
    return this.#batch.join(wait);
  }
}

/** A read that follows the writes of all calls in one step, such as those that one reply has woken. */
export class TrailingRead<T> {
  /** The batch that is not sent yet. */
  #next: Batch<T> | undefined;

  /** `read` is provided as for `OrderedRead`. `calls` is the number of calls that share it. */
  run(wait: Wait, read: (options: RequestOptions, calls: number) => Promise<T>): Promise<T> {
    if (wait.signal.aborted) return Promise.reject(wait.signal.reason);
    if (!this.#next?.isOpen) {
      const batch: Batch<T> = new Batch(wait.options, async (options) => {
        await Promise.resolve();
        if (this.#next === batch) this.#next = undefined;
        options.signal!.throwIfAborted();
        return read(options, batch.calls);
      });
      this.#next = batch;
    }
    return this.#next.join(wait);
  }
}

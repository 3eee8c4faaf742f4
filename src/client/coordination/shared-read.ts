/**
 * Lets concurrent calls share one read. A read between writes holds a client's later requests up for a round of
 * replication, so a read for each of many calls would take as many rounds.
 *
 * Invariants:
 * - A call only shares a read that is sent after it was made, so the result reflects the client's earlier writes.
 * - A shared read is cancelled when the last of its calls is.
 */
import { onAbort } from '../core/abort.js';
import type { RequestOptions } from '../core/core.js';
import type { Wait } from './wait.js';

/** `calls` is the number of calls that share the read. */
type Read<T> = (options: RequestOptions, calls: number) => Promise<T>;

/** The calls that share one read. */
class Batch<T> {
  readonly #controller = new AbortController();
  readonly #calls = new Set<(result: Promise<T>) => void>();
  readonly #options: RequestOptions;
  readonly #read: Read<T>;

  constructor(options: RequestOptions, read: Read<T>) {
    this.#options = { ...options, signal: this.#controller.signal };
    this.#read = read;
  }

  get isCancelled(): boolean {
    return this.#controller.signal.aborted;
  }

  join(signal: AbortSignal): Promise<T> {
    return new Promise((resolve, reject) => {
      const call = (result: Promise<T>) => void result.then(resolve, reject).then(stopListening);
      const stopListening = onAbort(signal, () => {
        this.#calls.delete(call);
        if (this.#calls.size === 0) this.#controller.abort(signal.reason);
        reject(signal.reason);
      });
      this.#calls.add(call);
    });
  }

  send(): Promise<T> {
    const result = this.#read(this.#options, this.#calls.size);
    for (const call of this.#calls) call(result);
    return result;
  }
}

export class SharedRead<T> {
  readonly #maxPending: number;
  #pending = 0;
  /** The batch that is not sent yet. */
  #next: Batch<T> | undefined;

  /** While `maxPending` reads have no reply, further calls gather for the next one. */
  constructor(maxPending: number) {
    this.#maxPending = maxPending;
  }

  /** `read` must not depend on the call, because the first call of a batch provides it for all. */
  run({ signal, options }: Wait, read: Read<T>): Promise<T> {
    signal.throwIfAborted();
    if (this.#next?.isCancelled) this.#next = undefined;
    if (this.#pending === 0 && !this.#next) return this.#track(read(options, 1));
    if (!this.#next) {
      this.#next = new Batch(options, read);
      // The calls that are made in one step, or woken by one reply, join before this runs.
      queueMicrotask(() => this.#sendNext());
    }
    return this.#next.join(signal);
  }

  #sendNext(): void {
    const batch = this.#next;
    if (!batch || this.#pending >= this.#maxPending) return;
    this.#next = undefined;
    if (!batch.isCancelled) void this.#track(batch.send());
  }

  #track(result: Promise<T>): Promise<T> {
    const onSettled = () => {
      this.#pending--;
      this.#sendNext();
    };
    this.#pending++;
    result.then(onSettled, onSettled);
    return result;
  }
}

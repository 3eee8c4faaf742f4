/**
 * Lets concurrent calls share one read. A read between writes holds a client's later requests up for a round of
 * replication, so a read for each of many calls would take as many rounds.
 *
 * Invariants:
 * - A call only shares a read that is sent after it was made, and that follows the client's earlier writes.
 * - No call waits for a timer or a reply, so that others can join it.
 * - A shared read is cancelled when the last of its calls is.
 */
import { onAbort } from '../core/abort.js';
import type { Core, RequestOptions } from '../core/core.js';
import { parentTrace, shareAddress } from '../core/tracing.js';
import { window } from '../sequences.js';
import type { Wait } from './wait.js';

/** This many writes leave in one packet, also beside other writes of the client. */
const firstBatchCalls = window / 2;

/** `calls` is the number of calls that share the read when it starts. */
type Read<T> = (options: RequestOptions, calls: number) => Promise<T>;

/** The calls that share one read. */
class Batch<T> {
  readonly #controller = new AbortController();
  readonly #options: RequestOptions;
  readonly #read: Read<T>;
  #resolve!: (result: Promise<T>) => void;
  #hasEnded = false;
  readonly #result = new Promise<T>((resolve) => {
    this.#resolve = resolve;
  }).finally(() => {
    this.#hasEnded = true;
  });
  calls = 0;

  constructor(options: RequestOptions, read: Read<T>) {
    this.#options = { ...options, signal: this.#controller.signal };
    this.#read = read;
  }

  /** A read can also end without having left the client. */
  get isOpen(): boolean {
    return !this.#hasEnded && !this.#controller.signal.aborted;
  }

  join({ signal, options }: Wait): Promise<T> {
    this.calls++;
    return new Promise<T>((resolve, reject) => {
      const stopListening = onAbort(signal, () => {
        if (--this.calls === 0) this.#controller.abort(signal.reason);
        reject(signal.reason);
      });
      void this.#result.then(resolve, reject).then(stopListening);
    }).finally(() => shareAddress(this.#options[parentTrace], options[parentTrace]));
  }

  send(): void {
    this.#resolve(this.#read(this.#options, this.calls));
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
  run(wait: Wait, read: Read<T>): Promise<T> {
    if (wait.signal.aborted) return Promise.reject(wait.signal.reason);
    if (this.#batch?.isOpen && this.#position === this.#core.readPosition) return this.#batch.join(wait);
    this.#position = this.#core.readPosition;
    this.#batch = new Batch(wait.options, read);
    const result = this.#batch.join(wait);
    this.#batch.send();
    return result;
  }
}

/**
 * A read that follows the writes of the calls in one step, such as those that one reply has woken. A burst of writes
 * takes several round trips, so it gets several reads. Each serves twice as many calls as the one before.
 */
export class TrailingRead<T> {
  #next: Batch<T> | undefined;
  #maxCalls = firstBatchCalls;

  /** `read` is provided as for `OrderedRead`. */
  run(wait: Wait, read: Read<T>): Promise<T> {
    if (wait.signal.aborted) return Promise.reject(wait.signal.reason);
    if (!this.#next?.isOpen) {
      this.#next = new Batch(wait.options, read);
      void Promise.resolve().then(() => this.#send(firstBatchCalls));
    }
    const result = this.#next.join(wait);
    if (this.#next.calls === this.#maxCalls) this.#send(2 * this.#maxCalls);
    return result;
  }

  #send(nextMaxCalls: number): void {
    const batch = this.#next;
    this.#next = undefined;
    this.#maxCalls = nextMaxCalls;
    if (batch?.isOpen) batch.send();
  }
}

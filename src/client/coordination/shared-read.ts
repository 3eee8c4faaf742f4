/**
 * Lets concurrent calls share one read. A read between writes holds a client's later requests up for a round of
 * replication, so a read for each of many calls would take as many rounds.
 *
 * Calls gather until a pending read ends, but at most for a time that doubles with each pending read. So few reads are
 * pending however slow the cluster is, and a distant client does not wait for another round trip.
 *
 * Invariants:
 * - A call only shares a read that is sent after it was made, so the result reflects the client's earlier writes.
 * - A shared read is cancelled when the last of its calls is.
 */
import { onAbort } from '../core/abort.js';
import type { Core, RequestOptions } from '../core/core.js';
import type { Timer } from '../core/platform.js';
import { parentTrace, shareAddress } from '../core/tracing.js';
import type { Wait } from './wait.js';

/** With fewer pending reads, only the calls of one step gather, such as those that one reply has woken. */
const fewPending = 8;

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

  join({ signal, options }: Wait): Promise<T> {
    return new Promise<T>((resolve, reject) => {
      const call = (result: Promise<T>) => void result.then(resolve, reject).then(stopListening);
      const stopListening = onAbort(signal, () => {
        this.#calls.delete(call);
        if (this.#calls.size === 0) this.#controller.abort(signal.reason);
        reject(signal.reason);
      });
      this.#calls.add(call);
    }).finally(() => shareAddress(this.#options[parentTrace], options[parentTrace]));
  }

  send(): Promise<T> {
    const calls = [...this.#calls];
    const result = this.#read(this.#options, calls.length);
    for (const call of calls) call(result);
    return result;
  }
}

export class SharedRead<T> {
  readonly #core: Pick<Core, 'after'>;
  #pending = 0;
  /** The batch that is not sent yet. */
  #next: Batch<T> | undefined;
  #timer: Timer | undefined;

  constructor(core: Pick<Core, 'after'>) {
    this.#core = core;
  }

  /** `read` must not depend on the call, because the first call of a batch provides it for all. */
  run(wait: Wait, read: Read<T>): Promise<T> {
    if (wait.signal.aborted) return Promise.reject(wait.signal.reason);
    if (this.#next?.isCancelled) this.#sendNext();
    if (this.#pending === 0 && !this.#next) return this.#track(read(wait.options, 1));
    if (!this.#next) {
      this.#next = new Batch(wait.options, read);
      if (this.#pending < fewPending) queueMicrotask(() => this.#sendNext());
      else this.#timer = this.#core.after(2 ** (this.#pending - fewPending), () => this.#sendNext());
    }
    return this.#next.join(wait);
  }

  #sendNext(): void {
    const batch = this.#next;
    this.#next = undefined;
    this.#timer?.cancel();
    this.#timer = undefined;
    if (batch && !batch.isCancelled) void this.#track(batch.send());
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

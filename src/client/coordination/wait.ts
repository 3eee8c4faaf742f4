import { onAbort } from '../core/abort.js';
import type { CallOptions, Core, RequestOptions } from '../core/core.js';
import { cancelled, DistributedError } from '../core/errors.js';
import { parentTrace, type Trace } from '../core/tracing.js';

/** Timers of Node.js fire at once if they are set for longer. */
export const maxTimerMs = 2 ** 31 - 1;

export const unreachable = ({ trouble }: Core, what: string): DistributedError =>
  new DistributedError(
    'unreachable',
    `the cluster did not answer in time, so ${what}${trouble ? ` (${trouble})` : ''}`,
  );

/**
 * The end of a call that takes many requests: the caller's signal, the end of the client, or the caller's deadline,
 * whichever comes first. `signal` aborts with the error that the call must throw.
 */
export class Wait {
  readonly #controller = new AbortController();
  readonly #cleanups: (() => void)[] = [];
  readonly signal = this.#controller.signal;
  /** Options for the requests of the call, which have no deadline of their own. */
  readonly options: RequestOptions;

  /**
   * `late` makes the error for the deadline. Without `timeoutMs` there is none, except that of a client that has never
   * reached its cluster: its addresses are probably wrong.
   */
  constructor(core: Core, { signal, timeoutMs }: CallOptions, late: () => DistributedError, trace?: Trace) {
    this.options = { signal: this.signal, timeoutMs: Number.POSITIVE_INFINITY, [parentTrace]: trace };
    const limitMs = timeoutMs ?? (core.wasReached ? Number.POSITIVE_INFINITY : core.timeoutMs);
    if (limitMs <= maxTimerMs) {
      const timer = core.after(limitMs, () => {
        if (timeoutMs !== undefined || !core.wasReached) this.abort(late());
      });
      this.#cleanups.push(() => timer.cancel());
    }
    this.#abortWith(core.signal, () => core.signal.reason);
    if (signal) this.#abortWith(signal, () => cancelled(signal));
  }

  #abortWith(signal: AbortSignal, error: () => DistributedError): void {
    if (signal.aborted) this.abort(error());
    else if (!this.signal.aborted) this.#cleanups.push(onAbort(signal, () => this.abort(error())));
  }

  abort(error: DistributedError): void {
    this.end();
    this.#controller.abort(error);
  }

  /** Stops listening. From now on only `abort` aborts the signal. */
  end(): void {
    for (const cleanup of this.#cleanups.splice(0)) cleanup();
  }

  /** Runs the call, and then ends. A request that the signal has cancelled fails with the reason of the signal. */
  async run<T>(call: () => Promise<T>): Promise<T> {
    try {
      this.signal.throwIfAborted();
      return await call();
    } catch (error) {
      throw this.signal.aborted ? this.signal.reason : error;
    } finally {
      this.end();
    }
  }
}

/**
 * An iterator that waits for ever. It differs from the generator in two ways: `return` also ends a `next` that waits,
 * and closing the client ends the iteration without an error.
 */
export function endless<T>(
  core: Core,
  signal: AbortSignal | undefined,
  generate: (wait: Wait) => AsyncIterable<T>,
): AsyncIterableIterator<T> {
  let wait: Wait | undefined;
  async function* items(): AsyncGenerator<T> {
    wait = new Wait(core, { signal }, () => unreachable(core, 'the iteration has not begun'));
    try {
      wait.signal.throwIfAborted();
      for await (const item of generate(wait)) {
        yield item;
        wait.signal.throwIfAborted();
      }
    } catch (error) {
      const cause = wait.signal.aborted ? wait.signal.reason : error;
      if (!(cause instanceof DistributedError && cause.code === 'closed')) throw cause;
    } finally {
      wait.end();
    }
  }
  const generator = items();
  return {
    next: () => generator.next(),
    return() {
      wait?.abort(new DistributedError('closed', 'the iteration was ended'));
      return generator.return(undefined);
    },
    [Symbol.asyncIterator]() {
      return this;
    },
  };
}

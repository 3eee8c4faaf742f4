/**
 * Publishes calls, transactions and locks on tracing channels of `node:diagnostics_channel`.
 *
 * It emits the same events as `tracePromise`, but does not call that function, because it would put each result in the
 * message.
 *
 * Invariants: a message has no key, value or argument of a call. Without a subscriber, no message is created.
 */
import { type TracingChannel, tracingChannel } from 'node:diagnostics_channel';
import type { Address } from '../address.js';
import { DistributedError, type ErrorCode } from './errors.js';

/** The object published with every trace event of one operation. docs/reference/client.md describes the fields. */
export interface Trace {
  readonly operation: string;
  readonly database: number;
  /** The transaction or lock that has made this call. */
  readonly parent?: Trace | undefined;
  /** The lock's name, including the prefix of its space. */
  readonly name?: string;
  attempts: number;
  serverAddress?: string;
  serverPort?: number;
  /** The time until a lock was acquired. */
  waitedMs?: number;
  outcome?: 'ok' | 'threw' | ErrorCode;
  error?: unknown;
}

/** Key of the request option that holds the parent trace. As a symbol, it passes the unknown-option check. */
export const parentTrace = Symbol('parentTrace');

class Tracer {
  readonly #channel: TracingChannel<unknown, Trace>;

  constructor(name: string) {
    this.#channel = tracingChannel(`distributed:${name}`);
  }

  /** Whether there is a subscriber. Early Node.js 20 releases lack `TracingChannel.hasSubscribers`. */
  get isOn(): boolean {
    const { start, end, asyncStart, asyncEnd, error } = this.#channel;
    return (
      start.hasSubscribers ||
      end.hasSubscribers ||
      asyncStart.hasSubscribers ||
      asyncEnd.hasSubscribers ||
      error.hasSubscribers
    );
  }

  /** Traces `work`, which must reject rather than throw. On success it may set `trace.outcome` itself. */
  run<R>(trace: Trace | undefined, work: () => Promise<R>): Promise<R> {
    if (!trace) return work();
    const { start, end, asyncStart, asyncEnd, error } = this.#channel;
    const runTraced = async (): Promise<R> => {
      try {
        const pendingResult = work();
        end.publish(trace);
        const result = await pendingResult;
        trace.outcome ??= 'ok';
        return result;
      } catch (reason) {
        trace.outcome = reason instanceof DistributedError ? reason.code : 'threw';
        trace.error = reason;
        error.publish(trace);
        throw reason;
      } finally {
        asyncStart.publish(trace);
        asyncEnd.publish(trace);
      }
    };
    return start.runStores(trace, runTraced);
  }
}

export const callTracer = new Tracer('call');
export const transactionTracer = new Tracer('transaction');
export const lockTracer = new Tracer('lock');

/** Records in the trace that a call is being sent to this node. */
export function traceSending(trace: Trace, { host, port }: Address): void {
  trace.attempts++;
  for (let ancestor: Trace | undefined = trace; ancestor; ancestor = ancestor.parent) {
    ancestor.serverAddress = host;
    ancestor.serverPort = port;
  }
}

/**
 * Keeps a client's writes of one record in the order of their calls. A table write takes several requests, and may be
 * tried again, so the order of the connection alone would let a later write overtake an earlier one.
 *
 * Calls that wait run one after another, but not each with round trips of its own: they share their reads
 * (shared-reads.ts), and consecutive puts are sent together (put-chain.ts).
 *
 * Invariant: a record is in `queuesOf` exactly while one of its writes runs. It has a queue once a write has waited.
 */
import { onAbort } from '../core/abort.js';
import type { Engine } from '../core/engine.js';
import { cancelled, hasCode } from '../core/errors.js';
import { perClient } from '../core/per-client.js';
import type { WriteOptions } from '../db/collections.js';
import { Access } from './access.js';
import type { AnyDefinition } from './definition.js';
import { recordKey } from './layout.js';
import { remedyForPatch, tooLate } from './problems.js';
import { maxChainPuts, sendChain } from './put-chain.js';
import type { Encoded } from './schema/records.js';
import { RecordReads, type SharedReads } from './shared-reads.js';
import { mayShare, onShareable, type RecordWrite } from './shared-write.js';

export type TurnOptions = WriteOptions & { readonly sharedReads?: SharedReads };
export type Write<R> = (options: TurnOptions | undefined) => Promise<R>;

interface Call {
  readonly table: AnyDefinition;
  readonly deadlineMs: number;
  readonly reads: SharedReads;
  begin?: () => void;
  /** Set for a put that may join a chain, once its schema has accepted it. */
  put?: { readonly ttlMs: number; readonly record: Encoded };
  /** Set once a chain has sent the put. */
  isStored?: Promise<boolean>;
}

const queuesOf = perClient(() => new Map<string, Queue | undefined>());

/**
 * Calls `write` after the earlier writes of the record have ended, with the time that is left. If a chain stores `put`
 * instead, the result is its record.
 */
export async function inOrder<R>(
  engine: Engine,
  table: AnyDefinition,
  id: string,
  options: WriteOptions | undefined,
  write: Write<R>,
  put?: RecordWrite,
): Promise<R> {
  const queues = queuesOf(engine);
  const key = recordKey(table.name, id);
  const queue = queues.has(key) ? (queues.get(key) ?? new Queue(engine, key)) : undefined;
  queues.set(key, queue);
  const allowClose = queue && engine.delayClose(() => {});
  try {
    const call = queue && (await queue.turn(table, options, put));
    try {
      return await (call ? queue.run(call, options, write) : write(options));
    } finally {
      if (!queues.get(key)?.beginNext()) queues.delete(key);
    }
  } finally {
    allowClose?.();
  }
}

class Queue {
  readonly #engine: Engine;
  readonly #key: string;
  readonly #waiting = new Set<Call>();
  readonly #reads: RecordReads;
  /** Falls to 1 when a chain fails, and grows with each stored put, so that contention wastes few requests. */
  #maxPuts = maxChainPuts;

  constructor(engine: Engine, key: string) {
    this.#engine = engine;
    this.#key = key;
    this.#reads = new RecordReads(engine);
  }

  /** Resolves when the earlier calls have ended. A call that gives up leaves the queue, and has written nothing. */
  turn(table: AnyDefinition, options: WriteOptions = {}, put: RecordWrite | undefined): Promise<Call> {
    const engine = this.#engine;
    const { signal, timeoutMs = engine.timeoutMs } = options;
    const call: Call = { table, deadlineMs: engine.now() + timeoutMs, reads: this.#reads.join() };
    if (put && mayShare(engine, options)) onShareable(put, (record) => (call.put = { ttlMs: put.ttlMs, record }));
    return new Promise((resolve, reject) => {
      if (signal?.aborted) throw cancelled(signal);
      const leave = (error?: Error): void => {
        this.#waiting.delete(call);
        timer?.cancel();
        stopListening?.();
        if (error) reject(error);
        else resolve(call);
      };
      // A put that was sent may be stored. It waits only for puts of its chain, whose deadlines are earlier.
      const giveUp = () => call.isStored ?? leave(tooLate(table, remedyForPatch));
      const timer = Number.isFinite(timeoutMs) ? engine.after(timeoutMs, giveUp) : undefined;
      const stopListening = signal && onAbort(signal, () => leave(cancelled(signal)));
      call.begin = leave;
      this.#waiting.add(call);
    });
  }

  /** Returns false if no call waits. */
  beginNext(): boolean {
    const [next] = this.#waiting;
    next?.begin?.();
    return next !== undefined;
  }

  async run<R>(call: Call, options: WriteOptions | undefined, write: Write<R>): Promise<R> {
    try {
      const isStored = call.put && ((await call.isStored) || (await this.#leadChain(call)));
      const result = isStored
        ? (call.put!.record.fields as R)
        : await write({ ...options, timeoutMs: this.#leftMs(call), sharedReads: call.reads });
      if (call.put) this.#maxPuts = Math.min(2 * this.#maxPuts, maxChainPuts);
      return result;
    } catch (error) {
      if (hasCode(error, 'duplicate')) this.#reads.hasMetDuplicate = true;
      throw error;
    }
  }

  #leftMs({ deadlineMs }: Call): number {
    return deadlineMs - this.#engine.now();
  }

  /** Sends a put with those that follow it. Resolves with whether it is stored. */
  async #leadChain(first: Call): Promise<boolean> {
    const calls = [first];
    for (const call of this.#waiting) {
      if (!call.put || call.table !== first.table || calls.length === this.#maxPuts) break;
      calls.push(call);
    }
    if (calls.length === 1 || this.#leftMs(first) <= 0) return false;
    const optionsOf = (call: Call) => ({ timeoutMs: this.#leftMs(call) });
    const access = new Access(this.#engine, this.#engine, first.table, () => optionsOf(first), first.reads);
    const [old] = await access.read([this.#key]);
    if (calls.some((call) => this.#leftMs(call) <= 0 || (call !== first && !this.#waiting.has(call)))) return false;
    const results = sendChain(
      access,
      old,
      calls.map((call) => ({ ...call.put!, options: optionsOf(call) })),
    );
    for (const [at, isStored] of results.entries()) calls[at]!.isStored = isStored;
    if (await results[0]) return true;
    this.#maxPuts = 1;
    return false;
  }
}

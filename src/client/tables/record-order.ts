/**
 * Keeps a client's writes of one record in the order of their calls. A table write takes several requests, and may be
 * tried again, so the order of the connection alone would let a later write overtake an earlier one.
 *
 * Invariant: a record is in `queuesOf` exactly while one of its writes runs. Its queue has the writes that wait.
 */
import { onAbort } from '../core/abort.js';
import type { Engine } from '../core/engine.js';
import { cancelled } from '../core/errors.js';
import { perClient } from '../core/per-client.js';
import type { WriteOptions } from '../db/collections.js';
import type { AnyDefinition } from './definition.js';
import { recordKey } from './layout.js';
import { remedyForPatch, tooLate } from './problems.js';

type Queue = Set<() => void>;
export type Write<R> = (options: WriteOptions | undefined) => Promise<R>;

const queuesOf = perClient(() => new Map<string, Queue>());

/** Calls `write` after the earlier writes of the record have ended, with the time that is left. */
export async function inOrder<R>(
  engine: Engine,
  table: AnyDefinition,
  id: string,
  options: WriteOptions | undefined,
  write: Write<R>,
): Promise<R> {
  const queues = queuesOf(engine);
  const key = recordKey(table.name, id);
  const queue = queues.get(key);
  const allowClose = queue && engine.delayClose(() => {});
  try {
    if (!queue) queues.set(key, new Set());
    const own = queue ? { ...options, timeoutMs: await turnIn(queue, engine, table, options) } : options;
    try {
      return await write(own);
    } finally {
      const [next] = queues.get(key)!;
      if (next) next();
      else queues.delete(key);
    }
  } finally {
    allowClose?.();
  }
}

/** Resolves with the milliseconds that are left. A call that gives up leaves the queue, and has written nothing. */
function turnIn(queue: Queue, engine: Engine, table: AnyDefinition, options: WriteOptions = {}): Promise<number> {
  const { signal, timeoutMs = engine.timeoutMs } = options;
  const deadlineMs = engine.now() + timeoutMs;
  return new Promise((resolve, reject) => {
    if (signal?.aborted) throw cancelled(signal);
    const leave = (error?: Error): void => {
      queue.delete(begin);
      timer?.cancel();
      stopListening?.();
      if (error) reject(error);
    };
    const begin = (): void => {
      leave();
      resolve(deadlineMs - engine.now());
    };
    const giveUp = (): void => leave(tooLate(table, remedyForPatch));
    const timer = Number.isFinite(timeoutMs) ? engine.after(timeoutMs, giveUp) : undefined;
    const stopListening = signal && onAbort(signal, () => leave(cancelled(signal)));
    queue.add(begin);
  });
}

/** Calls a worker thread (task.ts) on the store's current state, and keeps that state pinned during the call. */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { WasmStore } from '../../../core/store/wasm-store.js';
import { fromThreadReply, pack } from '../../commands/replies/packed.js';
import type { Reply } from '../../commands/replies/reply.js';
import { unpackMessages } from '../batch.js';
import type { Client } from '../client.js';
import type { InternalErrors } from '../internal-errors.js';
import type { ClusterCursors } from '../listing/cluster-cursors.js';
import type { Attempt, AttemptResult } from './attempt.js';
import type { AttemptInput, Output, PinnedInput } from './task.js';
import { outOfMemory, type Worker } from './worker-pool.js';

interface Dependencies {
  readonly cursors: ClusterCursors;
  readonly internalErrors: InternalErrors;
  readonly replica: ReplicaApi;
}

/** The store dropped the pinned state during the call, so the output is invalid. */
const pinLost = { kind: 'lost' } as const;

/** Calls the thread on a pinned state. Without `attemptInput`, the thread rechecks the reads of its last attempt. */
export async function callPinned(
  { replica }: Dependencies,
  worker: Worker,
  logTime: number,
  attemptInput?: Omit<AttemptInput, keyof PinnedInput>,
): Promise<Output | typeof pinLost> {
  // The cast is safe: only the Wasm kernel passes requests to the executor.
  const store = replica.store as WasmStore;
  worker.slot ||= store.newReaderSlot();
  if (worker.slot === 0) throw outOfMemory;
  const count = store.count(logTime);
  const pin = store.pin(logTime);
  try {
    const output = await worker.call({ ...attemptInput, state: pin.state, slot: worker.slot, count });
    return pin.release() ? output : pinLost;
  } finally {
    pin.release();
  }
}

export async function attemptOnThread(
  executor: Dependencies,
  worker: Worker,
  { protocol, version, isRaw }: Client,
  attempt: Attempt,
): Promise<AttemptResult | typeof pinLost> {
  const { answers = new Map<string, Reply>(), ...request } = attempt.request;
  const output = await callPinned(executor, worker, attempt.logTime, {
    attempt: { ...attempt, request },
    answers: Array.from(answers, ([serverCall, answer]) => [serverCall, pack(answer)]),
    encoding: { protocol, version, isRaw },
  });
  if (output.kind === 'lost') return output;
  for (const bug of output.bugs ?? []) executor.internalErrors.report(bug);
  executor.cursors.addAll(output.cursors);
  if (output.kind !== 'done') return output;
  return { ...output, reply: fromThreadReply(output.reply), messages: unpackMessages(output.published ?? []) };
}

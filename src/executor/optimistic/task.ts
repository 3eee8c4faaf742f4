/**
 * What a thread for scripts does: one attempt on a pinned state, which it reads in the kernel's memory. It changes
 * nothing, so the thread can be ended at any moment.
 */

import type { Source } from '../../commands/keyspace.js';
import { stringBytesOf } from '../../commands/limits.js';
import { type CursorList, Cursors } from '../../commands/listing/cursors.js';
import { encodeInChunks } from '../../commands/replies/chunks.js';
import { type Encoding, lineReply } from '../../commands/replies/line-reply.js';
import { type Crossing, type Packed, pack, unpack } from '../../commands/replies/packed.js';
import { Failure, LongReply, Ready, ReadyLine, type Reply, shortReplyBytes } from '../../commands/replies/reply.js';
import { problemOf } from '../../commands/scripts/run.js';
import type { ThreadContext, ThreadTask } from '../../env/env.js';
import { Budget } from '../../lua/budget.js';
import { PinnedReader, type PinnedState } from '../../store/pinned.js';
import { joinReplies, programOf } from '../bulk.js';
import { isRefused, revoked } from '../slice.js';
import { type Attempt, type Attempted, attempt } from './attempt.js';

interface Order {
  /** Its request has no answers: they would lose their classes. */
  readonly attempt: Attempt;
  readonly answers: readonly (readonly [serverCall: string, answer: Packed])[];
  readonly state: PinnedState;
  /** The reader slot of the thread. */
  readonly slot: number;
  /** The number of keys in the state. */
  readonly count: number;
  /** The thread encodes the reply, which may have so many elements that the node's own thread would stall. */
  readonly encoding: Encoding;
}

/** A source alone is only compiled: the reply is its problem, or null. */
export type Input = Order | { readonly source: string };

/** `cursors`: those that SCAN has added. */
export type Output = Attempted<Crossing> & { readonly cursors: CursorList };

/** The speed of the simulation's threads, which is that of a slow machine. */
const stepsPerMs = 20_000;
/** As in Redis. */
const maxDepth = 20_000;
const depthPerMb = 1_000;

function encoded(reply: Reply, { protocol, version, isRaw }: Encoding): Reply {
  if (reply instanceof Failure) return reply;
  if (protocol === 'line') return new ReadyLine(lineReply(reply, isRaw));
  const bytes = encodeInChunks(reply, version === 3);
  if (bytes instanceof LongReply) return bytes;
  return version === 3 ? new Ready('', bytes) : new Ready(bytes);
}

function crossing(reply: Reply, context: ThreadContext): Crossing {
  if (!(reply instanceof LongReply)) return pack(reply);
  return { chunks: reply.chunks.map((chunk) => context.transfer(chunk)), lengths: reply.lengths };
}

function runOrder(order: Order, budget: Budget, context: ThreadContext): Output {
  const reader = new PinnedReader(order.state, order.slot);
  const source: Source = {
    read: (key) => reader.read(key),
    page: (key) => reader.page(key),
    keys: (from, to, limit) => reader.keys(from, to, limit),
    count: () => order.count,
  };
  const answers = new Map(order.answers.map(([serverCall, answer]) => [serverCall, unpack(answer)]));
  const { bulk, program, permissions } = order.attempt.request;
  const request = { ...order.attempt.request, answers, program: bulk ? programOf(bulk) : program };
  if (isRefused(request.program, permissions)) return { kind: 'done', reply: pack(revoked), messages: [], cursors: [] };
  const cursors = new Cursors();
  const { encoding } = order;
  const limits = { ...order.attempt.limits, ...(encoding.protocol === 'line' && { replyBytes: shortReplyBytes }) };
  const result = attempt({ ...order.attempt, limits, request }, source, cursors, budget);
  if (result.kind !== 'done') return { ...result, cursors: [] };
  const { reply } = result;
  // The node puts its own replies between those of an EXEC.
  const isExec = 'parts' in program && Array.isArray(reply);
  const ready = isExec ? joinReplies(reply, encoding.version === 3) : encoded(reply, encoding);
  return { ...result, reply: crossing(ready, context), cursors: cursors.all };
}

export function runTask(input: Input, context: ThreadContext): Output {
  const budget = new Budget(Number.POSITIVE_INFINITY, {
    depth: Math.min(maxDepth, depthPerMb * context.stackMb),
    stringBytes: 'attempt' in input ? stringBytesOf(input.attempt.limits) : 0,
    mayGoOn: (steps) => context.mayGoOn(steps / stepsPerMs),
  });
  if ('attempt' in input) return runOrder(input, budget, context);
  return { kind: 'done', reply: pack(problemOf(input.source, budget) ?? null), messages: [], cursors: [] };
}

export const scriptTask: ThreadTask<Input, Output> = {
  module: import.meta.url,
  run: runTask,
  heapMb: 256,
  stackMb: 64,
};

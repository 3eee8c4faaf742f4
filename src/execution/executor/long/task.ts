/**
 * The worker thread's task: one attempt on a pinned state, which it reads in the kernel's memory. It changes
 * nothing, so the thread can be ended at any moment. The reads of a chain stay on the thread for its next call.
 */

import { PinnedReader, type PinnedState } from '../../../core/store/pinned.js';
import type { ThreadContext, ThreadTask } from '../../../shared/env/env.js';
import { Budget, Overrun } from '../../budget/budget.js';
import { paidBy } from '../../budget/deferred-cost.js';
import type { Source } from '../../commands/keyspace.js';
import { stringBytesOf } from '../../commands/limits.js';
import { type CursorList, Cursors } from '../../commands/listing/cursors.js';
import { encodeInChunks } from '../../commands/replies/chunks.js';
import { type Encoding, lineReply } from '../../commands/replies/line-reply.js';
import { type Packed, pack, type ThreadReply, unpack } from '../../commands/replies/packed.js';
import {
  CodedFailure,
  Failure,
  LongReply,
  Ready,
  ReadyLine,
  type Reply,
  ScriptFailure,
  shortReplyBytes,
} from '../../commands/replies/reply.js';
import { libraryOf } from '../../commands/scripts/functions.js';
import { compileError } from '../../commands/scripts/run.js';
import { packMessages } from '../batch.js';
import { isRevert } from '../request.js';
import { permissionsRevoked } from '../run-request.js';
import { denialOfProgram } from '../slice.js';
import { type Attempt, type AttemptResult, attempt } from './attempt.js';
import { joinReplies, programOf } from './bulk.js';
import { attemptEtcd } from './etcd.js';
import { flush, isFlush } from './flush.js';
import { ReadSet } from './read-set.js';
import { revert } from './revert.js';

export interface PinnedInput {
  readonly state: PinnedState;
  /** The reader slot of the thread. */
  readonly slot: number;
  /** The number of keys in the state. */
  readonly count: number;
}

export interface AttemptInput extends PinnedInput {
  /** The request's answers are sent separately, packed, because cloning would lose their classes. */
  readonly attempt: Attempt;
  readonly answers: readonly (readonly [serverCall: string, answer: Packed])[];
  /** The worker thread encodes the reply, because a very large one would stall the node's own thread. */
  readonly encoding: Encoding;
}

/**
 * The worker thread's input:
 * - `AttemptInput` runs an attempt.
 * - `PinnedInput` validates the previous attempt's reads, and outputs `done` or a conflict.
 * - `source` compiles a script, and replies with the error or null.
 * - `library` compiles a function library, and replies with the error or the library's JSON.
 */
export type Input = AttemptInput | PinnedInput | { readonly source: string } | { readonly library: string };

/** An attempt's result, plus its new SCAN cursors, packed pub/sub messages and internal errors. */
export type Output = AttemptResult<ThreadReply> & {
  readonly cursors: CursorList;
  readonly published?: readonly Uint8Array[];
  readonly bugs?: readonly unknown[];
};

/** The speed of worker threads in the simulation. It matches a slow machine. */
const stepsPerMs = 20_000;
/** The maximum Lua call depth, as in Redis. */
const maxDepth = 20_000;
const depthPerMb = 1_000;

function encodeForClient(reply: Reply, { protocol, version, isRaw }: Encoding, hasOnlyRead: boolean): Reply {
  // `pack` turns a ScriptFailure into a plain Failure, so its line is encoded first.
  if (reply instanceof Failure && !(protocol === 'line' && reply instanceof ScriptFailure)) return reply;
  if (protocol === 'line') return new ReadyLine(lineReply(reply, isRaw, hasOnlyRead));
  const bytes = encodeInChunks(reply, version === 3);
  if (bytes instanceof LongReply) return bytes;
  return version === 3 ? new Ready('', bytes) : new Ready(bytes);
}

/** Runs `encode` under the budget, because encoding doubles a reply's memory. Returns undefined if memory runs out. */
function withinMemory(budget: Budget, encode: () => Reply): Reply | undefined {
  try {
    return paidBy(budget, encode);
  } catch (error) {
    if (error instanceof Overrun) return undefined;
    throw error;
  }
}

function toTransferable(reply: Reply, context: ThreadContext): ThreadReply {
  if (reply instanceof CodedFailure) return { lineCode: reply.lineCode, text: reply.text };
  if (!(reply instanceof LongReply)) return pack(reply);
  return { chunks: reply.chunks.map((chunk) => context.transfer(chunk)), lengths: reply.lengths };
}

function sourceOf({ state, slot, count }: PinnedInput): Source {
  const reader = new PinnedReader(state, slot);
  return {
    read: (key) => reader.read(key),
    page: (key) => reader.page(key),
    keys: (from, to, limit) => reader.keys(from, to, limit),
    count: () => count,
  };
}

function runAttempt(input: AttemptInput, budget: Budget, context: ThreadContext): Output {
  const answers = new Map(input.answers.map(([serverCall, answer]) => [serverCall, unpack(answer)]));
  const { bulk, program, permissions } = input.attempt.request;
  const { encoding } = input;
  const request = { ...input.attempt.request, answers, encoding, program: bulk ? programOf(bulk) : program };
  const denial = denialOfProgram(request.program, permissions);
  const touched = { keys: 0, hits: 0, misses: 0, denial };
  if (denial) return { kind: 'done', reply: pack(permissionsRevoked), messages: [], cursors: [], touched };
  const cursors = new Cursors();
  // Limit a line protocol command to the maximum line size. Scripts are exempt: they may read more than they return.
  const isLineCommand = encoding.protocol === 'line' && !('source' in program || program.kind === 'etcd');
  const limits = { ...input.attempt.limits, ...(isLineCommand && { replyBytes: shortReplyBytes }) };
  const [preparedAttempt, source] = [{ ...input.attempt, limits, request }, sourceOf(input)];
  const retainReadSet = (reads: ReadSet): void => {
    context.kept.value = reads;
  };
  const bugs: unknown[] = [];
  const nodeServices = { cursors, reportBug: (error: unknown) => void bugs.push(error) };
  const run = (): AttemptResult => {
    const { revision } = input.state;
    if (program.kind === 'etcd') return attemptEtcd(preparedAttempt, program, source, revision, budget);
    if (isFlush(preparedAttempt)) return flush(preparedAttempt, source, budget);
    if (isRevert(request.program)) return revert(preparedAttempt, source, revision, budget);
    return attempt(preparedAttempt, source, nodeServices, budget, retainReadSet);
  };
  const result = run();
  if (result.kind !== 'done') return { ...result, cursors: [] };
  for (const { record } of result.chain?.pieces ?? []) context.transfer(record);
  if (result.readScope) context.transfer(result.readScope.footprint.hashes);
  const { reply } = result;
  // Keep an EXEC's replies separable, because the main thread inserts the replies to node commands between them.
  const isSeparable = program.kind === 'exec' && Array.isArray(reply);
  const [firstMessage] = result.messages;
  const hasOnlyRead = !result.commit && !result.chain && !firstMessage;
  const encode = () =>
    isSeparable ? joinReplies(reply, encoding.version === 3) : encodeForClient(reply, encoding, hasOnlyRead);
  const encodedReply = program.kind === 'etcd' ? reply : withinMemory(budget, encode);
  if (encodedReply === undefined) return { kind: 'overrun', cursors: [] };
  const published: Uint8Array[] = [];
  for (const block of packMessages(result.messages)) {
    published.push(context.transfer(block));
    // Check memory again: many messages may share one string, which packing has just copied for each of them.
    if (!budget.thread!.mayContinue(budget.steps)) return { kind: 'overrun', cursors: [] };
  }
  return {
    ...result,
    reply: toTransferable(encodedReply, context),
    messages: [],
    published,
    cursors: cursors.all,
    bugs,
  };
}

export function runTask(input: Input, context: ThreadContext): Output {
  const budget = new Budget(Number.POSITIVE_INFINITY, {
    depth: Math.min(maxDepth, depthPerMb * context.stackMb),
    stringBytes: 'attempt' in input ? stringBytesOf(input.attempt.limits) : 0,
    mayContinue: (steps) => context.mayGoOn(steps / stepsPerMs),
  });
  const reads = context.kept.value;
  context.kept.value = undefined;
  if ('attempt' in input) return runAttempt(input, budget, context);
  if (
    'state' in input &&
    !(reads instanceof ReadSet && reads.isUnchangedIn(sourceOf(input), input.state.timeMs, budget))
  )
    return { kind: 'conflict', cursors: [] };
  if ('library' in input) {
    const library = libraryOf(input.library, budget);
    const reply = library instanceof Failure ? library : JSON.stringify(library);
    return { kind: 'done', reply: pack(reply), messages: [], cursors: [] };
  }
  const problem = 'source' in input ? compileError(input.source, budget) : undefined;
  return { kind: 'done', reply: pack(problem ?? null), messages: [], cursors: [] };
}

export const scriptTask: ThreadTask<Input, Output> = {
  module: import.meta.url,
  run: runTask,
  stackMb: 64,
};

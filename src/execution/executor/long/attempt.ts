/**
 * One optimistic execution of a request, on any thread. It changes nothing: its result says what to commit, and when.
 */

import type { Thresholds } from '../../../core/config/options.js';
import { assert } from '../../../shared/base/assert.js';
import { storedKey } from '../../../shared/protocol/databases.js';
import type { Budget } from '../../budget/budget.js';
import type { ExecutionContext, Message, Source } from '../../commands/keyspace.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import type { FunctionIndex } from '../../commands/scripts/library-records.js';
import { seededRandom } from '../../commands/scripts/seeded.js';
import type { Touched } from '../activity/trace.js';
import type { Args } from '../calls.js';
import { declaredKeys, type LongRequest, type OptimisticCommit } from '../request.js';
import { type Outcome, runRequest } from '../run-request.js';
import { type Wait, waitOf } from '../waiting/wait.js';
import { type Chain, chainOf, DelayedKeyspace, encodeCommit, type WritingRun, wroteManyKeys } from './commit.js';
import type { Footprint } from './footprint.js';
import { ReadSet } from './read-set.js';

export interface Attempt extends Pick<ExecutionContext, 'logTime' | 'wallTime' | 'limits'> {
  readonly request: LongRequest;
  readonly functions?: FunctionIndex | undefined;
  readonly seed: number;
  readonly reserving: ReservationOptions;
}

interface ReservationOptions
  extends Pick<Thresholds, 'roundBytes' | 'pieceBytes' | 'optimisticKeys' | 'optimisticChecks'> {
  /** The request holds a reservation. */
  readonly isReserved: boolean;
  /** The attempt reads at a future log time, so even a read-only result is valid only after a commit. */
  readonly isAhead: boolean;
}

/**
 * The keys that an attempt has read, and their earliest deadline. If one is written or expires, the attempt conflicts.
 */
export interface ReadScope {
  readonly footprint: Footprint;
  readonly earliestDeadline: number;
  /** True if all attempts of the request have the same footprint, and only `earliestDeadline` matters (flush.ts). */
  readonly hasFixedFootprint?: boolean;
}

export interface Completion<Answer = Reply> {
  readonly kind: 'done';
  readonly reply: Answer;
  readonly messages: Iterable<Message>;
  readonly flushes?: readonly string[] | undefined;
  /** The writes to commit. If neither `commit` nor `chain` is set, the attempt was a consistent read-only one. */
  readonly commit?: OptimisticCommit;
  readonly chain?: Chain;
  readonly readScope?: ReadScope;
  readonly touched?: Touched;
}

/** The result of an attempt. `large` means that it wrote too many keys, and must rerun under a reservation. */
export type AttemptResult<Answer = Reply> =
  | Completion<Answer>
  | { readonly kind: 'large'; readonly readScope: ReadScope }
  | { readonly kind: 'blocks'; readonly blocked: Wait }
  | Exclude<Outcome, { kind: 'done' | 'blocks' }>;

/**
 * Runs one attempt. If the result is a chain, `retainReadSet` receives the read set, which must be validated again
 * later.
 */
export function attempt(
  input: Attempt,
  source: Source,
  nodeServices: Pick<ExecutionContext, 'cursors' | 'reportBug'>,
  budget: Budget,
  retainReadSet?: (reads: ReadSet) => void,
): AttemptResult {
  const { request, logTime, wallTime, limits, seed, reserving } = input;
  const reads = new ReadSet(source, Math.floor(seed * 2 ** 52));
  const functions = () => input.functions;
  const keyspace = new DelayedKeyspace(reads, {
    logTime,
    wallTime,
    random: seededRandom(seed),
    limits,
    functions,
    ...nodeServices,
  });
  if (!reserving.isReserved) keyspace.maxKeys = reserving.optimisticKeys;
  const outcome = runRequest(request, keyspace, budget);
  if (outcome.kind === 'blocks')
    return { ...outcome, blocked: waitOf(request.program as Args, outcome.blocked, request.database) };
  if (outcome.kind !== 'done') return outcome;
  const { changes, reply } = outcome;
  if (reply === wroteManyKeys) return { kind: 'large', readScope: readScopeOf(request, reads, keyspace.written) };
  const { hits, misses, denial } = keyspace;
  const touched = { keys: Math.max(reads.readKeys, reads.listedKeys), hits, misses, denial };
  const completion: Completion = { kind: 'done', reply, messages: changes.messages, flushes: changes.flushes, touched };
  if (!changes.wipes && changes.effects.length === 0 && changes.events === '' && !reserving.isAhead) return completion;
  assert(changes.wipes || reads.readKeys >= changes.effects.length, 'long request: a written key is not checked');
  const run = { changes, reads, keyspace, source, budget };
  if (needsChain(run, reserving)) {
    retainReadSet?.(reads);
    return { ...completion, readScope: readScopeOf(request, reads), chain: chainOf(run, reserving.pieceBytes) };
  }
  const encoded = encodeCommit(run);
  if (encoded instanceof Failure) return { kind: 'done', reply: encoded, messages: [] };
  return { ...completion, ...encoded, readScope: readScopeOf(request, reads) };
}

function needsChain(
  { changes, reads }: WritingRun,
  { isReserved, isAhead, optimisticChecks, roundBytes }: ReservationOptions,
): boolean {
  // A request with events but no effects must also use a chain, because a plain commit cannot express that.
  if (isReserved || isAhead || reads.hasPatterns || (!changes.wipes && changes.effects.length === 0)) return true;
  if (changes.bytes + changes.events.length + reads.bytes > roundBytes) return true;
  return Math.max(reads.readKeys + reads.listedKeys, changes.effects.length + changes.pages.length) > optimisticChecks;
}

function readScopeOf(
  { program, database = 0 }: LongRequest,
  reads: ReadSet,
  writtenKeys: Iterable<string> = [],
): ReadScope {
  return {
    footprint: reads.footprint([...declaredKeys(program).map((key) => storedKey(database, key)), ...writtenKeys]),
    earliestDeadline: reads.earliestDeadline,
  };
}

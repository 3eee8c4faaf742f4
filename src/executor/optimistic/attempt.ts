/** One optimistic run of a request, on any thread. It changes nothing: its result says what to commit, and when. */

import type { Message, Source, Surroundings } from '../../commands/keyspace.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import { seeded } from '../../commands/scripts/seeded.js';
import type { Budget } from '../../lua/budget.js';
import type { Args } from '../calls.js';
import type { Writes } from '../legacy/operations.js';
import { entryWrites } from '../legacy/writes.js';
import type { Encoded, LongRequest } from '../request.js';
import { type Outcome, runRequest } from '../run-request.js';
import { type Wait, waitOf } from '../wait.js';
import { DelayedKeyspace, roundWrites } from './commit.js';
import { ReadSet } from './read-set.js';

export interface Attempt extends Pick<Surroundings, 'logTime' | 'wallTime' | 'limits'> {
  readonly request: LongRequest;
  readonly seed: number;
  /** How its writes reach the log (write-path.ts). */
  readonly format: keyof typeof encoders;
}

export interface Done<Answer = Reply> {
  readonly kind: 'done';
  readonly reply: Answer;
  readonly messages: readonly Message[];
  /** With neither `commit` nor `writes` it has only read, and one state. */
  readonly commit?: Encoded;
  /** In place of `commit`, for data version 5. */
  readonly writes?: Writes;
}

export type Attempted<Answer = Reply> =
  | Done<Answer>
  | { readonly kind: 'blocks'; readonly blocked: Wait }
  | Exclude<Outcome, { kind: 'done' | 'blocks' }>;

const encoders = { round: roundWrites, entry: entryWrites };

export function attempt(one: Attempt, source: Source, cursors: Surroundings['cursors'], budget: Budget): Attempted {
  const { request, logTime, wallTime, limits, seed, format } = one;
  const reads = new ReadSet(source);
  const keyspace = new DelayedKeyspace(reads, { logTime, wallTime, random: seeded(seed), cursors, limits });
  const outcome = runRequest(request, keyspace, budget);
  if (outcome.kind === 'blocks') return { ...outcome, blocked: waitOf(request.program as Args, outcome.blocked) };
  if (outcome.kind !== 'done') return outcome;
  const { changes, reply } = outcome;
  const done: Done = { kind: 'done', reply, messages: changes.messages };
  if (!changes.wipes && changes.effects.length === 0) return done;
  const encoded = encoders[format]({ changes, reads, keyspace, source, budget, seed: Math.floor(seed * 2 ** 52) });
  if (encoded === 'overrun') return { kind: 'overrun' };
  return encoded instanceof Failure ? { kind: 'done', reply: encoded, messages: [] } : { ...done, ...encoded };
}

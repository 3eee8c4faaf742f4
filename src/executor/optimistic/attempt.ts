/** One optimistic run of a request, on any thread. It changes nothing: its result says what to commit, and when. */

import { type Effect, Keyspace, type Message, type Source, type Surroundings } from '../../commands/keyspace.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import { seeded } from '../../commands/scripts/seeded.js';
import type { Budget } from '../../lua/budget.js';
import { ValueType } from '../../store/collections.js';
import type { Words } from '../calls.js';
import { failure, tooLarge } from '../errors.js';
import type { Write, Writes } from '../legacy/operations.js';
import type { Encoded, LongRequest } from '../request.js';
import { type Outcome, runRequest } from '../run-request.js';
import { type Wait, waitOf } from '../wait.js';
import { encodeCommit } from './commit.js';
import { ReadSet } from './read-set.js';

export interface Attempt extends Pick<Surroundings, 'logTime' | 'wallTime'> {
  readonly request: LongRequest;
  readonly seed: number;
  /** It commits with an entry of data version 5 (operations.ts). */
  readonly isLegacy: boolean;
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

/** As for any transaction (docs/formats.md, "What makes an entry malformed"). */
const maxListedKeys = 1_000_000;
const refused = (reply: Failure): Done => ({ kind: 'done', reply, messages: [] });
const listedTooMany = refused(
  new Failure(`ERR a script or EXEC that writes can list ${maxListedKeys} keys; nothing was done`),
);

/** For a run that takes effect later than its log time: a time to live begins at the commit, and a date stays. */
class DelayedKeyspace extends Keyspace {
  /** The deadlines that commands have made from a time to live. */
  readonly #fromLifetimes = new Set<number>();

  override deadlineIn(ms: number): number {
    const deadline = super.deadlineIn(ms);
    this.#fromLifetimes.add(deadline);
    return deadline;
  }

  override deadlineAt(date: number): number {
    return super.deadlineIn(date - this.wallTime);
  }

  /** Whether a deadline comes from a time to live. `before`: the deadline that the key had. */
  isLifetime(deadline: number, before: number): boolean {
    return deadline !== before && this.#fromLifetimes.has(deadline);
  }

  writeOf({ key, value, deadline }: Effect, before: number): Write {
    if (deadline === 0) return { key, value, expiry: 'never', ms: 0 };
    if (deadline === before) return { key, value, expiry: 'kept', ms: deadline };
    if (this.isLifetime(deadline, before)) return { key, value, expiry: 'after', ms: deadline - this.logTime };
    return { key, value, expiry: 'at', ms: deadline };
  }
}

export function attempt(one: Attempt, source: Source, cursors: Surroundings['cursors'], budget: Budget): Attempted {
  const { request, logTime, wallTime, seed, isLegacy } = one;
  const reads = new ReadSet(source);
  const keyspace = new DelayedKeyspace(reads, { logTime, wallTime, random: seeded(seed), cursors });
  const outcome = runRequest(request, keyspace, budget);
  if (outcome.kind === 'blocks') return { ...outcome, blocked: waitOf(request.program as Words, outcome.blocked) };
  if (outcome.kind !== 'done') return outcome;
  let { wipes, effects } = outcome.changes;
  const done: Done = { kind: 'done', reply: outcome.reply, messages: outcome.changes.messages };
  if (!wipes && effects.length === 0) return done;
  if (isLegacy && effects.some(({ type }) => type !== ValueType.string)) return refused(failure('oldVersion'));

  // Data version 5 cannot check a count, nor wipe beside a range. A listing of all keys does for both.
  if (isLegacy && (reads.counted !== undefined || (wipes && reads.hasListed))) {
    if (!budget.thread) return { kind: 'overrun' };
    if (source.count(logTime) > maxListedKeys) return listedTooMany;
    const all = reads.listAll(logTime);
    reads.counted = undefined;
    if (wipes) [wipes, effects] = [false, withDeletions(effects, all)];
  }
  const read = reads.finish(Math.floor(seed * 2 ** 52));
  if (read.ranges.reduce((sum, { count }) => sum + count, 0) > maxListedKeys) return listedTooMany;
  if (isLegacy) {
    const writes = effects.map((effect) => keyspace.writeOf(effect, reads.deadlineOf(effect.key)));
    return { ...done, writes: { ...read, wipes, effects: writes } };
  }
  const commit = encodeCommit(read, outcome.changes, logTime, (key, deadline) =>
    keyspace.isLifetime(deadline, reads.deadlineOf(key)),
  );
  return commit ? { ...done, commit } : refused(tooLarge);
}

/** The effects, and a deletion for each other one of these keys. */
function withDeletions(effects: readonly Effect[], keys: readonly string[]): readonly Effect[] {
  const written = new Set(effects.map(({ key }) => key));
  return [
    ...keys
      .filter((key) => !written.has(key))
      .map((key) => ({ key, value: null, type: ValueType.string, deadline: 0 })),
    ...effects,
  ];
}

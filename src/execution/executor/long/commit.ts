/**
 * Encodes the commit of an optimistic attempt (attempt.ts), which this file calls a run. The worker thread does the
 * encoding, and the leader copies the effects into a round. So no main thread creates an object for each of millions of
 * keys, which would stall it for longer than an election.
 *
 * Invariant: each key that the run has written is checked, unless the run has wiped. So growth and splices, which the
 * thread has computed from the old values, are right whenever the checks hold.
 */

import type { ValueType } from '../../../core/store/collections.js';
import { type Effect, EffectReader, RoundWriter, readRound, requestBytes } from '../../../core/store/rounds.js';
import type { Budget } from '../../budget/budget.js';
import { type Changes, Keyspace, type Source } from '../../commands/keyspace.js';
import { Failure } from '../../commands/replies/reply.js';
import { Writer } from '../../commands/replies/wire.js';
import { effectsOf } from '../effects.js';
import { tooLarge } from '../errors.js';
import type { Check, Commit, CommitSummary, OptimisticCommit } from '../request.js';
import { Refused } from '../run-request.js';
import { areListingsUnchanged, type ReadSet } from './read-set.js';

/** Aborts an attempt that writes more than `maxKeys` keys. This error never reaches a client. */
export const wroteManyKeys = new Failure('ERR the request needs a reservation');

/**
 * A keyspace for an attempt that commits later than it reads. TTLs count from the commit; absolute times are unchanged.
 */
export class DelayedKeyspace extends Keyspace {
  /** The deadlines that commands have made from a time to live. */
  readonly #ttlDeadlines = new Set<number>();
  /** An attempt that writes more than this many keys is aborted with `wroteManyKeys`. */
  maxKeys = Number.POSITIVE_INFINITY;
  /** The stored keys that the attempt has written, while `maxKeys` is finite. */
  readonly written = new Set<string>();

  override deadlineIn(ms: number): number {
    const deadline = super.deadlineIn(ms);
    this.#ttlDeadlines.add(deadline);
    return deadline;
  }

  override deadlineAt(date: number): number {
    return super.deadlineIn(date - this.wallTime);
  }

  /**
   * Whether a command computed this deadline from a TTL. Also true for an existing deadline that happens to be equal.
   */
  isFromTtl(deadline: number): boolean {
    return this.#ttlDeadlines.has(deadline);
  }

  override put(key: string, value: string, deadline?: number, type?: ValueType): void {
    super.put(key, value, deadline, type);
    this.#noteWrite(key);
  }

  override delete(key: string): boolean {
    const hasDeleted = super.delete(key);
    if (hasDeleted) this.#noteWrite(key);
    return hasDeleted;
  }

  #noteWrite(key: string): void {
    if (this.maxKeys === Number.POSITIVE_INFINITY) return;
    if (this.written.add(this.storedKey(key)).size > this.maxKeys) throw new Refused(wroteManyKeys);
  }
}

/** A finished attempt that has made writes. */
export interface WritingRun {
  readonly changes: Changes;
  readonly reads: ReadSet;
  readonly keyspace: DelayedKeyspace;
  readonly source: Source;
  readonly budget: Budget;
}

function encodeChecks(checks: readonly Check[]): string {
  const writer = new Writer();
  for (const { key, revision } of checks) {
    writer.text(key);
    writer.number(revision);
  }
  return writer.content;
}

/** One log entry of a chain, with some of its effects. */
export interface Piece {
  readonly record: Uint8Array;
  /** Marks the deadlines that come from TTLs, in the format of `OptimisticCommit.ttls`. */
  readonly ttls: string;
}

export interface Chain extends CommitSummary {
  readonly pieces: Piece[];
}

/** Encodes one request's effects, split across writers of about `maxBytes` each. */
export function* writersOf(effects: Iterable<Effect>, maxBytes: number): Generator<RoundWriter> {
  let writer: RoundWriter | undefined;
  for (const effect of effects) {
    const isFirst = writer === undefined;
    if (!writer || writer.bytes >= maxBytes) {
      if (writer) yield writer;
      writer = new RoundWriter(0, () => 0);
    }
    if (isFirst) writer.request([effect]);
    else writer.extend([effect]);
  }
  if (writer) yield writer;
}

function pieceOf(writer: RoundWriter, { reads, keyspace }: WritingRun): Piece {
  const { record } = writer.finish(new Uint8Array(0));
  const isTtl = ({ key, deadline }: EffectReader): boolean =>
    keyspace.isFromTtl(deadline) && reads.deadlineOf(key, keyspace.logTime) !== deadline;
  let ttls = '';
  for (const effect = new EffectReader(readRound(record)!.effects); effect.next(); )
    if (effect.deadline !== 0) ttls += isTtl(effect) ? '1' : '0';
  return { record, ttls };
}

function summaryOf({ changes, keyspace }: WritingRun): CommitSummary {
  const { wipes, growth, onlyDeletes, quarters, events } = changes;
  const { eventClasses } = keyspace.limits;
  return { wipes, growth, residentGrowth: changes.grossResidentGrowth, onlyDeletes, quarters, events, eventClasses };
}

export function chainOf(run: WritingRun, pieceBytes: number): Chain {
  const pieces = Array.from(writersOf(effectsOf(run.changes), pieceBytes), (writer) => pieceOf(writer, run));
  return { pieces, ...summaryOf(run) };
}

/** Encodes an attempt's commit as a single task that includes all its read checks. */
export function encodeCommit(run: WritingRun): { readonly commit: OptimisticCommit } | Failure {
  const { changes, reads, keyspace } = run;
  const readChecks = reads.finish();
  if (readChecks instanceof Failure) return readChecks;
  const [writer] = writersOf(effectsOf(changes), Number.POSITIVE_INFINITY);
  if (!writer!.fits([], 0)) return tooLarge;
  const { record, ttls } = pieceOf(writer!, run);
  const { effects } = readRound(record)!;
  const commit: OptimisticCommit = {
    ...readChecks,
    checks: encodeChecks(readChecks.checks),
    effects: Buffer.from(effects.buffer, effects.byteOffset, effects.length).toString('latin1'),
    ttls,
    logTime: keyspace.logTime,
    ...summaryOf(run),
  };
  return { commit };
}

/** On the leader: whether all that the attempt has read would be the same now. Throws if the checks are malformed. */
export function areReadsUnchanged(commit: Commit, keyspace: Keyspace): boolean {
  if (!keyspace.hasRevisions(commit.checks)) return false;
  return commit.absentPages.every((key) => keyspace.page(key) === undefined) && areListingsUnchanged(commit, keyspace);
}

/** The effects of one request in round format, and the bytes that they add to the round. */
export interface EncodedEffects {
  readonly effects: Uint8Array;
  readonly bytes: number;
}

/** Postpones the deadlines that were computed from TTLs by `delayMs`. */
export function delayTtls(effects: Uint8Array, ttls: string, delayMs: number): void {
  const effect = new EffectReader(effects);
  for (let at = 0; delayMs > 0 && at < ttls.length && effect.next(); )
    if (effect.deadline !== 0 && ttls[at++] === '1')
      effect.setDeadline(Math.min(effect.deadline + delayMs, Number.MAX_SAFE_INTEGER));
}

/** The effects of a commit, with TTLs starting at `logTime`. Throws if they are malformed. */
export function effectsAt(commit: Commit, logTime: number): EncodedEffects {
  const effects = Buffer.from(commit.effects, 'latin1');
  delayTtls(effects, commit.ttls, logTime - commit.logTime);
  const bytes = requestBytes(effects);
  if (bytes === undefined) throw new RangeError('the effects of a commit are malformed');
  return { effects, bytes };
}

/**
 * The end of an optimistic run as bytes. Its thread encodes them, and the leader copies the effects into a round. So no
 * node's thread keeps an object for each of up to 200,000 keys, which would stall it for longer than an election.
 *
 * Invariant: each key that the run has written is checked, unless the run has wiped. So growth and splices, which the
 * thread has computed from the old values, are right whenever the checks hold.
 */

import { type Changes, Keyspace, type Source } from '../../commands/keyspace.js';
import { Failure } from '../../commands/replies/reply.js';
import { Writer } from '../../commands/replies/wire.js';
import type { Budget } from '../../lua/budget.js';
import { EffectReader, RoundWriter, readRound, requestBytes } from '../../store/rounds.js';
import { effectsOf } from '../effects.js';
import { tooLarge } from '../errors.js';
import type { Check, Commit, Encoded } from '../request.js';
import { listingsHold, type ReadSet } from './read-set.js';

/** For a run that takes effect later than its log time: a time to live begins at the commit, and a date stays. */
export class DelayedKeyspace extends Keyspace {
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
}

/** A run that has ended, and has written. */
export interface Ended {
  readonly changes: Changes;
  readonly reads: ReadSet;
  readonly keyspace: DelayedKeyspace;
  readonly source: Source;
  readonly budget: Budget;
  /** For the hashes of listings. */
  readonly seed: number;
}

function encodeChecks(checks: readonly Check[]): string {
  const writer = new Writer();
  for (const { key, revision } of checks) {
    writer.text(key);
    writer.number(revision);
  }
  return writer.content;
}

export function roundWrites({ changes, reads, keyspace, seed }: Ended): { readonly commit: Encoded } | Failure {
  const read = reads.finish(seed);
  if (read instanceof Failure) return read;
  const { wipes, growth, onlyDeletes, quarters } = changes;
  const writer = new RoundWriter(0, () => 0);
  writer.request(effectsOf(changes));
  if (!writer.fits([], 0)) return tooLarge;
  const { effects } = readRound(writer.finish(new Uint8Array(0)).record)!;
  let lifetimes = '';
  for (const effect = new EffectReader(effects); effect.next(); )
    if (effect.deadline !== 0)
      lifetimes += keyspace.isLifetime(effect.deadline, reads.deadlineOf(effect.key)) ? '1' : '0';
  const commit: Encoded = {
    ...read,
    checks: encodeChecks(read.checks),
    effects: Buffer.from(effects.buffer, effects.byteOffset, effects.length).toString('latin1'),
    lifetimes,
    logTime: keyspace.logTime,
    wipes,
    growth,
    onlyDeletes,
    quarters,
  };
  return { commit };
}

/** On the leader: whether all that the run has read would be the same now. Throws if the checks are malformed. */
export function readsHold(commit: Commit, keyspace: Keyspace): boolean {
  if (!keyspace.hasRevisions(commit.checks)) return false;
  return commit.absentPages.every((key) => keyspace.page(key) === undefined) && listingsHold(commit, keyspace);
}

/** The effects of one request as a round has them, and what they add to its size. */
export interface EncodedEffects {
  readonly effects: Uint8Array;
  readonly bytes: number;
}

/** The effects for a round at `logTime`, where times to live begin. Throws if they are malformed. */
export function effectsAt(commit: Commit, logTime: number): EncodedEffects {
  const effects = Buffer.from(commit.effects, 'latin1');
  const { lifetimes } = commit;
  const delayMs = Math.max(0, logTime - commit.logTime);
  const effect = new EffectReader(effects);
  for (let at = 0; at < lifetimes.length && effect.next(); )
    if (effect.deadline !== 0 && lifetimes[at++] === '1')
      effect.setDeadline(Math.min(effect.deadline + delayMs, Number.MAX_SAFE_INTEGER));
  const bytes = requestBytes(effects);
  if (bytes === undefined) throw new RangeError('the effects of a commit are malformed');
  return { effects, bytes };
}

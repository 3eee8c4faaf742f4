/** The writes of an attempt, within what a COMMIT of data version 5 can check and do (operations.ts). */

import type { Effect } from '../../commands/keyspace.js';
import { Failure } from '../../commands/replies/reply.js';
import { ValueType } from '../../store/collections.js';
import { failure } from '../errors.js';
import type { WritingRun } from '../long/commit.js';
import { listedTooMany, maxListedKeys } from '../long/read-set.js';
import type { Write, Writes } from './operations.js';

/** `overrun`: this needs a thread. */
export function entryWrites(run: WritingRun): { readonly writes: Writes } | Failure | 'overrun' {
  const { reads, keyspace, source, budget } = run;
  const { logTime } = keyspace;
  let { wipes, effects } = run.changes;
  if (effects.some(({ type }) => type !== ValueType.string)) return failure('oldVersion');
  // That version cannot check a count, nor wipe beside a range. A listing of all keys does for both.
  if (reads.counted !== undefined || (wipes && reads.hasListed)) {
    if (!budget.thread) return 'overrun';
    if (source.count(logTime) > maxListedKeys) return listedTooMany;
    const all = reads.listAll(logTime);
    reads.counted = undefined;
    if (wipes) [wipes, effects] = [false, withDeletions(effects, all)];
  }
  const read = reads.finish();
  if (read instanceof Failure) return read;
  return { writes: { ...read, wipes, effects: effects.map((effect) => writeOf(run, effect)) } };
}

function writeOf({ reads, keyspace }: WritingRun, { key, value, deadline }: Effect): Write {
  if (deadline === 0) return { key, value, expiry: 'never', ms: 0 };
  const before = reads.deadlineOf(key, keyspace.logTime);
  if (deadline === before) return { key, value, expiry: 'kept', ms: deadline };
  if (keyspace.isFromLifetime(deadline)) return { key, value, expiry: 'after', ms: deadline - keyspace.logTime };
  return { key, value, expiry: 'at', ms: deadline };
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

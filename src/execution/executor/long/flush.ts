/**
 * Runs a large flush that must leave other databases or a history. It reserves its range, and then turns a walk of the
 * keys into the pieces of a chain, without a write buffer or a read set.
 *
 * Invariant: the leader starts watching the range before the walk, so the commit needs no read checks.
 */

import { historyMark } from '../../../core/store/history.js';
import type { Effect } from '../../../core/store/rounds.js';
import { isNamed } from '../../../shared/protocol/command-sets/command-set.js';
import { storedRange } from '../../../shared/protocol/databases.js';
import type { Budget } from '../../budget/budget.js';
import { describeFlush } from '../../commands/database.js';
import type { Source } from '../../commands/keyspace.js';
import { checkFlushArgs } from '../../commands/listing/scan.js';
import { ok } from '../../commands/replies/reply.js';
import type { Args } from '../calls.js';
import type { Attempt, AttemptResult } from './attempt.js';
import { chainWithoutReads, rangeScope } from './chains.js';

const keysPerPage = 1_000;

export function isFlush({ request: { program }, limits }: Attempt): boolean {
  if (limits.databases !== 'on' || !Array.isArray(program) || checkFlushArgs(program)) return false;
  return isNamed(program[0], 'flushdb') || (isNamed(program[0], 'flushall') && limits.history.length > 0);
}

export function flush(attempt: Attempt, source: Source, budget: Budget): AttemptResult {
  const { request, reserving, logTime } = attempt;
  const { database = 0 } = request;
  const args = request.program as Args;
  const [from, to] = isNamed(args[0]!, 'flushall') ? ['', historyMark] : storedRange(database);
  const readScope = rangeScope([from, to]);
  if (!reserving.isReserved) return { kind: 'large', readScope };
  const touched = { keys: 0, hits: 0, misses: 0 };
  function* deletions(): Generator<Effect> {
    for (let start = from; ; ) {
      const page = source.keys(start, to, keysPerPage, logTime);
      budget.spend(10 * page.length);
      touched.keys += page.length;
      for (const key of page) yield { kind: 'delete', key, keepsPages: false };
      if (page.length < keysPerPage) return;
      start = `${page.at(-1)}\0`;
    }
  }
  const chain = chainWithoutReads(deletions(), attempt);
  const flushes = [describeFlush(args, database)];
  return { kind: 'done', reply: ok, messages: [], flushes, touched, readScope, chain };
}

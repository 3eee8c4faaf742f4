/** Runs REVERT: reserves its range, and turns the keys that differ into the pieces of a chain, as flush.ts does. */

import type { Denial } from '../../../shared/protocol/permissions.js';
import type { Budget } from '../../budget/budget.js';
import { paidBy } from '../../budget/deferred-cost.js';
import { denialOf } from '../../commands/commands.js';
import { Revert } from '../../commands/history/revert.js';
import { deniedFailure } from '../../commands/history/scope.js';
import type { Source } from '../../commands/keyspace.js';
import { commitRemedy } from '../../commands/limits.js';
import { Failure } from '../../commands/replies/reply.js';
import type { Args } from '../calls.js';
import type { Attempt, AttemptResult } from './attempt.js';
import { chainOfWrites, rangeScope } from './chains.js';

function* effectsOf(plan: Revert) {
  for (const [key, state] of plan.writes())
    yield state
      ? ({ kind: 'put', key, value: state.value, deadline: state.deadline } as const)
      : ({ kind: 'delete', key } as const);
}

export function revert(attempt: Attempt, records: Source, revision: number, budget: Budget): AttemptResult {
  const { request, reserving, logTime, limits } = attempt;
  const touched: { keys: number; hits: 0; misses: 0; denial?: Denial | undefined } = { keys: 0, hits: 0, misses: 0 };
  const require = (...needed: string[]): void => {
    touched.denial = denialOf(request.permissions, needed);
    if (touched.denial) throw deniedFailure(touched.denial);
  };
  const checkGrowth = (bytes: number): void => {
    if (bytes <= limits.commitBytes) return;
    const remedy = `nothing was done; revert a part of the keys at a time${commitRemedy(limits)}`;
    throw new Failure(`ERR too-large REVERT of more than ${limits.commitBytes} bytes; ${remedy}`);
  };
  const moment = { records, revision, logTime, declared: limits.history, database: request.database ?? 0, require };
  try {
    return paidBy(budget, (): AttemptResult => {
      const plan = new Revert(moment, request.program as Args);
      const readScope = rangeScope(plan.scope.range);
      if (!reserving.isReserved) return { kind: 'large', readScope };
      const chain = chainOfWrites(effectsOf(plan), attempt, records, touched, checkGrowth);
      return {
        kind: 'done',
        reply: touched.keys,
        messages: [],
        touched,
        readScope,
        ...(touched.keys > 0 && { chain }),
      };
    });
  } catch (error) {
    if (error instanceof Failure) return { kind: 'done', reply: error, messages: [], touched };
    throw error;
  }
}

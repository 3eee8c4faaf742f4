/** Runs REVERT: reserves its range, and turns the keys that differ into the pieces of a chain, as flush.ts does. */

import type { Effect } from '../../../core/store/rounds.js';
import type { Denial } from '../../../shared/protocol/permissions.js';
import { denialOf } from '../../commands/commands.js';
import { noEvents, withEvent } from '../../commands/events.js';
import { chainGrowth } from '../../commands/history/growth.js';
import { Revert } from '../../commands/history/revert.js';
import { deniedFailure } from '../../commands/history/scope.js';
import type { Source } from '../../commands/keyspace.js';
import { commitRemedy } from '../../commands/limits.js';
import { Failure } from '../../commands/replies/reply.js';
import type { Budget } from '../../lua/budget.js';
import { paidBy } from '../../lua/deferred-cost.js';
import type { Args } from '../calls.js';
import type { Attempt, AttemptResult } from './attempt.js';
import { chainWithoutReads, rangeScope } from './flush.js';

export function revert(attempt: Attempt, records: Source, revision: number, budget: Budget): AttemptResult {
  const { request, reserving, logTime, limits } = attempt;
  const touched: { keys: number; hits: 0; misses: 0; denial?: Denial | undefined } = { keys: 0, hits: 0, misses: 0 };
  const require = (...needed: string[]): void => {
    touched.denial = denialOf(request.permissions, needed);
    if (touched.denial) throw deniedFailure(touched.denial);
  };
  let [growth, events] = [0, noEvents];
  function* effectsOf(plan: Revert): Generator<Effect> {
    for (const [key, state] of plan.writes()) {
      touched.keys++;
      if (limits.eventClasses.includes(state ? '$' : 'g')) events = withEvent(events, state ? 'set' : 'del', key);
      if (state) growth += chainGrowth(limits.history, key, state.value.length, records.read(key, 0)?.value.length);
      if (growth > limits.commitBytes) {
        const remedy = `nothing was done; revert a part of the keys at a time${commitRemedy(limits)}`;
        throw new Failure(`ERR too-large REVERT of more than ${limits.commitBytes} bytes; ${remedy}`);
      }
      yield state ? { kind: 'put', key, value: state.value, deadline: state.deadline } : { kind: 'delete', key };
    }
  }
  const moment = { records, revision, logTime, declared: limits.history, database: request.database ?? 0, require };
  try {
    return paidBy(budget, (): AttemptResult => {
      const plan = new Revert(moment, request.program as Args);
      const readScope = rangeScope(plan.scope.range);
      if (!reserving.isReserved) return { kind: 'large', readScope };
      const deletions = chainWithoutReads(effectsOf(plan), attempt);
      const chain = { ...deletions, growth, onlyDeletes: growth === 0, events: events.encoded };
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

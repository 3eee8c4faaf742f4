/** Runs calls on the main thread, in a round or behind the read barrier, in slices that let other events run. */

import { revisionReaders } from '../../shared/protocol/command-sets/execution.js';
import type { Denial } from '../../shared/protocol/permissions.js';
import { denialOf } from '../commands/commands.js';
import { denialOfEtcd } from '../commands/etcd/permissions.js';
import type { Allowed, Changes, Keyspace } from '../commands/keyspace.js';
import type { Encoding } from '../commands/replies/line-reply.js';
import type { Reply } from '../commands/replies/reply.js';
import {
  blockedAsTexts,
  type Call,
  type Cost,
  needsThread,
  partsOf,
  type Stop,
  watchConflictReply,
} from './request.js';
import {
  noChanges,
  type Part,
  type Program,
  permissionsRevoked,
  type RunClock,
  runRequest,
  type ScriptAllowance,
  shortBudget,
} from './run-request.js';

/** The step budget of a slice: a few milliseconds of work. Unlike time, steps do not depend on the machine's load. */
const maxSteps = 450_000;
/** The fixed cost of a call in steps, in addition to the steps of its scripts. */
const stepsPerCall = 400;
/** A time limit, for work that takes longer than its step count suggests. */
const maxMs = 25;

export class Slice {
  readonly clock: RunClock;
  readonly allowance: ScriptAllowance | undefined;
  readonly #deadline: number;
  #steps = 0;

  constructor(clock: RunClock, allowance?: ScriptAllowance) {
    this.allowance = allowance;
    this.clock = clock;
    this.#deadline = clock.monotonic() + maxMs;
  }

  /** Whether the budget is spent. Never true before the first call, so each slice makes progress. */
  get isOver(): boolean {
    return this.#steps >= maxSteps || (this.#steps > 0 && this.clock.monotonic() > this.#deadline);
  }

  /** Charges `steps` plus the fixed cost of a call. */
  count(steps: number): void {
    this.spend(stepsPerCall + steps);
  }

  spend(steps: number): void {
    this.#steps += steps;
  }
}

/** Reports zero CPU time, so that only the step limit can end a call that has no thread to move to. */
export const withoutTimeLimit = (clock: RunClock): RunClock => ({ monotonic: () => clock.monotonic(), cpu: () => 0 });

export type CallResult =
  /** `isPinned`: the call cannot move to a thread. */
  | { readonly reply: Reply; readonly changes: Changes; readonly cost?: Cost; readonly isPinned?: boolean }
  /** `optional`: a blocked call's writes that the round may drop, such as a stream consumer's last-seen time. */
  | { readonly stop: Stop; readonly details: readonly string[]; readonly optional?: Changes | undefined };

/** Runs a call. Until the next one begins, `keyspace.undo()` takes its changes back. */
export function runCall(
  call: Call,
  permissions: Allowed,
  keyspace: Keyspace,
  slice: Slice,
  encoding?: Encoding,
): CallResult {
  const { program, watched, answers, database } = call;
  const denial = denialOfProgram(program, permissions);
  if (denial) {
    slice.count(0);
    keyspace.begin(permissions);
    return { reply: permissionsRevoked, changes: noChanges, cost: { micros: 0, hits: 0, misses: 0, denial } };
  }
  if (needsThread(program)) return { stop: 'overrun', details: [] };
  const isPinned = Array.isArray(program) && revisionReaders.has(program[0]);
  const budget = shortBudget(isPinned ? withoutTimeLimit(slice.clock) : slice.clock, slice.allowance);
  const outcome = runRequest({ program, permissions, watched, answers, database, encoding }, keyspace, budget);
  slice.count(budget.steps);
  if (outcome.kind === 'done') {
    const micros = Math.round(1_000 * (slice.clock.monotonic() - budget.began));
    const { hits, misses, denial, undeclaredKeys } = keyspace;
    const cost = { micros, hits, misses, denial, undeclaredKeys };
    return { reply: outcome.reply, changes: outcome.changes, cost, isPinned };
  }
  if (outcome.kind === 'conflict') return { reply: watchConflictReply, changes: noChanges };
  if (outcome.kind === 'blocks')
    return { stop: 'blocks', details: blockedAsTexts(outcome.blocked), optional: outcome.changes };
  return { stop: outcome.kind, details: outcome.kind === 'asks' ? outcome.serverCalls : [] };
}

/** Checks a program's permissions again, because they may have changed since the front checked them. */
export function denialOfProgram(program: Program, permissions: Allowed): Denial | undefined {
  if (permissions === 'all') return undefined;
  if (program.kind === 'etcd') return denialOfEtcd(permissions, program.request);
  for (const part of partsOf(program)) {
    const denials = possibleCommandsOf(part).map((args) => denialOf(permissions, args));
    if (!denials.includes(undefined)) return denials[0];
  }
  return undefined;
}

/**
 * The commands from which this part may have been built. `partOf` does not distinguish EVAL from EVALSHA, for example.
 */
function possibleCommandsOf(part: Part): readonly (readonly string[])[] {
  if (!('source' in part)) return [part];
  const names = part.isFunction ? ['fcall'] : ['eval', 'evalsha'];
  return names.map((name) => [part.isReadOnly ? `${name}_ro` : name, '', '0']);
}

/** What the executor gives a Keyspace (keyspace.ts), and what it learns from it. */
import type { Random } from '../../shared/env/env.js';
import type { Permissions } from '../../shared/protocol/permissions.js';
import type { LockMemory } from './coordination/memory.js';
import type { HistoryStore } from './history/summary.js';
import type { Limits } from './limits.js';
import type { Cursors } from './listing/cursors.js';
import type { Reply } from './replies/reply.js';
import type { FunctionIndex } from './scripts/library-records.js';

/** The clocks, limits and services that the node provides to a round. */
export interface Context<Space> {
  readonly logTime: number;
  /** The wall-clock time in ms that corresponds to `logTime`. */
  readonly wallTime: number;
  readonly random: Pick<Random, 'float'>;
  /** SCAN looks its cursor up here, and adds the next one. */
  readonly cursors: Pick<Cursors, 'get' | 'add'>;
  readonly limits: Limits;
  /** Returns the function libraries stored in the state that the round reads. */
  readonly functions?: (() => FunctionIndex | undefined) | undefined;
  /** Undefined on a worker thread. */
  readonly locks?: LockMemory<Space> | undefined;
  /** The published state, for HISTORY. Undefined on a worker thread. */
  readonly history?: HistoryStore | undefined;
  /** Called with an unexpected exception that ended a request. */
  readonly reportBug?: ((error: unknown) => void) | undefined;
}

export type Allowed = Permissions | 'all' | 'none';

/** The node's answers to server calls (server-calls.ts), keyed by the JSON of each call's arguments. */
export type Answers = ReadonlyMap<string, Reply>;

/** What a blocked command is waiting for. */
export interface Blocked {
  readonly keys: readonly string[];
  /** 0 means no timeout. */
  readonly timeoutMs: number;
  /** Replacement arguments to use when the command is retried. */
  readonly args?: readonly string[] | undefined;
}

/** Records that the revision checks in the first `length` bytes of `checks` have already passed (precheck.ts). */
export interface VerifiedChecks {
  readonly checks: string;
  readonly length: number;
}

/** What the node that was asked offers the optimistic path, and what it expects of it. */

import type { Answers, Surroundings } from '../commands/keyspace.js';
import type { Failure, Reply } from '../commands/replies/reply.js';
import type { Client } from '../server/clients/client.js';
import type { Sequenced } from '../store/store.js';
import type { Commit, LongRequest, Result } from './request.js';

export interface OptimisticRunner {
  /**
   * Runs a request that is too long for the node's thread, or that writes while the data version is below 6. One with a
   * sequence must commit even if it only reads. May reject with a Failure. The dispatcher publishes the messages.
   */
  run(request: LongRequest, client: Client, sequenced?: Sequenced): Promise<Result>;
  /** Why a long source is no script; undefined: it is one. */
  problemOf(source: string): Promise<Failure | undefined>;
  /** Ends the long scripts that run now. False: there is none. */
  kill(): boolean;
  stop(): void;
}

export interface Origin {
  /**
   * Calls `read` once this node has applied all that was committed before, and its store can be read. Rejects with a
   * Failure.
   */
  behindBarrier<T>(read: (surroundings: Surroundings) => T): Promise<T>;
  /** Resolves with `reply`, the earlier reply of its session, or a Failure. Undefined: a check has failed. */
  commit(commit: Omit<Commit, 'line'>, reply: Reply, client: Client): Promise<Reply | undefined>;
  /** Resolves a script's server calls, and keeps the earlier answers. Rejects with a Failure if they are too many. */
  answer(serverCalls: readonly string[], earlier: Answers | undefined): Promise<Answers>;
}

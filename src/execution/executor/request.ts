/** The types of the requests that a node sends to the leader or a thread, and of their results. */

import type { Identity } from '../../core/replica/users/users.js';
import type { Sequenced } from '../../core/store/store.js';
import { reverts } from '../../shared/protocol/command-sets/execution.js';
import type { Denial } from '../../shared/protocol/permissions.js';
import type { Blocked, Changes, Message } from '../commands/keyspace.js';
import type { Encoding } from '../commands/replies/line-reply.js';
import { Ready, type Reply, Status } from '../commands/replies/reply.js';
import { keysOf } from '../commands/table/lookup.js';
import type { Client, Submitted } from './client.js';
import type { Bulk } from './long/bulk.js';
import type { Part, Program, Request } from './run-request.js';
import type { Wait } from './waiting/wait.js';

/** A key, and its revision when it was read or watched; 0: it was absent. */
export interface Check {
  readonly key: string;
  readonly revision: number;
}

/** A request without its permissions, which the node that runs it looks up. */
export interface Call extends Omit<Request, 'permissions'> {
  readonly sequenced?: Sequenced | undefined;
  /** All arguments of a bulk request. If set, `program` has only the first ones, and must not run. */
  readonly bulk?: Bulk | undefined;
  /** True if the leader did not know a script's digest, so the call must be resent with script sources. */
  readonly needsSources?: boolean;
  /** Is told the revision of the call's writes, if they have run on a thread. Not sent to the leader. */
  readonly onCommitted?: ((revision: number) => void) | undefined;
  /** For the only call of a run: whether its client has given up. It is then not sent, and its reply means nothing. */
  readonly isAbandoned?: (() => boolean) | undefined;
  /** The original request. Set only on the node that received it. */
  readonly sent?: Submitted | undefined;
}

/** A summary of the keys listed in [from, to), like a COMMIT's RANGE check. An empty `to` is unbounded. */
export interface ListedRange {
  readonly from: string;
  readonly to: string;
  readonly count: number;
  /** The hash seed, so that clients cannot craft keys with the same sum. */
  readonly seed: number;
  /** The low and high halves of the sum of the key hashes. */
  readonly low: number;
  readonly high: number;
}

/** A summary of a long request's changes, which the leader needs because it does not decode the effects. */
export interface CommitSummary extends Pick<Changes, 'wipes' | 'growth' | 'onlyDeletes' | 'quarters' | 'events'> {
  /** The keyspace event classes that were enabled when the request ran. */
  readonly eventClasses: string;
  /** Resident growth without subtracting deletions, which may be applied last. Absent for a flush. */
  readonly residentGrowth?: number | undefined;
}

/** What an optimistic attempt has read and written (long/commit.ts). It takes effect if its reads still hold. */
export interface OptimisticCommit extends CommitSummary {
  /** The key and revision of each check, encoded as in a batch. */
  readonly checks: string;
  /** The page 0 keys of new collections, which must still be absent. A head's revision covers all other pages. */
  readonly absentPages: readonly string[];
  readonly ranges: readonly ListedRange[];
  /** The total key count, if the attempt has read it. */
  readonly count: number | undefined;
  /** The effects, in the round's wire encoding. */
  readonly effects: string;
  /** One character per effect with a deadline: `1` if it came from a TTL counted from `logTime`, else `0`. */
  readonly ttls: string;
  readonly logTime: number;
  /** If set, replaces `checks` and `effects`. */
  readonly chain?: ChainReference | undefined;
}

/** An attempt's reads were verified after entry `index`, and are valid for log times in [`fromTime`, `untilTime`). */
export interface Rechecked {
  readonly index: number;
  readonly fromTime: number;
  readonly untilTime: number;
}

/** A commit whose footprints and pieces the leader has already (long/reservations.ts). */
export interface ChainReference extends Rechecked {
  readonly reservation: number;
  /** The numbers of footprints and pieces that the leader must have. */
  readonly footprints: number;
  readonly pieces: number;
}

export const noWrites: OptimisticCommit = {
  checks: '',
  absentPages: [],
  ranges: [],
  count: undefined,
  effects: '',
  ttls: '',
  logTime: 0,
  wipes: false,
  growth: 0,
  onlyDeletes: true,
  quarters: 0,
  events: '',
  eventClasses: '',
};

export interface Commit extends OptimisticCommit {
  readonly sequenced?: Sequenced | undefined;
  /** For a session request: the reply line that the session stores, without its newline. */
  readonly line: string;
  /** The pub/sub messages that the attempt published. They are not sent to the leader. */
  readonly messages?: Iterable<Message>;
  /** The original call and its flush commands, for the audit trail. They are not sent to the leader. */
  readonly call?: Call;
  readonly flushes?: Changes['flushes'];
}

export type Task = Call | Commit;

/** Consecutive requests of one connection. They take effect in order, and none does before an earlier one. */
export interface Run {
  readonly identity: Identity;
  /** Set only on the node that received the requests. */
  readonly client?: Client;
  /** The client's reply encoding, or undefined to get replies as values. */
  readonly encoding: Encoding | undefined;
  readonly tasks: readonly Task[];
  /** Called on the receiving node once a round is applied, with the first and last revision that the tasks wrote. */
  readonly onWritten?: ((first: number, last: number) => void) | undefined;
  /** On the leader: true if `Progress.details` must end with the first and last revision written, for `onWritten`. */
  readonly wantsRevisions?: boolean;
}

/**
 * Why the first unanswered task was not run:
 * - `later`: all tasks have replies, or the round ran out of time or space.
 * - `writes`: the task tried to write outside a round.
 * - `overrun`: it is too long for the main thread, or runs only on a thread.
 * - `blocks`: it found nothing and must wait (waiting/waiters.ts).
 * - `reserved`: it writes a key that a long request has reserved (long/reservations.ts).
 */
export const stops = ['later', 'writes', 'overrun', 'asks', 'needs-sources', 'blocks', 'reserved'] as const;
export type Stop = (typeof stops)[number];

/** The execution time of a call, and its key hits and misses. */
export interface Cost {
  readonly micros: number;
  readonly hits: number;
  readonly misses: number;
  /** A permission denial, for the receiving node's ACL LOG. */
  readonly denial?: Denial | undefined;
  /** The keys that its scripts have read without declaring them. The leader does not send them. */
  readonly undeclaredKeys?: readonly string[] | undefined;
}

/** How far a run has got. */
export interface Progress {
  /**
   * The replies to the run's first tasks, as bytes if it has an encoding. As a value, the reply to a commit is OK, null
   * for a conflict, a Failure, or the line that its session has kept.
   */
  readonly replies: Reply[];
  /** The tasks' pub/sub messages, which the receiving node publishes. */
  readonly messages: Message[];
  stop: Stop;
  /**
   * Details that depend on `stop`:
   * - `asks`: the JSON of each server call that the node must answer first.
   * - `blocks`: the output of `blockedAsTexts`.
   * - `later`: `position:command` for each flush.
   */
  details: readonly string[];
  /** The cost for each reply. A task that was answered without being executed has none. */
  costs?: (Cost | undefined)[];
  /** Whether a call has had `undeclaredKeys` in a round. */
  hasUndeclaredReads?: boolean;
  /** The round's log index. Set only on the node that received the requests. */
  index?: number;
}

export const noProgress = (stop: Stop = 'later'): Progress => ({ replies: [], messages: [], stop, details: [] });

/** Notes the cost of the task whose reply comes next. */
export function noteCost(progress: Progress, cost: Cost | undefined): void {
  progress.costs ??= [];
  progress.costs[progress.replies.length] = cost;
}

export function blockedAsTexts({ timeoutMs, keys, args = [] }: Blocked): readonly string[] {
  return [String(timeoutMs), String(keys.length), ...keys, ...args];
}

export function parseBlocked([timeoutMs, count, ...rest]: readonly string[]): Blocked {
  const args = rest.splice(Number(count));
  return { timeoutMs: Number(timeoutMs), keys: rest, args: args.length > 0 ? args : undefined };
}

export interface Result {
  readonly reply: Reply;
  readonly messages: Iterable<Message>;
  /** Set if the command must block. The reply is then ignored. */
  readonly blocked?: Wait;
}

/** The stored reply to a retried request of a session. The retry itself had no effect. */
export class RepeatedReply extends Status {}

/** The reply to an EXEC after a watched key has changed. */
export const watchConflictReply = new Ready('*-1\r\n');

/** A request that runs on a worker thread. */
export interface LongRequest extends Request, Pick<Call, 'bulk'> {}

/** The commands and scripts of a program. Those of a replay are known only while it runs. */
export const partsOf = (program: Program): readonly Part[] =>
  program.kind === undefined ? [program] : program.kind === 'exec' ? program.parts : [];

export const isRevert = (program: Program): boolean => Array.isArray(program) && reverts.has(program[0]);

/** Whether a program has code only for a thread (long/), which streams its writes into a chain. */
export const needsThread = (program: Program): boolean =>
  program.kind === 'etcd' ? program.request[0] === 'release' : isRevert(program);

export const declaredKeys = (program: Program): readonly string[] =>
  partsOf(program).flatMap((part) => ('source' in part ? part.keys : keysOf(part)));

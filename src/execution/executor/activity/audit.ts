/**
 * The audit trail. The node that received the request writes it, because only that node knows the client. A script can
 * flush too, so the leader or thread that runs a request reports its flushes. Here, SWAPDB counts as a flush.
 *
 * Invariants: an audit line contains no stored values, and no error messages, which could quote values. Its text is
 * printable ASCII.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { parseDatabase } from '../../commands/arguments.js';
import { describeFlush } from '../../commands/database.js';
import type { Limits } from '../../commands/limits.js';
import { checkFlushArgs } from '../../commands/listing/scan.js';
import { Failure, Ready, type Reply, Status } from '../../commands/replies/reply.js';
import { commandNamed } from '../../commands/table/lookup.js';
import type { Args } from '../calls.js';
import type { Client } from '../client.js';
import { type Call, type Progress, partsOf, type Run, type Task } from '../request.js';
import type { Part } from '../run-request.js';

interface Dependencies {
  readonly limits: Limits;
  readonly replica: ReplicaApi;
}

type Outcome = 'ok' | 'failed' | 'unknown';

const maxCommandLength = 256;

const printable = (text: string): string =>
  text.replace(/[^ -~]/g, (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, '0')}`);

const isFlush = (part: Part): boolean => !('source' in part) && commandNamed(part[0]!)?.needs === 'flush';

/** Classifies a reply in either protocol. A null reply means an EXEC that was aborted by WATCH. */
export function outcomeOf(reply: Reply): Outcome {
  if (reply instanceof Failure) return reply.code === 'UNKNOWN' ? 'unknown' : 'failed';
  const text = reply instanceof Ready || reply instanceof Status ? reply.text : reply;
  if (typeof text !== 'string') return 'ok';
  if (/^-?UNKNOWN /.test(text)) return 'unknown';
  return /^(-|ERR |\*-1\r|_\r)/.test(text) ? 'failed' : 'ok';
}

export class Audit {
  readonly #executor: Dependencies;
  /** The calls whose flushes have been logged at their commit. */
  readonly #loggedCalls = new WeakSet<Task>();

  constructor(executor: Dependencies) {
    this.#executor = executor;
  }

  log(
    { identity: { user }, remote }: Pick<Client, 'identity' | 'remote'>,
    text: string,
    outcome: Outcome,
    index?: number,
  ): void {
    const command = printable(text.slice(0, maxCommandLength));
    const line = `user ${printable(JSON.stringify(user))} at ${remote} ran ${command}: ${outcome}`;
    const event = { event: 'audit.command', user, remote, command, outcome, index } as const;
    this.#executor.replica.options.log('info', index === undefined ? line : `${line}, log index ${index}`, event);
  }

  /** Logs a run's flushes once this node has applied the run's round, even if the client has timed out. */
  logCommittedFlushes({ client, identity, tasks }: Run, { stop, details, replies, index }: Progress): void {
    if (!client || stop !== 'later') return;
    const log = (call: Task | undefined, command: string): void => {
      if (call) this.#loggedCalls.add(call);
      this.log({ identity, remote: client.remote }, command, 'ok', index);
    };
    const first = tasks[0];
    if (first && 'checks' in first && replies[0] instanceof Status)
      for (const command of first.flushes ?? []) log(first.call, command);
    for (const detail of details) {
      const [position, command] = detail.split(':');
      if (command) log(tasks[Number(position)], command);
    }
  }

  /** Logs the flush commands that no commit has reported, such as those that have failed. */
  logUnreportedFlushes(client: Client, call: Call, reply: Reply, index?: number): void {
    const { program, sequenced } = call;
    if (!(program.kind === undefined ? isFlush(program) : partsOf(program).some(isFlush))) return;
    // Omit the log index for session requests: a retry is answered by a later entry than the one that flushed.
    for (const [command, outcome] of this.#unreportedFlushes(call, outcomeOf(reply)))
      this.log(client, command, outcome, outcome === 'ok' && !sequenced ? index : undefined);
  }

  #unreportedFlushes(call: Call, outcome: Outcome): Map<string, Outcome> {
    const outcomes = new Map<string, Outcome>();
    let database = call.database ?? 0;
    for (const args of partsOf(call.program)) {
      if ('source' in args) continue;
      const name = args[0]!.toUpperCase();
      if (name === 'SELECT') database = Number(args[1]);
      if (!isFlush(args)) continue;
      if (!this.#isValid(name, args)) outcomes.set(name, outcomes.get(name) ?? 'failed');
      else if (!this.#loggedCalls.has(call)) outcomes.set(describeFlush(args, database), outcome);
    }
    return outcomes;
  }

  #isValid(name: string, args: Args): boolean {
    if (name !== 'SWAPDB') return !checkFlushArgs(args);
    return args.slice(1).every((arg) => typeof parseDatabase(arg, this.#executor.limits.databases) === 'number');
  }
}

/** SLOWLOG, LATENCY and MONITOR: what is slow, and what clients send. */

import { Failure, Fields, ok, type Reply } from '../../../execution/commands/replies/reply.js';
import { integerIn, subcommandSyntaxError } from '../../../execution/commands/table/lookup.js';
import { failure } from '../../../execution/executor/errors.js';
import { toLatin1 } from '../../../shared/base/latin1.js';
import { askOthers } from './clients.js';
import type { CommandHost, Request, Subcommands } from './handler.js';

/**
 * The most long requests listed per node. The oldest are listed, because they are the ones running on worker threads.
 */
const maxListedRequests = 100;

type RunningRequest = Readonly<Record<string, string | number>>;

/** This node's long requests as JSON, with Latin-1 strings. */
export function localLongRequests({ executor, replica }: CommandHost): string {
  const running = [...executor.activity.longRequests].slice(0, maxListedRequests).map((trace): RunningRequest => {
    const { user, remote, command, digest, keys, runningMs, waitingMs, reservedMs } = trace.report();
    return {
      node: replica.id,
      user: toLatin1(user),
      addr: remote,
      command,
      digest,
      keys,
      'running-ms': runningMs,
      'waiting-ms': waitingMs,
      'reserved-ms': reservedMs,
      'holds-reservation': Number(trace.reservation.isRunning),
    };
  });
  return JSON.stringify(running);
}

async function running({ node }: Request): Promise<Reply> {
  const lists = [localLongRequests(node), ...(await askOthers(node, ['running', 'requests']))];
  return lists.flatMap((list) => JSON.parse(list) as RunningRequest[]).map((one) => new Fields(Object.entries(one)));
}

function slowEntries({ node, args }: Request): Reply {
  if (args.length > 3) return subcommandSyntaxError(args);
  const count = integerIn(args[2] ?? '10');
  if (count === undefined || count < -1) return new Failure('ERR count should be greater than or equal to -1');
  const newestFirst = [...node.executor.activity.slowLog.entries].reverse();
  return count === -1 ? newestFirst : newestFirst.slice(0, count);
}

export const slowLogCommands: Subcommands = {
  get: slowEntries,
  len: ({ node }) => node.executor.activity.slowLog.entries.length,
  reset: ({ node }) => {
    node.executor.activity.slowLog.entries.length = 0;
    return ok;
  },
  running,
};

export const latencyCommands: Subcommands = {
  latest: ({ node }) =>
    Array.from(node.replica.meters.spikes, ([event, { wallMs, latestMs, maxMs }]) => [
      event,
      Math.floor(wallMs / 1_000),
      Math.round(latestMs),
      Math.round(maxMs),
    ]),
  reset: ({ node, args }) => {
    const { spikes } = node.replica.meters;
    return (args.length > 2 ? args.slice(2) : [...spikes.keys()]).filter((event) => spikes.delete(event)).length;
  },
};

export function monitor({ node, client, writeAhead }: Request): Reply {
  if (!writeAhead) return new Failure('ERR MONITOR is not allowed between MULTI and EXEC');
  return node.connections.monitors.attach(client) ? ok : failure('requestsFull');
}

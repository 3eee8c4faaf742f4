/** Routes a connection's run of requests (assembly/front/redis/runs.ts) to the executor or the node's own handlers. */

import { type Packed, PackedArgs, takeInSlices } from '../../../core/store/packed-args.js';
import { encode } from '../../../execution/commands/replies/reply.js';
import type { Submitted } from '../../../execution/executor/client.js';
import { type Client, isSubscriber } from '../../../execution/executor/client.js';
import { isMessage } from '../../../execution/executor/messages.js';
import { redisRows } from '../../../shared/protocol/redis-commands.js';
import { isExecutable } from '../../../shared/protocol/redis-row.js';
import type { ConnectionHost } from './host.js';
import type { LargeRequestResult } from './large-requests.js';

interface Dependencies extends ConnectionHost {
  readonly connections: {
    isGone(client: Client): boolean;
  };
}

/** The requests that one connection submitted in one store drain. `requests` is empty only if `large` is set. */
export interface SubmittedRun {
  readonly client: Client;
  readonly requests: Submitted[];
  readonly large?: LargeRequestResult;
}

/** Answers a run. If it contains any key command, the whole run goes to the executor. */
export function answerRun(node: Dependencies, { client, requests, large }: SubmittedRun): string | Promise<string> {
  if (large) return answerLarge(node, client, large);
  if (needsExecutor(requests) && !isSubscriber(client)) return node.execute(client, requests);
  // Start all PUBLISH commands at once. They are still sent in order, but their round trips to other nodes overlap.
  const replies = requests.map(({ args, packed }) =>
    packed ? answerPacked(node, client, packed) : node.redisReply(client, args),
  );
  return replies.length === 1 ? replies[0]! : Promise.all(replies).then((all) => all.join(''));
}

function needsExecutor(requests: readonly Submitted[]): boolean {
  if (requests[0]!.inTransaction) return true;
  const row = redisRows.get(requests[0]!.args[0]!.toLowerCase())!;
  if (row.needs === 'publish') return !requests.every(({ args }) => isMessage(args));
  return isExecutable(row) || row.name === 'exec';
}

/** Frees a run whose connection closed before the run began. */
export function dropRun({ large }: SubmittedRun): void {
  if (large && 'release' in large) large.release();
}

async function answerLarge(node: Dependencies, client: Client, large: LargeRequestResult): Promise<string> {
  if (!('request' in large)) {
    const reply = encode(large, false);
    node.replica.meters.recordReply(reply);
    return reply;
  }
  const { request, release } = large;
  const isPublish = redisRows.get(request.args[0]!.toLowerCase())!.needs === 'publish';
  try {
    return await (isPublish ? node.redisReply(client, request.args) : node.execute(client, [request]));
  } finally {
    release();
  }
}

async function answerPacked(node: Dependencies, client: Client, { blocks }: Packed): Promise<string> {
  const pause = () => new Promise<void>((resolve) => node.env.timers.defer(resolve));
  const args = await takeInSlices(new PackedArgs(blocks), pause);
  // Skip the command if the client has disconnected meanwhile, or a SUBSCRIBE would leak its subscriptions.
  return node.connections.isGone(client) ? '' : node.redisReply(client, args);
}

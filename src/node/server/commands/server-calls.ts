/** Resolves a script's *server calls*, which read the node's state, subscribers or cursors. The script then reruns. */

import { anonymousIdentity } from '../../../core/replica/users/users.js';
import type { Answers } from '../../../execution/commands/keyspace.js';
import { Failure, type Reply, sizeOf } from '../../../execution/commands/replies/reply.js';
import { newClient } from '../../../execution/executor/client.js';
import { pause } from '../../../execution/executor/pause.js';
import { pubsubCommands } from '../pubsub/commands.js';
import { clusterCommands } from './discovery.js';
import { type CommandHost, type Handler, subcommand } from './handler.js';
import { command } from './help.js';
import { info, memoryStats } from './info.js';

/** A script's messages are sent after its commit, so PUBLISH here only counts the subscribers. */
const handlers: Readonly<Record<string, Handler>> = {
  publish: ({ node, args }) => node.pubsub.audience('channel', args[1]!),
  spublish: ({ node, args }) => node.pubsub.audience('shard', args[1]!),
  pubsub: pubsubCommands.pubsub!,
  cluster: (request) => subcommand(clusterCommands, request),
  command,
  scan: async ({ node, args }) => (await node.executor.cursors.find(args[1]!, args[2]!)) ?? 0,
  info,
  memory: memoryStats,
};

/** The size limit for a script's server calls, as the main thread builds the answers and copies them for each rerun. */
const maxBytes = 2 * 1024 ** 2;
/**
 * The limit on server calls. Each may force a rerun, so it also stops a script that makes a new call in every rerun.
 */
const maxServerCalls = 2_000;
const tooManyServerCalls = new Failure(
  `ERR a script may make ${maxServerCalls} server-state calls, with ${maxBytes >> 20} MiB in all; nothing was done`,
);
/** Bytes of server calls that are resolved together. The node serves other clients between such groups. */
const groupBytes = 1_000;

/**
 * Answers these server calls, and adds them to the `earlierAnswers` answers. Permissions were checked by the script.
 */
export async function answerServerCalls(
  node: CommandHost,
  serverCalls: readonly string[],
  earlierAnswers?: Answers,
): Promise<Answers> {
  const answers = new Map(earlierAnswers);
  if (answers.size + serverCalls.length > maxServerCalls) throw tooManyServerCalls;
  const client = newClient(0, '', 0, 'resp', anonymousIdentity);
  let bytes = sizeOf([...answers]);
  const answer = async (serverCall: string): Promise<void> => {
    const args = JSON.parse(serverCall) as string[];
    const reply: Reply = await handlers[args[0]!.toLowerCase()]!({ node, args, client });
    bytes += sizeOf([serverCall, reply]);
    if (bytes > maxBytes) throw tooManyServerCalls;
    answers.set(serverCall, reply);
  };
  const pendingAnswers: Promise<void>[] = [];
  let pendingBytes = 0;
  for (const serverCall of serverCalls) {
    if (pendingBytes >= groupBytes) {
      await Promise.all([...pendingAnswers.splice(0), pause(node)]);
      pendingBytes = 0;
    }
    pendingAnswers.push(answer(serverCall));
    pendingBytes += serverCall.length;
  }
  await Promise.all(pendingAnswers);
  return answers;
}

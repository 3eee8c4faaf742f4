/** What scripts can ask about the node, subscribers and cursors. It is looked up between two runs, as keys are. */
import { newClient } from '../../node/clients/client.js';
import type { Node } from '../../node/node.js';
import { stranger } from '../../node/users/users.js';
import { pubsubCommands } from '../pubsub/commands.js';
import type { Reply } from '../reply.js';
import { clusterCommands } from '../server/discovery.js';
import { command } from '../server/help.js';
import { info } from '../server/info.js';
import { type Handler, subcommand } from '../subcommands.js';

/** A message leaves after the commit. Here it is only counted how many clients would get it. */
const handlers: Readonly<Record<string, Handler>> = {
  publish: ({ node, words }) => node.pubsub.audience('channel', words[1]!),
  spublish: ({ node, words }) => node.pubsub.audience('shard', words[1]!),
  pubsub: pubsubCommands.pubsub!,
  cluster: (request) => subcommand(clusterCommands, request),
  command,
  scan: async ({ node, words }) => (await node.procedures.cursors.find(words[1]!, words[2]!)) ?? 0,
  info,
};

/** The script has checked the rights of its client. */
export async function answerScript(node: Node, words: readonly string[]): Promise<Reply> {
  return handlers[words[0]!.toLowerCase()]!({ node, words, client: newClient(0, '', 0, 'resp', stranger) });
}

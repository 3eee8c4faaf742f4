/** The commands of publish and subscribe, over pubsub.ts. */
import { reservedChannelError } from '../../protocol/sentinel.js';
import { globOf } from '../listing/glob.js';
import { Failure, type Reply } from '../reply.js';
import { type Handler, type Request, type Subcommands, subcommand, subcommandSyntaxError } from '../subcommands.js';
import type { Kind } from './pubsub.js';

function subscribes(kind: Kind): Handler {
  return ({ node, client, words }) => node.pubsub.subscribe(kind, client, words.slice(1));
}
function unsubscribes(kind: Kind): Handler {
  return ({ node, client, words }) => node.pubsub.unsubscribe(kind, client, words.slice(1));
}
function publishes(kind: 'channel' | 'shard'): Handler {
  return ({ node, words }) => {
    const [, name, message] = words;
    const error = reservedChannelError(name!);
    return error ? new Failure(error) : node.pubsub.publish(kind, name!, message!);
  };
}

async function names({ node, words }: Request, kind: Kind): Promise<Reply> {
  const glob = globOf(words[2] ?? '*');
  return glob instanceof Failure ? glob : node.matcher.names(glob, await node.pubsub.names(kind));
}

/**
 * Counts of the whole cluster. A program that adds up what it hears from every node asks the replicas with READONLY,
 * and hears 0 there.
 */
async function counts({ node, client, words }: Request, kind: Kind): Promise<Reply> {
  const asked = words.slice(2);
  const found = client.isReadOnly ? asked.map(() => 0) : await node.pubsub.counts(kind, asked);
  return asked.flatMap((name, i) => [name, found[i]!]);
}

const channels =
  (kind: 'channel' | 'shard'): Handler =>
  (request) =>
    request.words.length <= 3 ? names(request, kind) : subcommandSyntaxError(request.words);

export const pubsubSubcommands: Subcommands = {
  channels: channels('channel'),
  numsub: (request) => counts(request, 'channel'),
  numpat: async ({ node }) => (await node.pubsub.names('pattern')).length,
  shardchannels: channels('shard'),
  shardnumsub: (request) => counts(request, 'shard'),
};

export const pubsubCommands: Readonly<Record<string, Handler>> = {
  subscribe: subscribes('channel'),
  psubscribe: subscribes('pattern'),
  ssubscribe: subscribes('shard'),
  unsubscribe: unsubscribes('channel'),
  punsubscribe: unsubscribes('pattern'),
  sunsubscribe: unsubscribes('shard'),
  publish: publishes('channel'),
  spublish: publishes('shard'),
  pubsub: async (request) => subcommand(pubsubSubcommands, request),
};

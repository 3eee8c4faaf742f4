/** The commands of publish and subscribe, over pubsub.ts. */

import { compileGlob } from '../../../execution/commands/listing/glob.js';
import { encode, Failure, MultipleReplies, Ready, type Reply } from '../../../execution/commands/replies/reply.js';
import { subcommandSyntaxError } from '../../../execution/commands/table/lookup.js';
import { inSlices, itemsPerSlice } from '../../../execution/executor/pause.js';
import { reservedChannelError } from '../../../shared/protocol/sentinel.js';
import { type Handler, type Request, type Subcommands, subcommand } from '../commands/handler.js';
import type { Kind } from './pubsub.js';

/**
 * Changes subscriptions, in slices if there are very many. Each slice's confirmations are sent before yielding, so that
 * no message arrives before its channel's confirmation. Inside EXEC they are part of the EXEC reply instead.
 */
function changeAndConfirm(request: Request, names: readonly string[], change: (names: readonly string[]) => Reply) {
  if (names.length <= itemsPerSlice) return change(names);
  const { node, client, writeAhead } = request;
  const pendingReplies = inSlices(node, names, (nameSlice) => {
    if (node.connections.isGone(client)) return [];
    const bytes = encode(change(nameSlice), client.version === 3);
    writeAhead?.(bytes);
    return writeAhead ? [] : [new Ready(bytes, bytes)];
  });
  return pendingReplies.then((replies) => new MultipleReplies(replies));
}

function subscribeHandler(kind: Kind): Handler {
  return (request) => {
    const { node, client, args } = request;
    const names = args.slice(1);
    const subscribe = (nameSlice: readonly string[]) => node.pubsub.subscribe(kind, client, nameSlice);
    const begin = () => node.pubsub.refusalOf(kind, names) ?? changeAndConfirm(request, names, subscribe);
    const admission = kind === 'shard' ? undefined : node.notifications.admit(client, names);
    return admission ? admission.then(() => (node.connections.isGone(client) ? null : begin())) : begin();
  };
}
function unsubscribeHandler(kind: Kind): Handler {
  return (request) => {
    const { node, client, args } = request;
    const names = args.length > 1 ? args.slice(1) : [...client.subscriptions[kind]];
    return changeAndConfirm(request, names, (nameSlice) => node.pubsub.unsubscribe(kind, client, nameSlice));
  };
}
function publishHandler(kind: 'channel' | 'shard'): Handler {
  return ({ node, args }) => {
    const [, name, message] = args;
    const error = reservedChannelError(name!);
    return error ? new Failure(error) : node.pubsub.publish(kind, name!, message!);
  };
}

async function names({ node, args }: Request, kind: Kind): Promise<Reply> {
  const glob = compileGlob(args[2] ?? '*');
  return glob instanceof Failure ? glob : node.executor.matcher.matchingNames(glob, await node.pubsub.names(kind));
}

/**
 * Cluster-wide subscriber counts. A READONLY connection gets 0, because cluster clients add up the counts of all nodes,
 * and use READONLY for replicas.
 */
async function counts({ node, client, args }: Request, kind: Kind): Promise<Reply> {
  return inSlices(node, args.slice(2), async (requestedNames) => {
    const subscriberCounts = client.isReadOnly
      ? requestedNames.map(() => 0)
      : await node.pubsub.counts(kind, requestedNames);
    return requestedNames.flatMap((name, i) => [name, subscriberCounts[i]!]);
  });
}

const channels =
  (kind: 'channel' | 'shard'): Handler =>
  (request) =>
    request.args.length <= 3 ? names(request, kind) : subcommandSyntaxError(request.args);

export const pubsubSubcommands: Subcommands = {
  channels: channels('channel'),
  numsub: (request) => counts(request, 'channel'),
  numpat: async ({ node }) => (await node.pubsub.names('pattern')).length,
  shardchannels: channels('shard'),
  shardnumsub: (request) => counts(request, 'shard'),
};

export const pubsubCommands: Readonly<Record<string, Handler>> = {
  subscribe: subscribeHandler('channel'),
  psubscribe: subscribeHandler('pattern'),
  ssubscribe: subscribeHandler('shard'),
  unsubscribe: unsubscribeHandler('channel'),
  punsubscribe: unsubscribeHandler('pattern'),
  sunsubscribe: unsubscribeHandler('shard'),
  publish: publishHandler('channel'),
  spublish: publishHandler('shard'),
  pubsub: async (request) => subcommand(pubsubSubcommands, request),
};

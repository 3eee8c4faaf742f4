/**
 * The commands of Redis that the kernel hands over. Those on keys go to the executor. This file answers the others:
 * about connections, the node and the cluster. The kernel has checked name and argument count against the command
 * table, and holds the connection until the answer is there. So these commands are answered in order, one at a time,
 * and may be slow. Only PUBLISH commands come together, in a run of their own or through the executor.
 *
 * Invariant: arguments and replies are bytes as Latin-1 text.
 */

import { anonymousIdentity } from '../../../core/replica/users/users.js';
import { encodeFor } from '../../../execution/commands/replies/line-reply.js';
import { Failure, MultipleReplies, ok, type Reply, Status } from '../../../execution/commands/replies/reply.js';
import { helpOf } from '../../../execution/commands/table/docs.js';
import {
  commandNamed,
  subcommandNamed,
  subcommandProblem,
  wrongArgCount,
} from '../../../execution/commands/table/lookup.js';
import { acknowledgingReplicas, wait, waitForDisks } from '../../../execution/commands/wait.js';
import type { Client } from '../../../execution/executor/client.js';
import { isSubscriber } from '../../../execution/executor/client.js';
import { inSlices, itemsPerSlice } from '../../../execution/executor/pause.js';
import { armCaching, noteQueued } from '../notifications/tracking-commands.js';
import { pubsubCommands } from '../pubsub/commands.js';
import { auth, lineLogin } from './acl.js';
import { localLongRequests, monitor } from './activity.js';
import { audited } from './audit.js';
import { hello, namedClients } from './clients.js';
import { role } from './discovery.js';
import { type CommandHost, type Handler, type Request, subcommand } from './handler.js';
import { command, subcommands, subcommandTables } from './help.js';
import { info } from './info.js';

const handlers: Readonly<Record<string, Handler>> = {
  hello,
  auth,
  ...pubsubCommands,
  reset: async ({ client, node }) => {
    node.connections.monitors.detach(client);
    await node.pubsub.forget(client);
    node.tracking.forget(client);
    client.database = 0;
    client.wasSelectRefused = false;
    client.name = '';
    client.identity = anonymousIdentity;
    client.version = 2;
    if (client.replies === 'off') client.replies = 'on';
    client.isReadOnly = false;
    return new Status('RESET');
  },
  info,
  role,
  monitor,
  time: ({ node }) => {
    const now = node.env.clock.wall();
    return [String(Math.floor(now / 1_000)), String((now % 1_000) * 1_000)];
  },
  wait: ({ node, args }) => wait(args, replicasOf(node)),
  waitaof: ({ node, args }) => waitForDisks(args, replicasOf(node)),
  ...Object.fromEntries(
    Object.entries(subcommands).map(([name, table]) => [
      name,
      (request: Request) => audited(request, subcommand(table, request)),
    ]),
  ),
  command,
  // These commands do not affect routing, because every node serves every key.
  readonly: ({ client }) => setReadOnly(client, true),
  readwrite: ({ client }) => setReadOnly(client, false),
  asking: () => ok,
  // Only for the line protocol. On RESP, the kernel answers ECHO.
  echo: ({ args }) => args[1]!,
  select: ({ node, client, args }) => node.databases.select(client, args[1]!),
};

/** Executes a command, and returns its encoded reply as Latin-1 text, or a promise of it. */
export function redisReply(node: CommandHost, client: Client, args: readonly string[]): string | Promise<string> {
  const name = args[0]!.toLowerCase();
  // Subscription confirmations are pushes, which CLIENT REPLY does not silence.
  const isPushed = client.replies !== 'on' && name.endsWith('subscribe');
  const writeAhead = (bytes: string) => node.connections[isPushed ? 'push' : 'writeAhead'](client, bytes);
  const request = { node, client, args, writeAhead };
  // As in Redis, CLIENT CACHING stays in effect across other CLIENT subcommands.
  if (name === 'client' && client.hasSentCaching) armCaching(client);
  if (name === 'auth' && client.protocol === 'line') return lineLogin(node, client, args);
  // Outside subscriber mode, `MULTI command…` is how the kernel asks the node to validate a queued command.
  const subscriberReply = isSubscriber(client) ? subscriberModeReply(request) : undefined;
  const reply = subscriberReply ?? (name === 'multi' ? queueCommand(request) : execute(request));
  const finish = (resolvedReply: Reply): string | Promise<string> => {
    const commandName = name === 'multi' && !subscriberReply ? args[1]! : name;
    if (resolvedReply instanceof Failure)
      node.replica.store.failedCalls?.addReply(commandName, encodeFor(client, resolvedReply));
    else if (isPushed) writeAhead(encodeFor(client, resolvedReply));
    return encodeInSlices(request, resolvedReply);
  };
  return reply instanceof Promise ? reply.then(finish) : finish(reply);
}

/** Encodes a reply, in slices if it is a long array, which may have one element per argument. */
function encodeInSlices({ node, client }: Request, reply: Reply): string | Promise<string> {
  if (client.protocol === 'line' || !Array.isArray(reply) || reply.length <= itemsPerSlice)
    return encodeFor(client, reply);
  const encodedSlices = inSlices(node, reply, (replySlice) => [encodeFor(client, new MultipleReplies(replySlice))]);
  return encodedSlices.then((texts) => `*${reply.length}\r\n${texts.join('')}`);
}

export function registerPeerHandlers(node: CommandHost): void {
  node.replica.peers.on('clients', ([type]) => namedClients(node, type));
  node.replica.peers.on('running', () => localLongRequests(node));
}

/** Answers a command that is not about keys. */
export function execute(request: Request): Reply | Promise<Reply> {
  const name = request.args[0]!.toLowerCase();
  if (Object.hasOwn(subcommandTables, name)) request.client.subcommand = subcommandNamed(request.args)?.name ?? '';
  if (asksForHelp(request.args)) return helpOf(name);
  const handler = handlers[name];
  if (!handler) throw new Error(`no answer to ${name}, which the command table leaves to the node`);
  return handler(request);
}

const asksForHelp = (args: readonly string[]): boolean =>
  args.length === 2 && Object.hasOwn(subcommandTables, args[0]!.toLowerCase()) && args[1]!.toLowerCase() === 'help';

/** The reply to a command that follows MULTI: it is queued, unless it has a subcommand that does not exist. */
function queueCommand(request: Request): Reply {
  const { client, args } = request;
  const [, ...command] = args;
  noteQueued(request, command);
  const problem = command.length > 1 ? subcommandProblem(command) : undefined;
  client.abortsExec = problem !== undefined;
  return problem ?? new Status('QUEUED');
}

/** Rejects commands that RESP2 subscribers may not send, because they could not tell the replies from messages. */
function subscriberModeReply({ args }: Request): Reply | undefined {
  const name = args[0]!.toLowerCase();
  if (commandNamed(name)?.forSubscribers) return undefined;
  if (name === 'ping') return args.length <= 2 ? ['pong', args[1] ?? ''] : wrongArgCount(name);
  const code = name === 'exec' ? 'EXECABORT Transaction discarded because of:' : 'ERR';
  return new Failure(
    `${code} Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`,
  );
}

function setReadOnly(client: Client, isReadOnly: boolean): Reply {
  client.isReadOnly = isReadOnly;
  return ok;
}

const replicasOf = ({ replica }: CommandHost): number =>
  acknowledgingReplicas(replica.raft?.membership.membership.voters.length ?? 1);

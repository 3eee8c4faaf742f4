/**
 * The commands of RESP that the node answers, not the kernel: those about connections, the node and the cluster, and
 * some that read, compute and write (procedures.ts). The kernel has checked name and number of words against the
 * command table, and holds the connection until the answer is there. So these commands are answered in order, one at a
 * time, and may be slow. Only PUBLISH commands that follow each other come together.
 *
 *     server/    connections, users, the node and the cluster: HELLO, CLIENT, ACL, INFO, SENTINEL, COMMAND
 *     listing/   KEYS, SCAN and their patterns
 *     pubsub/    subscriptions, and messages between the members
 *     scripts/   EVAL, and other commands that read, compute and write atomically
 *
 * Invariants: words and replies are bytes as Latin-1 text. Keys are written only by the kernel's commands, which a
 * local client sends, so these commands need no entry type of their own. This folder builds on src/node (host.ts lists
 * what it uses); of src/node, only node.ts imports it.
 *
 * Caveat: unlike the kernel's commands, these allocate objects, so no fast path belongs here.
 */

import type { Client } from '../node/clients/client.js';
import { isSubscriber } from '../node/clients/client.js';
import { stranger } from '../node/users/users.js';
import type { RedisHost } from './host.js';
import { encodeFor } from './line-reply.js';
import { dbsize, keys, randomKey, scan } from './listing/listing.js';
import { exec } from './multi.js';
import { computed, type Procedure } from './procedures.js';
import { pubsubCommands } from './pubsub/commands.js';
import { Failure, inBoth, ok, Ready, type Reply, Status } from './reply.js';
import { overrun } from './scripts/run.js';
import { scriptProcedures } from './scripts/scripts.js';
import { auth, lineLogin } from './server/acl.js';
import { hello } from './server/clients.js';
import { role } from './server/discovery.js';
import { helpOf } from './server/docs.js';
import { command, subcommands, tables } from './server/help.js';
import { info } from './server/info.js';
import {
  commandNamed,
  type Handler,
  integerIn,
  type Request,
  subcommand,
  subcommandOf,
  wrongNumber,
} from './subcommands.js';

const handlers: Readonly<Record<string, Handler>> = {
  hello,
  auth,
  ...pubsubCommands,
  reset: ({ client, node }) => {
    client.name = '';
    client.identity = stranger;
    client.version = 2;
    client.isReadOnly = false;
    node.pubsub.forget(client);
    return new Status('RESET');
  },
  info,
  role,
  time: ({ node }) => {
    const now = node.env.clock.wall();
    return [String(Math.floor(now / 1_000)), String((now % 1_000) * 1_000)];
  },
  wait,
  ...Object.fromEntries(
    Object.entries(subcommands).map(([name, table]) => [name, (request: Request) => subcommand(table, request)]),
  ),
  command,
  // Every node serves every key, so there is nothing to allow.
  readonly: ({ client }) => readOnly(client, true),
  readwrite: ({ client }) => readOnly(client, false),
  asking: () => ok,
  // The kernel answers these two itself on RESP.
  echo: ({ words }) => words[1]!,
  select: ({ words }) => (words[1] === '0' ? ok : new Failure('ERR DB index is out of range')),
};

const procedures: Readonly<Record<string, Procedure>> = {
  ...computed,
  keys,
  scan,
  dbsize,
  randomkey: randomKey,
  ...scriptProcedures,
};

/** The bytes of the reply to a command, as Latin-1 text: at once, or later if the command depends on the state. */
export function redisReply(node: RedisHost, client: Client, words: readonly string[]): string | Promise<string> {
  const request = { node, client, words };
  const name = words[0]!.toLowerCase();
  if (name === 'auth' && client.speech === 'line') return lineLogin(node, client, words);
  // From any other client, MULTI and EXEC come as requests of the kernel, followed by the queued commands.
  const refused = isSubscriber(client) ? toSubscriber(request) : undefined;
  if (name === 'exec' && !refused) {
    const permissions = node.users.permissionsOf(client.identity);
    const answer = (command: readonly string[]) => carryOut({ node, client, words: command });
    return exec(words, client, (work) => node.procedures.use(work, permissions), answer);
  }
  const reply = refused ?? (name === 'multi' ? queued(request) : carryOut(request));
  return reply instanceof Promise ? reply.then((later) => encodeFor(client, later)) : encodeFor(client, reply);
}

/** Registers the questions by which another member has the leader run a command, or takes and ends a write lease. */
export function answerMembers(node: RedisHost): void {
  node.peers.on('run', (words) => runForMember(node, words.slice(1)));
  node.peers.on('turn', ([, what, kind], from) => {
    if (what === 'take') return node.turns.take(from, kind === 'sole').then(() => 1);
    node.turns.end(from);
    return 1;
  });
}

/**
 * As the leader, carries out a command of several steps for another member. Returns the reply as `inBoth` does; 0:
 * nothing was done, and the member has to do it. So it is with a long script, for which the member would not wait.
 */
async function runForMember(node: RedisHost, words: readonly string[]): Promise<string | 0> {
  if (node.consensus.leader !== node.id || node.store.kind === 'js') return 0;
  const short: Procedure = (_, tools) => procedures[words[0]!.toLowerCase()]!(words, { ...tools, threads: undefined });
  const reply = await node.procedures.run(short, words, 'all');
  return reply === overrun ? 0 : inBoth(reply);
}

function carryOut(request: Request): Reply | Promise<Reply> {
  const { node, client, words } = request;
  const name = words[0]!.toLowerCase();
  if (asksForHelp(words)) return helpOf(name);
  if (Object.hasOwn(procedures, name))
    return node.procedures.run(procedures[name]!, words, node.users.permissionsOf(client.identity));
  const handler = handlers[name];
  if (handler) return handler(request);
  // A command of the kernel in a run.
  return node.procedures.run(async (_, { exchange }) => new Ready((await exchange(words))[0]!), words, 'all');
}

const asksForHelp = (words: readonly string[]): boolean =>
  words.length === 2 && Object.hasOwn(tables, words[0]!.toLowerCase()) && words[1]!.toLowerCase() === 'help';

/** The reply to a command that follows the word MULTI: it is queued, unless it has a subcommand that does not exist. */
function queued({ client, words }: Request): Reply {
  const [, ...command] = words;
  const table = tables[command[0]!.toLowerCase()];
  const found = table && command.length > 1 && !asksForHelp(command) && subcommandOf(table, command);
  client.abortsExec = found instanceof Failure;
  return found instanceof Failure ? found : new Status('QUEUED');
}

/** Refuses other commands while a client of RESP2 has subscriptions: it could not tell replies from messages. */
function toSubscriber({ words }: Request): Reply | undefined {
  const name = words[0]!.toLowerCase();
  if (commandNamed(name)?.forSubscribers) return undefined;
  if (name === 'ping') return words.length <= 2 ? ['pong', words[1] ?? ''] : wrongNumber(name);
  const code = name === 'exec' ? 'EXECABORT Transaction discarded because of:' : 'ERR';
  return new Failure(
    `${code} Can't execute '${name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context`,
  );
}

function readOnly(client: Client, is: boolean): Reply {
  client.isReadOnly = is;
  return ok;
}

/** Every acknowledged write is on a majority, so there is nothing to wait for. */
function wait({ node, words }: Request): Reply {
  const [, replicas, timeout] = words.map(integerIn);
  if (replicas === undefined) return new Failure('ERR value is not an integer or out of range');
  if (timeout === undefined) return new Failure('ERR timeout is not an integer or out of range');
  if (timeout < 0) return new Failure('ERR timeout is negative');
  return Math.floor((node.raft?.membership.membership.voters.length ?? 1) / 2);
}

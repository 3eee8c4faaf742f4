/** The commands about clients: HELLO and CLIENT. */

import type { RequestOf } from '../../../core/replica/peers/table.js';
import { OneShot } from '../../../core/store/store.js';
import { notInteger, syntaxError } from '../../../execution/commands/arguments.js';
import {
  CodedFailure,
  Failure,
  Fields,
  nullArray,
  ok,
  type Reply,
  VerbatimText,
} from '../../../execution/commands/replies/reply.js';
import { integerIn, redisVersion, subcommandSyntaxError } from '../../../execution/commands/table/lookup.js';
import { type Client, typeOf } from '../../../execution/executor/client.js';
import { toLatin1 } from '../../../shared/base/latin1.js';
import type { Timer } from '../../../shared/env/env.js';
import { redirectOf, trackingCommands } from '../notifications/tracking-commands.js';
import { authenticate, textIn } from './acl.js';
import type { CommandHost, Request, Subcommands } from './handler.js';

const badName = new Failure('ERR Client names cannot contain spaces, newlines or special characters.');
const logInFirst = new Failure(
  'NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO AUTH <user> <pass> option can be used to authenticate the client and select the RESP protocol version at the same time',
);

function isValidClientName(name: string): boolean {
  return /^[!-~]*$/.test(name);
}

export function roleOf({ node }: Pick<Request, 'node'>): 'master' | 'slave' {
  return node.replica.raft?.role === 'leader' ? 'master' : 'slave';
}

// HELLO

export async function hello(request: Request): Promise<Reply> {
  const { client, args } = request;
  let version: number | undefined = client.version;
  if (args.length > 1) version = integerIn(args[1]!);
  if (version === undefined) return new Failure('ERR Protocol version is not an integer or out of range');
  if (version !== 2 && version !== 3) return new Failure('NOPROTO unsupported protocol version');
  let { name } = client;
  let login: readonly string[] | undefined;
  for (let i = 2; i < args.length; i++) {
    const option = args[i]!.toUpperCase();
    const remainingArgs = args.length - i - 1;
    if (option === 'AUTH' && remainingArgs >= 2) {
      login = args.slice(i + 1, i + 3);
      i += 2;
    } else if (option === 'SETNAME' && remainingArgs >= 1) {
      name = args[++i]!;
      if (!isValidClientName(name)) return badName;
    } else return new Failure(`ERR Syntax error in HELLO option '${args[i]}'`);
  }
  const loginFailure = login && (await authenticate(request, login));
  if (loginFailure) return loginFailure;
  if (!login && request.node.replica.users.permissionsOf(client.identity) === 'none') return logInFirst;
  client.version = version;
  client.name = name;
  return new Fields([
    ['server', 'redis'],
    ['version', redisVersion],
    ['proto', version],
    ['id', client.id],
    ['mode', 'standalone'],
    ['role', roleOf(request) === 'master' ? 'master' : 'replica'],
    ['modules', []],
  ]);
}

// CLIENT

const ageSeconds = (client: Client, node: CommandHost): number =>
  Math.floor((node.replica.now() - client.since) / 1_000);

/** A line of `CLIENT LIST`. Fields that this node does not track are 0. */
function describe(client: Client, node: CommandHost, id = client.id, runningCommand?: string): string {
  const { idleSeconds, command = 'NULL' } = node.connections.activityOf(client);
  const seconds = ageSeconds(client, node);
  const mode = node.tracking.modeOf(client);
  const flags =
    [client.isMonitor, typeOf(client) === 'pubsub', client.isBlocked, client.isTracking, mode?.isBroken, mode?.bcast]
      .map((isSet, at) => (isSet ? 'OPbtRB'[at] : ''))
      .join('') || 'N';
  const { channel, pattern, shard } = client.subscriptions;
  return (
    `id=${id} addr=${client.remote} laddr=${node.replica.address} fd=0 name=${client.name} age=${seconds} ` +
    `idle=${Math.min(idleSeconds, seconds)} flags=${flags} db=${client.database} ` +
    `sub=${channel.size} psub=${pattern.size} ssub=${shard.size} multi=-1 ` +
    'qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 rbs=0 rbp=0 obl=0 oll=0 omem=0 ' +
    `tot-mem=0 events=r cmd=${runningCommand ?? command} user=${toLatin1(client.identity.user)} ` +
    `redir=${redirectOf({ node, client })} resp=${client.version} ` +
    `lib-name=${client.libraryName} lib-ver=${client.libraryVersion}\n`
  );
}

function describeLocalClient(client: Client, { node, args, client: requester }: Request): string {
  return describe(client, node, client.id, client === requester ? `client|${args[1]!.toLowerCase()}` : undefined);
}

/**
 * Lists this node's named clients for `CLIENT LIST` on other nodes, where job queues look for their workers. An empty
 * `type` selects all types. Ids are per node, so they are reported as 0, which matches no client.
 */
export function namedClients(node: CommandHost, type: string): string {
  const clientsWithNames = [...node.connections.clients()].filter((one) => one.name && (!type || typeOf(one) === type));
  return clientsWithNames.map((client) => describe(client, node, 0)).join('');
}

/** Cluster-wide lists omit a member that does not answer within this time. */
const listTimeoutMs = 1_000;

/** Sends a request to the other members, and returns the string answers that arrive within `listTimeoutMs`. */
export async function askOthers(
  { replica }: CommandHost,
  request: RequestOf<'clients' | 'running'>,
): Promise<readonly string[]> {
  const { id, env, roster, peers } = replica;
  let timer: Timer | undefined;
  const timeoutPromise = new Promise<void>((resolve) => {
    timer = env.timers.after(listTimeoutMs, resolve);
  });
  const otherPeers = roster.peers.filter((peer) => peer.id !== id);
  // Keep these requests at two arguments. A data version 5 member crashes on an unknown request with three.
  const answers = await Promise.all(
    otherPeers.map((peer) => Promise.race([peers.askOne(peer.id, request), timeoutPromise])),
  );
  timer?.cancel();
  return answers.filter((answer) => typeof answer === 'string');
}

function unknownType(type: string): Failure {
  return new Failure(`ERR Unknown client type '${type}'`);
}
const clientTypes = ['normal', 'master', 'replica', 'slave', 'pubsub'];

async function list(request: Request): Promise<Reply> {
  const [, , option, ...values] = request.args;
  let clients = [...request.node.connections.clients()];
  /** The type to request from the other members, or undefined to list only local clients. */
  let type: string | undefined = '';
  if (option?.toUpperCase() === 'TYPE' && values.length === 1) {
    type = values[0]!.toLowerCase();
    if (!clientTypes.includes(type)) return unknownType(values[0]!);
    clients = clients.filter((client) => typeOf(client) === type);
  } else if (option?.toUpperCase() === 'ID' && values.length > 0) {
    const ids = values.map(integerIn);
    if (ids.includes(undefined)) return new Failure('ERR Invalid client ID');
    clients = clients.filter(({ id }) => ids.includes(id));
    type = undefined;
  } else if (option !== undefined) return syntaxError;
  const localLines = clients.map((client) => describeLocalClient(client, request)).join('');
  return new VerbatimText(
    type === undefined ? localLines : localLines + (await askOthers(request.node, ['clients', type])).join(''),
  );
}

const unblockedFailure = new Failure('UNBLOCKED client unblocked via CLIENT UNBLOCK');

function unblock({ node, args }: Request): Reply {
  if (args.length > 4) return subcommandSyntaxError(args);
  const reason = args[3]?.toLowerCase() ?? 'timeout';
  if (reason !== 'timeout' && reason !== 'error')
    return new Failure('ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR');
  const id = integerIn(args[2]!);
  if (id === undefined) return notInteger;
  const client = [...node.connections.clients()].find((one) => one.id === id);
  return Number(
    client !== undefined && node.executor.waiters.unblock(client, reason === 'error' ? unblockedFailure : nullArray),
  );
}

type Filter = (client: Client) => boolean;

/** The filter for an option of CLIENT KILL, or what is wrong with it. */
function filterOf(option: string, value: string, { node }: Request): Filter | Failure {
  const name = option.toUpperCase();
  if (name === 'ID') {
    const id = integerIn(value);
    return id === undefined || id <= 0
      ? new Failure('ERR client-id should be greater than 0')
      : (client) => client.id === id;
  }
  if (name === 'TYPE') {
    const type = value.toLowerCase();
    return clientTypes.includes(type) ? (client) => typeOf(client) === type : unknownType(value);
  }
  if (name === 'MAXAGE') {
    const maxAge = integerIn(value);
    if (maxAge === undefined) return new CodedFailure('not-an-integer', 'ERR maxage is not an integer or out of range');
    if (maxAge <= 0) return new Failure('ERR maxage should be greater than 0');
    return (client) => ageSeconds(client, node) >= maxAge;
  }
  if (name === 'ADDR') return (client) => client.remote === value;
  if (name === 'LADDR') return () => node.replica.address === value;
  if (name === 'USER')
    return node.replica.users.find(textIn(value))
      ? (client) => client.identity.user === textIn(value)
      : new Failure(`ERR No such user '${value}'`);
  return syntaxError;
}

/** Implements CLIENT KILL. The form with filter options replies with the number of closed clients. */
function kill(request: Request): Reply {
  const { client, args, node } = request;
  const options = args.slice(2);
  if (options.length === 1) {
    const targetClient = node.connections.killable().find(({ remote }) => remote === options[0]);
    if (!targetClient) return new Failure('ERR No such client');
    node.connections.kill(targetClient);
    return ok;
  }
  if (options.length % 2 !== 0) return syntaxError;
  let skipsItself = true;
  const filters: Filter[] = [];
  for (let i = 0; i < options.length; i += 2) {
    const [option, value] = [options[i]!, options[i + 1]!];
    if (option.toUpperCase() === 'SKIPME' && /^(yes|no)$/i.test(value)) {
      skipsItself = value.toLowerCase() === 'yes';
      continue;
    }
    const filter = filterOf(option, value, request);
    if (filter instanceof Failure) return filter;
    filters.push(filter);
  }
  let killedCount = 0;
  for (const other of node.connections.killable()) {
    if ((skipsItself && other === client) || !filters.every((filter) => filter(other))) continue;
    node.connections.kill(other);
    killedCount++;
  }
  return killedCount;
}

function setInfo({ client, args: [, , field, value] }: Request): Reply {
  if (!/^lib-(name|ver)$/i.test(field!)) return new Failure(`ERR Unrecognized option '${field}'`);
  if (!isValidClientName(value!))
    return new Failure(`ERR ${field} cannot contain spaces, newlines or special characters.`);
  client[field!.toLowerCase() === 'lib-name' ? 'libraryName' : 'libraryVersion'] = value!;
  return ok;
}

function setReplies({ client, args, isInExec }: Request): Reply {
  const mode = args[2]!.toLowerCase();
  if (mode !== 'on' && mode !== 'off' && mode !== 'skip') return syntaxError;
  if (mode !== 'on' && (isInExec || client.protocol === 'line'))
    return new Failure('ERR only a client of RESP can switch replies off, and only outside MULTI');
  if (mode === 'skip' && client.replies === 'off') return ok;
  client.replies = mode;
  if (mode === 'skip') client.newOneShots |= OneShot.skip;
  return ok;
}

function setNotices({ client, args }: Request): Reply {
  const mode = args[2]!.toLowerCase();
  if (mode !== 'on' && mode !== 'off') return syntaxError;
  if (client.protocol !== 'line') return new Failure('ERR only a client of the line protocol can receive notices');
  client.notifiedMs = mode === 'on' ? (client.notifiedMs ?? 0) : undefined;
  return ok;
}

/** Creates a handler for a CLIENT subcommand that accepts any of these values, and has no effect. */
function ignoredOption(...args: readonly string[]): (request: Request) => Reply {
  return (request) => (args.includes(request.args[2]!.toLowerCase()) ? ok : syntaxError);
}

export const clientCommands: Subcommands = {
  id: ({ client }) => client.id,
  getname: ({ client }) => client.name || null,
  setname: ({ client, args }) => {
    if (!isValidClientName(args[2]!)) return badName;
    client.name = args[2]!;
    return ok;
  },
  setinfo: setInfo,
  info: (request) => new VerbatimText(describeLocalClient(request.client, request)),
  list,
  kill,
  unblock,
  'no-evict': ignoredOption('on', 'off'),
  'no-touch': ignoredOption('on', 'off'),
  ...trackingCommands,
  reply: setReplies,
  notices: setNotices,
};

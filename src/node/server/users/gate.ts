/**
 * The user of a connection before a login, and the permission to send requests of the cluster exchange
 * (src/shared/protocol/cluster.ts).
 *
 * Other nodes may ask for the status, and to join: by their certificate, or unauthenticated if nodes need no
 * certificates. The leader decides whether a node without a certificate needs an invitation. All else needs the
 * permission to administer, which any client proves in the same way: by its certificate, by a login in the request, or
 * because `default` has it.
 */

import type { NodeOptions } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import { anonymousIdentity, type Identity, type Users } from '../../../core/replica/users/users.js';
import type { Audit } from '../../../execution/executor/activity/audit.js';
import type { Encryption, Env, Socket } from '../../../shared/env/env.js';
import { CLIENT_PREFIX, NODE_PREFIX, OWN_PREFIX } from '../../../shared/protocol/certificate-names.js';
import {
  ClusterFormatError,
  type ClusterRequest,
  type HistoryRequest,
  type Login,
  parseRequest,
} from '../../../shared/protocol/cluster.js';
import { BACKUP } from '../../../shared/protocol/command-rules.js';
import { categories } from '../../../shared/protocol/needs.js';
import { commandDenial, mayRun, maySeeCache, type Permissions } from '../../../shared/protocol/permissions.js';
import { askLeader } from './administer.js';
import type { DenialLog } from './denial-log.js';
import { hostOf } from './journal.js';
import { type Logins, loginTimeoutMs } from './logins.js';

interface Dependencies {
  readonly denials: DenialLog;
  readonly env: Env;
  readonly executor: { readonly audit: Audit };
  readonly logins: Logins;
  readonly options: NodeOptions;
  readonly replica: ReplicaApi;
  answerRequest(line: string, answer: (line: string) => void, isCertified?: boolean): void;
  statusReply(): string;
}

/** Returns the user named in a `distributed cert client` certificate. An unknown user is treated as anonymous. */
export function identityOf({ encryption }: Pick<Socket, 'encryption'>, users: Users): Identity {
  const uri = encryption?.certificate?.uris.find((found) => found.startsWith(CLIENT_PREFIX));
  const name = uri && tryDecodeUri(uri.slice(CLIENT_PREFIX.length));
  return name && users.find(name) ? { user: name, isProved: true } : anonymousIdentity;
}

function tryDecodeUri(text: string): string | undefined {
  try {
    return decodeURIComponent(text);
  } catch {
    return undefined;
  }
}

const isPeerRequest = ({ request }: ClusterRequest): boolean => request === 'status' || request === 'join';

/** Whether the certificate may be a node's. Those from an external CA do not distinguish nodes from clients. */
function hasNodeCertificate(encryption: Encryption | undefined, request: ClusterRequest): boolean {
  if (!encryption?.certificate?.isOfNodes) return false;
  const { uris } = encryption.certificate;
  return (
    uris.some((uri) => uri.startsWith(NODE_PREFIX)) ||
    (isPeerRequest(request) && !uris.some((uri) => uri.startsWith(OWN_PREFIX)))
  );
}

/** The user of a request, or why its login has failed. */
async function identify(node: Dependencies, socket: Socket, login: Login | undefined): Promise<Identity | string> {
  if (!login) return identityOf(socket, node.replica.users);
  // Use a deadline, because the node no longer reads from this connection and would not notice a disconnect.
  const deadline = node.replica.now() + loginTimeoutMs;
  const isPastDeadline = () => node.replica.now() > deadline;
  const isPasswordCorrect = await node.logins.check(
    login.user,
    Buffer.from(login.password),
    hostOf(socket.remote),
    isPastDeadline,
  );
  if (isPasswordCorrect === undefined) return 'too many wrong passwords have come from this address; try again later';
  if (!isPasswordCorrect)
    node.denials.addFailedLogin({ remote: socket.remote, identity: anonymousIdentity }, login.user, login.password);
  return isPasswordCorrect ? { user: login.user, isProved: true } : 'user or password are wrong';
}

function withVisibleCaches(reply: string, users: Users, identity: Identity): string {
  const { caches } = JSON.parse(reply) as { caches?: { prefix?: string }[] };
  const isVisible = ({ prefix = '' }) => maySeeCache(users.permissionsOf(identity), atob(prefix));
  return caches ? JSON.stringify({ caches: caches.filter(isVisible) }) : reply;
}

/** Answers a request of the cluster exchange that came in on a connection of its own. */
export async function answerClient(
  node: Dependencies,
  line: string,
  socket: Socket,
  answer: (line: string) => void,
  release: () => boolean,
) {
  let request: ReturnType<typeof parseRequest>;
  try {
    request = parseRequest(line);
  } catch (error) {
    if (!(error instanceof ClusterFormatError)) throw error;
    node.answerRequest(line, answer);
    return;
  }
  const { login, ...plain } = request;
  const isCertified = hasNodeCertificate(socket.encryption, plain);
  const mayBeNode = node.env.network.tls?.isRequired ? isCertified : isPeerRequest(plain);
  const needsNoUser = (): boolean => node.replica.users.isOpen || mayBeNode;
  const dependsOnUser =
    takesConnection(plain) || plain.request === 'history' || (plain.request === 'caches' && login !== undefined);
  if (needsNoUser() && !dependsOnUser) {
    node.answerRequest(line, answer, isCertified);
    return;
  }
  const identity = await identify(node, socket, login);
  const refuse = (refusal: string): void => {
    const denial = commandDenial(takesConnection(plain) ? BACKUP : commandOf(plain) || '@admin');
    if (typeof identity !== 'string' && identity.isProved)
      node.denials.add({ remote: socket.remote, identity }, denial, 'toplevel');
    node.options.log('warn', `refused ${plain.request} from ${socket.remote}: ${refusal}`, {
      event: 'admin.refused',
      request: plain.request,
      remote: socket.remote,
    });
    answer(JSON.stringify({ error: refusal, leader: null, again: false }));
  };
  const authorize = (): string | undefined => {
    if (needsNoUser()) return undefined;
    return typeof identity === 'string' ? identity : refusalOf(node.replica.users, identity, plain);
  };
  const refusal = authorize();
  if (refusal !== undefined) return refuse(refusal);
  if (isQuery(plain)) return node.answerRequest(line, answer);
  const { user } = typeof identity === 'string' ? anonymousIdentity : identity;
  const client = `${user} at ${socket.remote}`;
  node.options.log('info', `${client} asks for: ${plain.request}`, {
    event: 'admin.request',
    request: plain.request,
    user,
    remote: socket.remote,
  });
  if (plain.request === 'caches' && typeof identity !== 'string')
    return answer(withVisibleCaches(await askLeader(node, plain), node.replica.users, identity));
  if (plain.request === 'history') {
    const reply = await askLeader(node, plain);
    const { done, again } = JSON.parse(reply) as { done?: true; again?: boolean };
    const who = { identity: { user, isProved: true }, remote: socket.remote };
    node.executor.audit.log(who, describeHistoryRequest(plain), done ? 'ok' : again ? 'unknown' : 'failed');
    return answer(reply);
  }
  if (!takesConnection(plain)) return answer(await askLeader(node, plain));
  if (!release()) return;
  const receiver = { socket, client, refusal: authorize };
  if (plain.request === 'log') node.replica.backups.feed(receiver, plain);
  else node.replica.backups.serve(receiver);
}

function describeHistoryRequest(request: HistoryRequest): string {
  const { action, database = 0, prefix = '' } = request;
  const quoted = (base64: string): string => JSON.stringify(Buffer.from(base64, 'base64').toString());
  const words = ['HISTORY', action.toUpperCase(), database];
  if (action === 'trim') words.push('BEFORE', request.before, ...(request.isOneKey ? ['KEY'] : []));
  if (action !== 'add') return [...words, quoted(prefix)].join(' ');
  words.push('KEEP', request.keepMs === 0 ? 'FOREVER' : (request.keepMs ?? 0), 'SIZE', request.maxBytes ?? 0);
  const except = request.except?.flatMap((one) => ['EXCEPT', quoted(one.prefix)]) ?? [];
  return [...words, ...(request.isWindow ? ['WINDOW'] : []), quoted(prefix), ...except].join(' ');
}

/** Whether the request keeps its connection open to stream data after the answer. */
const takesConnection = ({ request }: ClusterRequest): boolean => request === 'backup' || request === 'log';

/** Whether a request is read-only. Every logged-in user may send those. */
const isQuery = ({ request }: ClusterRequest): boolean => request === 'status' || request === 'report';

function refusalOf(users: Users, identity: Identity, request: ClusterRequest): string | undefined {
  const permissions = users.permissionsOf(identity);
  const mayAsk =
    permissions === 'all' || (permissions !== 'none' && (isQuery(request) || mayRequest(permissions, request)));
  if (mayAsk) return undefined;
  const remedy = takesConnection(request) ? ' or take backups; give it the rule +backup, or add it with --backup' : '';
  return identity.isProved
    ? `user ${identity.user} may not administer the cluster${remedy}`
    : 'log in first: pass --user, or run this on the machine of a node';
}

/**
 * Whether a user may send a cluster request. Backups need the `backup` permission. All other requests need `@admin`,
 * and the equivalent Redis command must not be denied.
 */
function mayRequest(permissions: Permissions, request: ClusterRequest): boolean {
  if (takesConnection(request)) return mayRun(permissions, BACKUP, categories.admin);
  return (permissions.categories & categories.admin) !== 0 && permissions.overrides?.get(commandOf(request)) !== false;
}

/** The Redis command that is equivalent to a cluster request, or an empty string if there is none. */
function commandOf(request: ClusterRequest): string {
  if (request.request === 'user') return request.rules ? 'acl|setuser' : 'acl|deluser';
  if (request.request === 'script') return request.source === undefined ? 'script|flush' : 'script|load';
  if (request.request === 'events') return request.classes === undefined ? 'config|get' : 'config|set';
  return '';
}

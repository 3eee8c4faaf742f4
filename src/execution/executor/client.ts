/** What the node knows of a client: its user, the settings of its connection, and its subscriptions. */

import type { Identity } from '../../core/replica/users/users.js';
import type { Packed } from '../../core/store/packed-args.js';
import { OneShot, type Protocol, type Sequenced } from '../../core/store/store.js';
import { categories } from '../../shared/protocol/needs.js';
import { mayReceive, mayRun, type Permissions } from '../../shared/protocol/permissions.js';

export interface Client {
  /** Unique among all connections since the node began. */
  readonly id: number;
  /** `host:port` of the client. */
  readonly remote: string;
  /** When the client connected, in monotonic ms. */
  readonly since: number;
  readonly protocol: Protocol;
  identity: Identity;
  database: number;
  /** The last SELECT was refused. ioredis ignores that, and takes `database` for the one that it asked for. */
  wasSelectRefused: boolean;
  name: string;
  /** Set by CLIENT SETINFO. */
  libraryName: string;
  libraryVersion: string;
  /** The client's RESP version. */
  version: 2 | 3;
  /** Line protocol only: the client sent REPLIES RAW before its last request. */
  isRaw: boolean;
  /** A command was refused after MULTI, so EXEC will execute nothing. */
  abortsExec: boolean;
  /** Set by READONLY: the client treats this node as a replica. */
  isReadOnly: boolean;
  /** The client waits for an element (src/execution/executor/waiting/waiters.ts). */
  isBlocked: boolean;
  /** Set by MONITOR. */
  isMonitor: boolean;
  /** Set by CLIENT TRACKING ON. */
  isTracking: boolean;
  /** True if a preceding CLIENT CACHING applies to the current command. */
  hasSentCaching: boolean;
  /** True if a tracking client has redirected its invalidations to this client. */
  isRedirectTarget: boolean;
  /** A reply is being sent in parts (long/streamed-read.ts), which no push may interrupt. */
  isStreaming: boolean;
  /** The client's last executor calls were read-only, so dropping their replies is harmless. */
  hasOnlyRead: boolean;
  /** This node's delay as the client has last been told it. Undefined without CLIENT NOTICES ON. */
  notifiedMs: number | undefined;
  /** Set by CLIENT REPLY. */
  replies: 'on' | 'off' | 'skip';
  /** The `OneShot` modes that the client's current command sets for its next command. */
  newOneShots: number;
  /** The client's last subcommand that the node answered, such as `client|list`. */
  subcommand: string;
  /** The client has sent FIN, or its connection has closed. */
  hasLeft: boolean;
  /** True if the client's `*` subscription matches only the channels that its user may access. */
  hasFilteredWildcard: boolean;
  /** The master name in the client's last SENTINEL query. */
  masterName: string | undefined;
  /** The client's subscriptions (pubsub.ts), grouped by kind. */
  readonly subscriptions: Readonly<Record<'channel' | 'pattern' | 'shard', Set<string>>>;
}

/**
 * A request of a client. The kernel has checked its name, the number of arguments, their length against the limit of
 * a value, and the user's permissions. EXEC is one request, with its queued commands (assembly/front/redis/hosted.ts).
 */
export interface Submitted {
  /** The arguments, as Latin-1 strings. If `packed` is set, this holds only the command name. */
  readonly args: readonly string[];
  readonly sequenced?: Sequenced | undefined;
  readonly packed?: Packed | undefined;
  /** True for requests after BEGIN, up to and including COMMIT (transactions/). Each has a run of its own. */
  readonly inTransaction?: boolean | undefined;
}

/** The main thread reads only this many arguments of a packed command, which is enough to find its keys. */
export const firstArgs = 100;

const newSubscriptions = () => ({
  channel: new Set<string>(),
  pattern: new Set<string>(),
  shard: new Set<string>(),
});
/** Line protocol clients cannot subscribe, so they share these empty sets. */
const noSubscriptions = newSubscriptions();

export function newClient(id: number, remote: string, since: number, protocol: Protocol, identity: Identity): Client {
  const subscriptions = protocol === 'line' ? noSubscriptions : newSubscriptions();
  return {
    id,
    remote,
    since,
    protocol,
    identity,
    database: 0,
    wasSelectRefused: false,
    name: '',
    libraryName: '',
    libraryVersion: '',
    version: 2,
    isRaw: false,
    abortsExec: false,
    isReadOnly: false,
    isBlocked: false,
    isMonitor: false,
    isTracking: false,
    hasSentCaching: false,
    isRedirectTarget: false,
    isStreaming: false,
    hasOnlyRead: false,
    notifiedMs: undefined,
    replies: 'on',
    newOneShots: 0,
    subcommand: '',
    hasLeft: false,
    hasFilteredWildcard: false,
    masterName: undefined,
    subscriptions,
  };
}

export function endOneShots(client: Client, modes: number): void {
  if (modes & OneShot.skip && client.replies === 'skip') client.replies = 'on';
  if (modes & OneShot.caching) client.hasSentCaching = false;
}

/** Whether `permissions` still allow the client's subscriptions and its MONITOR. */
export function keepsSubscriptions(client: Client, permissions: Permissions | 'all' | 'none'): boolean {
  if (permissions === 'all') return true;
  if (permissions === 'none') return !client.isMonitor && typeOf(client) === 'normal';
  if (client.isMonitor && !mayRun(permissions, 'monitor', categories.admin)) return false;
  const { channel, pattern, shard } = client.subscriptions;
  for (const [command, names] of Object.entries({ subscribe: channel, psubscribe: pattern, ssubscribe: shard }))
    if (names.size > 0 && !mayRun(permissions, command, categories.pubsub)) return false;
  const patterns = [...pattern].filter((name) => name !== '*' || !client.hasFilteredWildcard);
  return [...channel, ...shard, ...patterns].every((name) => mayReceive(permissions, name));
}

/** Whether the client is in RESP2 subscriber mode, which allows only some commands. RESP3 allows all. */
export function isSubscriber(client: Client): boolean {
  return client.version === 2 && typeOf(client) === 'pubsub';
}

export function typeOf({ subscriptions: { channel, pattern, shard } }: Client): 'normal' | 'pubsub' {
  return channel.size + pattern.size + shard.size > 0 ? 'pubsub' : 'normal';
}

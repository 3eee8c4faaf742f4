/** What the node knows of a client: its user, the settings of its connection, and its subscriptions. */

import { categories } from '../protocol/needs.js';
import { mayHear, mayRun, type Permissions } from '../protocol/permissions.js';
import type { Identity } from '../replica/users/users.js';
import type { Packed } from '../store/packed-args.js';
import { OneShot, type Protocol, type Sequenced } from '../store/store.js';

export interface Client {
  /** Unique among all connections since the node began. */
  readonly id: number;
  /** `host:port` of the client. */
  readonly remote: string;
  /** When it connected, ms of the monotonic clock. */
  readonly since: number;
  /** What it speaks. */
  readonly protocol: Protocol;
  identity: Identity;
  database: number;
  name: string;
  /** Set by CLIENT SETINFO. */
  libraryName: string;
  libraryVersion: string;
  /** The version of RESP that it has chosen. */
  version: 2 | 3;
  /** On the line protocol: it had sent REPLIES RAW before its last request. */
  isRaw: boolean;
  /** A command that was to be queued since MULTI is refused, so its EXEC will carry out nothing. */
  abortsExec: boolean;
  /** READONLY was its last word on that: it treats this node as a replica. */
  isReadOnly: boolean;
  /** It waits for an element (src/executor/waiters.ts). */
  isBlocked: boolean;
  /** It has sent MONITOR. */
  isMonitor: boolean;
  /** It has sent CLIENT TRACKING ON. */
  isTracking: boolean;
  /** CLIENT CACHING holds for its current command. */
  hasSentCaching: boolean;
  /** A tracking client has named it with REDIRECT. */
  isRedirectTarget: boolean;
  /** Its reply leaves in pieces (long/streamed-read.ts), between which no push may come. */
  isStreaming: boolean;
  /** Its last calls of the executor could not write, so it loses nothing with their replies. */
  hasOnlyRead: boolean;
  /** Set by CLIENT REPLY. */
  replies: 'on' | 'off' | 'skip';
  /** The `OneShot` modes that its current command sets for the next one. */
  newOneShots: number;
  /** The last subcommand that the node has answered for it, like `client|list`. */
  subcommand: string;
  /** It has sent FIN, or its connection has ended. */
  hasLeft: boolean;
  /** Its pattern `*` stands only for the channels that its user may hear. */
  hasFilteredWildcard: boolean;
  /** The name by which it has last asked for the master with SENTINEL. */
  masterName: string | undefined;
  /** The names of what it has subscribed to (pubsub.ts), by their kind. */
  readonly subscriptions: Readonly<Record<'channel' | 'pattern' | 'shard', Set<string>>>;
}

/**
 * A request of a client. The kernel has checked its name, the number of its words, their length against the limit of
 * a value, and the user's permissions. EXEC is one request, with its queued commands (assembly/front/redis/hosted.ts).
 */
export interface Submitted {
  /** Bytes as Latin-1 text. With `packed`, only the first word. */
  readonly args: readonly string[];
  readonly sequenced?: Sequenced | undefined;
  readonly packed?: Packed | undefined;
  /** It came between BEGIN and COMMIT, or is that COMMIT (transactions/). It is alone in its run. */
  readonly inTransaction?: boolean | undefined;
}

/** The node's thread sees so many words of a packed command: enough for its keys. */
export const firstArgs = 100;

const newSubscriptions = () => ({
  channel: new Set<string>(),
  pattern: new Set<string>(),
  shard: new Set<string>(),
});
/** Clients of the line protocol have none, and share these. */
const none = newSubscriptions();

export function newClient(id: number, remote: string, since: number, protocol: Protocol, identity: Identity): Client {
  const subscriptions = protocol === 'line' ? none : newSubscriptions();
  return {
    id,
    remote,
    since,
    protocol,
    identity,
    database: 0,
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

/** Whether a client may still hear what it has subscribed to, or monitors. */
export function keepsSubscriptions(client: Client, permissions: Permissions | 'all' | 'none'): boolean {
  if (permissions === 'all') return true;
  if (permissions === 'none') return !client.isMonitor && typeOf(client) === 'normal';
  if (client.isMonitor && !mayRun(permissions, 'monitor', categories.admin)) return false;
  const { channel, pattern, shard } = client.subscriptions;
  for (const [command, names] of Object.entries({ subscribe: channel, psubscribe: pattern, ssubscribe: shard }))
    if (names.size > 0 && !mayRun(permissions, command, categories.pubsub)) return false;
  const patterns = [...pattern].filter((name) => name !== '*' || !client.hasFilteredWildcard);
  return [...channel, ...shard, ...patterns].every((name) => mayHear(permissions, name));
}

/** Whether only some commands are allowed. RESP3 tells messages from replies, so it allows all. */
export function isSubscriber(client: Client): boolean {
  return client.version === 2 && typeOf(client) === 'pubsub';
}

export function typeOf({ subscriptions: { channel, pattern, shard } }: Client): 'normal' | 'pubsub' {
  return channel.size + pattern.size + shard.size > 0 ? 'pubsub' : 'normal';
}

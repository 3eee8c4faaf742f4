/**
 * CLIENT TRACKING: remembers which keys each client has read, and sends it an invalidation when one changes. The
 * executor reports a client's keys before it reads them. The kernel reports them with its replies, before the next
 * entry is applied. Keys are tracked by name alone, so a change to that name in any database that the client may have
 * read invalidates it. BCAST covers all databases, as in Redis, because such a client may listen on behalf of other
 * connections.
 *
 * Invariant: an invalidation follows each reply that it outdates. So a key that changes while its request is in
 * progress is invalidated at once, and again after the reply.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Allowed } from '../../../execution/commands/keyspace.js';
import { mayRead } from '../../../execution/commands/listing/scan.js';
import { isLong } from '../../../execution/commands/long-names.js';
import { encode, MultipleReplies, Push } from '../../../execution/commands/replies/reply.js';
import { commandNamed, keysOf } from '../../../execution/commands/table/lookup.js';
import { type Client, isSubscriber } from '../../../execution/executor/client.js';
import type { Executor } from '../../../execution/executor/executor.js';
import { type Call, partsOf, type Run } from '../../../execution/executor/request.js';
import type { Connections } from '../clients/connections.js';
import { Broadcast, type ChangedKeys, maxPendingKeys } from './broadcast.js';
import { OwnWrites } from './own-writes.js';

interface Dependencies {
  readonly connections: Connections;
  readonly executor: Executor;
  readonly notifications: { listen(): void };
  readonly replica: ReplicaApi;
}

/** The heap overhead of a tracked key. */
const keyOverheadBytes = 300;
export const allDatabases = -1;

/** The options of CLIENT TRACKING ON. */
export interface TrackingMode {
  readonly bcast: boolean;
  readonly optin: boolean;
  readonly optout: boolean;
  readonly noloop: boolean;
  readonly prefixes: readonly string[];
  readonly redirect: Client | undefined;
  /** True if an invalidation was lost, because the `redirect` client had disconnected or belonged to another user. */
  isBroken?: boolean;
}

interface Tracker {
  readonly client: Client;
  /** A bit mask of the databases whose changes concern the client. */
  databases: number;
  mode: TrackingMode;
  /** The client's keys in the tracking table. */
  readonly keys: Set<string>;
  /** The keys of the requests in progress, and which of them have changed (`all` if that is unknown). */
  readonly keysBeingRead: Set<string>;
  outdatedKeys: Set<string> | 'all' | undefined;
}

/** Keys encoded as the elements of a RESP array. */
interface EncodedKeys {
  readonly count: number;
  readonly text: string;
}

const invalidationHead = '>2\r\n$10\r\ninvalidate\r\n';
const messageHead = '*3\r\n$7\r\nmessage\r\n$20\r\n__redis__:invalidate\r\n';

const keysReadBy = ({ program }: Call): readonly string[] =>
  partsOf(program).flatMap((part) => {
    if ('source' in part) return part.keys;
    return commandNamed(part[0]!)!.flags.includes('write') ? [] : keysOf(part);
  });

/** A mask of the databases that a call may read. Scripts and EXEC can switch databases with SELECT. */
const databasesReadBy = ({ program, database = 0, bulk }: Call): number =>
  bulk || partsOf(program).some((part) => 'source' in part || commandNamed(part[0]!)!.name === 'select')
    ? allDatabases
    : 1 << database;

const tracksCurrentCommand = ({ client, mode }: Tracker): boolean =>
  !(client.hasSentCaching ? mode.optout : mode.optin);

function outdateRead(tracker: Tracker, key: string): void {
  if (tracker.keysBeingRead.has(key) && tracker.outdatedKeys !== 'all')
    tracker.outdatedKeys = (tracker.outdatedKeys ?? new Set()).add(key);
}

export class Tracking {
  readonly #node: Dependencies;
  readonly #trackers = new Map<Client, Tracker>();
  readonly #broadcast = new Broadcast<Tracker>();
  /** The trackers of each key, oldest key first. */
  readonly #trackersByKey = new Map<string, Set<Tracker>>();
  #bytes = 0;
  readonly #pendingInvalidations = new Map<Tracker, Set<string>>();
  /** During `send`: clients with the same prefix and permissions share one encoding. */
  readonly #encodingCache = new Map<Allowed, Map<ChangedKeys, EncodedKeys>>();
  readonly #noLoopClients = new Set<Client>();
  readonly #ownWrites = new OwnWrites<Client>();
  /** Used during `flushed`: maps a key to the NOLOOP client that made all of its changes, if there is one. */
  readonly #soleWriters = new Map<string, Client | undefined>();
  readonly #writers = new Set<Client>();

  constructor(node: Dependencies) {
    this.#node = node;
  }

  get size(): number {
    return this.#trackers.size;
  }

  /** Tracking totals for INFO. `items` counts (client, key) pairs. */
  get totals(): Readonly<Record<'keys' | 'items' | 'prefixes', number>> {
    const items = [...this.#trackers.values()].reduce((sum, { keys }) => sum + keys.size, 0);
    return { keys: this.#trackersByKey.size, items, prefixes: this.#broadcast.size };
  }

  modeOf(client: Client): TrackingMode | undefined {
    return this.#trackers.get(client)?.mode;
  }

  /** Starts tracking for a client, or changes its mode. */
  begin(client: Client, mode: TrackingMode): void {
    const tracker = this.#trackers.get(client) ?? {
      client,
      mode,
      databases: mode.bcast ? allDatabases : 0,
      keys: new Set<string>(),
      keysBeingRead: new Set<string>(),
      outdatedKeys: undefined,
    };
    tracker.mode = mode;
    if (mode.bcast) this.#broadcast.set(tracker, mode.prefixes);
    if (mode.redirect) mode.redirect.isRedirectTarget = true;
    if (mode.noloop) this.#noLoopClients.add(client);
    else this.#noLoopClients.delete(client);
    this.#trackers.set(client, tracker);
    client.isTracking = true;
    this.#node.notifications.listen();
  }

  forget(client: Client): void {
    const tracker = this.#trackers.get(client);
    if (!tracker) return;
    for (const key of tracker.keys) this.#remove(tracker, key);
    this.#trackers.delete(client);
    this.#broadcast.delete(tracker);
    this.#noLoopClients.delete(client);
    client.isTracking = client.hasSentCaching = false;
  }

  // Reads

  /** Tracks the keys of a client's calls, before they run. */
  willRun(client: Client, calls: readonly Call[]): void {
    const tracker = this.#trackers.get(client)!;
    if (!tracksCurrentCommand(tracker)) return;
    for (const call of calls) tracker.databases |= databasesReadBy(call);
    // A bulk call's keys are not all visible.
    this.#track(tracker, calls.some(({ bulk }) => bulk) ? 'unknown' : calls.flatMap(keysReadBy));
  }

  /** Tracks the keys that a script has not declared, before the next entry is applied. */
  scriptHasRead(client: Client, keys: readonly string[] | 'unknown'): void {
    const tracker = this.#trackers.get(client)!;
    if (tracksCurrentCommand(tracker)) this.#track(tracker, keys);
  }

  /** Invalidates everything after the reply if the keys are unknown, or so long that they would slow a Map. */
  #track(tracker: Tracker, keys: readonly string[] | 'unknown'): void {
    if (keys === 'unknown' || keys.some(isLong)) tracker.outdatedKeys = 'all';
    else {
      for (const key of keys) tracker.keysBeingRead.add(key);
      this.#addAll(tracker, keys);
    }
  }

  /** Tracks keys that the kernel has read for a client. */
  hasRead(client: Client, keys: readonly string[]): void {
    const tracker = this.#trackers.get(client)!;
    if (!tracksCurrentCommand(tracker)) return;
    tracker.databases |= 1 << client.database;
    const permissions = this.#permissionsOf(tracker);
    // Invalidate everything if a key cannot be tracked: it is too long, or the user has just lost access to it.
    if (keys.some((key) => isLong(key) || !mayRead(permissions, key))) this.#push(tracker, null);
    else this.#addAll(tracker, keys);
  }

  #addAll(tracker: Tracker, keys: readonly string[]): void {
    for (const key of keys) this.#add(tracker, key);
    const maxBytes = this.#node.executor.limits.replyBytes / 2;
    if (this.#bytes <= maxBytes) return;
    // Evict several keys at once, because each new iterator has to skip all deleted entries.
    for (const [key, trackers] of this.#trackersByKey) {
      if (this.#bytes <= 0.99 * maxBytes) break;
      for (const one of trackers) this.#queueInvalidation(one, key);
    }
    this.send();
  }

  /** Invalidates everything after an EXEC that enabled tracking, because its reads ran untracked. */
  beganInExec(client: Client): void {
    this.#trackers.get(client)!.outdatedKeys = 'all';
  }

  #add(tracker: Tracker, key: string): void {
    if (tracker.mode.bcast || tracker.keys.has(key)) return;
    // Copy the key, because a slice would keep its whole request in memory.
    const copy = Buffer.from(key, 'latin1').toString('latin1');
    tracker.keys.add(copy);
    this.#trackersByKey.set(copy, (this.#trackersByKey.get(copy) ?? new Set<Tracker>()).add(tracker));
    this.#bytes += keyOverheadBytes + key.length;
  }

  #remove(tracker: Tracker, key: string): void {
    if (!tracker.keys.delete(key)) return;
    const trackers = this.#trackersByKey.get(key)!;
    if (trackers.delete(tracker) && trackers.size === 0) this.#trackersByKey.delete(key);
    this.#bytes -= keyOverheadBytes + key.length;
  }

  /** Called after replies were written to a tracking client. `isLast`: it has no further request in progress. */
  replied(client: Client, isLast: boolean): void {
    const tracker = this.#trackers.get(client)!;
    const { outdatedKeys } = tracker;
    if (isLast) {
      tracker.keysBeingRead.clear();
      tracker.outdatedKeys = undefined;
    }
    if (outdatedKeys) this.#push(tracker, outdatedKeys === 'all' ? null : [...outdatedKeys]);
  }

  // Changes

  /** Returns the callback that records a NOLOOP client's own writes. */
  onWritten(client: Client): Run['onWritten'] {
    if (!this.#noLoopClients.has(client)) return undefined;
    return (first, last) => this.#ownWrites.addRun(client, first, last);
  }

  /** Notes a change, for the next `send` or `flushed`. The revision 0 says that no client has made it. */
  invalidate(key: string, database: number, revision: number): void {
    if (this.#noLoopClients.size > 0) this.#ownWrites.addChange(key, database, revision);
    else this.#invalidate(key, database, undefined);
  }

  /** Sends the changes held for NOLOOP, once the results of all applied rounds have identified their writers. */
  flushed(): void {
    if (!this.#ownWrites.hasChanges) return;
    this.#ownWrites.drain((key, database, writer) => {
      if (writer) this.#writers.add(writer);
      const isSoleWriter = !this.#soleWriters.has(key) || this.#soleWriters.get(key) === writer;
      if (this.#broadcast.size > 0 && !isLong(key)) this.#soleWriters.set(key, isSoleWriter ? writer : undefined);
      this.#invalidate(key, database, writer);
    });
    this.send();
    this.#soleWriters.clear();
    this.#writers.clear();
  }

  /** Invalidates a key for all trackers except `writer`, which keeps tracking it because it may cache its own write. */
  #invalidate(key: string, database: number, writer: Client | undefined): void {
    const trackers = this.#trackersByKey.get(key);
    if (trackers)
      for (const tracker of trackers)
        if (tracker.databases & (1 << database) && tracker.client !== writer) this.#queueInvalidation(tracker, key);
    this.#broadcast.add(key);
  }

  #queueInvalidation(tracker: Tracker, key: string): void {
    this.#remove(tracker, key);
    outdateRead(tracker, key);
    const pendingKeys = this.#pendingInvalidations.get(tracker) ?? new Set();
    if (pendingKeys.size <= maxPendingKeys) this.#pendingInvalidations.set(tracker, pendingKeys.add(key));
  }

  /** Sends the pending invalidations. A client with too many gets a single flush-all invalidation instead. */
  send(): void {
    this.#broadcast.drain(this.#sendBroadcast);
    if (this.#encodingCache.size > 0) this.#encodingCache.clear();
    if (this.#pendingInvalidations.size === 0) return;
    for (const [tracker, keys] of this.#pendingInvalidations)
      this.#push(tracker, keys.size > maxPendingKeys ? null : [...keys]);
    this.#pendingInvalidations.clear();
  }

  readonly #sendBroadcast = (tracker: Tracker, changes: readonly ChangedKeys[] | null): void => {
    const { client, keysBeingRead } = tracker;
    if (!changes) {
      this.invalidateAll(client);
      return;
    }
    const permissions = this.#permissionsOf(tracker);
    for (const allChangedKeys of changes) {
      const changedKeys = this.#writers.has(client) ? this.#changesByOthers(client, allChangedKeys) : allChangedKeys;
      if (keysBeingRead.size > 0) for (const key of changedKeys.keys) outdateRead(tracker, key);
      const { count, text } = this.#encode(changedKeys, permissions);
      if (count > 0) this.#deliver(tracker, `*${count}\r\n${text}`);
    }
  };

  #changesByOthers(client: Client, { keys, bytes }: ChangedKeys): ChangedKeys {
    return { keys: new Set([...keys].filter((key) => this.#soleWriters.get(key) !== client)), bytes };
  }

  #encode(changedKeys: ChangedKeys, permissions: Allowed): EncodedKeys {
    const cachedEncodings = this.#encodingCache.get(permissions) ?? new Map<ChangedKeys, EncodedKeys>();
    if (!cachedEncodings.has(changedKeys)) {
      const readableKeys = [...changedKeys.keys].filter((key) => mayRead(permissions, key));
      cachedEncodings.set(changedKeys, {
        count: readableKeys.length,
        text: encode(new MultipleReplies(readableKeys), true),
      });
      this.#encodingCache.set(permissions, cachedEncodings);
    }
    return cachedEncodings.get(changedKeys)!;
  }

  /**
   * Tells all tracking clients, or just `onlyClient`, to drop their caches. With `onlyClient`, the keys stay tracked,
   * to save time.
   */
  invalidateAll(onlyClient?: Client): void {
    for (const tracker of onlyClient ? [this.#trackers.get(onlyClient)!] : this.#trackers.values()) {
      if (tracker.keysBeingRead.size > 0) tracker.outdatedKeys = 'all';
      if (!onlyClient) tracker.keys.clear();
      this.#push(tracker, null);
    }
    if (onlyClient) return;
    this.#trackersByKey.clear();
    this.#bytes = 0;
  }

  /** Invalidates everything for the clients that track any of the databases in this bit mask. */
  invalidateDatabases(databaseMask: number): void {
    for (const { client, databases } of this.#trackers.values())
      if (databases & databaseMask) this.invalidateAll(client);
  }

  #permissionsOf({ client }: Tracker): Allowed {
    return this.#node.replica.users.permissionsOf(client.identity);
  }

  #push(tracker: Tracker, keys: readonly string[] | null): void {
    const permissions = this.#permissionsOf(tracker);
    const readableKeys = keys?.filter((key) => mayRead(permissions, key)) ?? null;
    if (readableKeys?.length !== 0) this.#deliver(tracker, readableKeys && encode(readableKeys, true));
  }

  /** Sends an invalidation for the encoded keys, or for all keys if null. A RESP2 target must be a subscriber. */
  #deliver(tracker: Tracker, keys: string | null): void {
    const { connections } = this.#node;
    const { client, mode } = tracker;
    const target = mode.redirect ?? client;
    if (mode.redirect && !this.#mayRedirect(client, target)) {
      mode.isBroken = true;
      if (client.version === 3) connections.push(client, encode(new Push(['tracking-redir-broken', target.id]), true));
    } else if (target.version === 3) connections.push(target, invalidationHead + (keys ?? encode(null, true)));
    else if (mode.redirect && isSubscriber(target))
      connections.push(target, messageHead + (keys ?? encode(null, false)));
  }

  /** Rechecks a redirect, because either client may have logged in or out since it was set up. */
  #mayRedirect(client: Client, target: Client): boolean {
    const { connections, replica } = this.#node;
    if (connections.isGone(target) || target.identity.user !== client.identity.user) return false;
    return replica.users.permissionsOf(target.identity) !== 'none';
  }
}

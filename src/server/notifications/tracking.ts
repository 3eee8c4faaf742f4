/**
 * CLIENT TRACKING. The executor reports the keys of a tracking client before it reads them, and the kernel with its
 * replies, before the next entry is applied. A name stands for that key in all databases in which the client may have
 * read. With BCAST these are all, as in Redis, because such a client may listen on behalf of other connections.
 *
 * Invariant: an invalidation follows each reply that it outdates. So a key that changes while its request is under way
 * is invalidated at once, and again after the reply.
 */

import type { Allowed } from '../../commands/keyspace.js';
import { mayRead } from '../../commands/listing/scan.js';
import { isLong } from '../../commands/long-names.js';
import { encode, Failure, ok, Push, type Reply, Several } from '../../commands/replies/reply.js';
import { commandNamed, keysOf } from '../../commands/table/lookup.js';
import type { Client } from '../../executor/client.js';
import { type Call, partsOf } from '../../executor/request.js';
import type { Node } from '../node.js';
import { Broadcast, type Changed, maxPendingKeys } from './broadcast.js';

/** What a tracked key takes of the heap beside its bytes. */
const entryBytes = 300;
const maxPrefixes = 1_000;
export const allDatabases = -1;

interface Tracker {
  readonly client: Client;
  /** The databases whose changes concern it, a bit each. */
  databases: number;
  /** With BCAST. */
  readonly prefixes: string[] | undefined;
  /** Its keys in the table. */
  readonly keys: Set<string>;
  /** The keys of the requests under way, and those of them that have changed; `all`: it does not know which. */
  readonly reading: Set<string>;
  outdated: Set<string> | 'all' | undefined;
}

/** Keys as the elements of an array of RESP. */
interface EncodedKeys {
  readonly count: number;
  readonly text: string;
}

const invalidationHead = '>2\r\n$10\r\ninvalidate\r\n';
const syntaxError = new Failure('ERR syntax error');
const otherMode = new Failure(
  "ERR You can't switch BCAST mode on/off before disabling tracking for this client, and then re-enabling it with a different mode.",
);

/** The prefixes of BCAST; undefined for the default mode. */
function prefixesIn(options: readonly string[]): string[] | undefined | Failure {
  const prefixes: string[] = [];
  let isBroadcast = false;
  for (let at = 0; at < options.length; at++) {
    const name = options[at]!.toUpperCase();
    if (name === 'BCAST') isBroadcast = true;
    else if (name === 'PREFIX' && at + 1 < options.length) prefixes.push(options[++at]!);
    else if (!['REDIRECT', 'OPTIN', 'OPTOUT', 'NOLOOP'].includes(name)) return syntaxError;
    else return new Failure(`ERR CLIENT TRACKING does not support ${name}; use RESP3, with no option or with BCAST`);
  }
  if (isBroadcast) return prefixes.length > 0 ? prefixes : [''];
  return prefixes.length > 0 ? new Failure('ERR PREFIX option requires BCAST mode to be enabled') : undefined;
}

const keysReadBy = ({ program }: Call): readonly string[] =>
  partsOf(program).flatMap((part) => {
    if ('source' in part) return part.keys;
    return commandNamed(part[0]!)!.flags.includes('write') ? [] : keysOf(part);
  });

/** A script or an EXEC may select another database on its way. */
const databasesReadBy = ({ program, database = 0, bulk }: Call): number =>
  bulk || partsOf(program).some((part) => 'source' in part || commandNamed(part[0]!)!.name === 'select')
    ? allDatabases
    : 1 << database;

function outdateRead(tracker: Tracker, key: string): void {
  if (tracker.reading.has(key) && tracker.outdated !== 'all')
    tracker.outdated = (tracker.outdated ?? new Set()).add(key);
}

export class Tracking {
  readonly #node: Node;
  readonly #trackers = new Map<Client, Tracker>();
  readonly #broadcast = new Broadcast<Tracker>();
  /** The oldest key first. */
  readonly #table = new Map<string, Set<Tracker>>();
  #bytes = 0;
  readonly #pending = new Map<Tracker, Set<string>>();
  /** During `send`: clients with the same prefix and permissions share one encoding. */
  readonly #encoded = new Map<Allowed, Map<Changed, EncodedKeys>>();

  constructor(node: Node) {
    this.#node = node;
  }

  get size(): number {
    return this.#trackers.size;
  }

  get keyCount(): number {
    return this.#table.size;
  }

  /** CLIENT TRACKING, with the words after these two. */
  command(client: Client, [mode, ...options]: readonly string[]): Reply {
    const prefixes = prefixesIn(options);
    if (prefixes instanceof Failure) return prefixes;
    if (/^on$/i.test(mode!)) return this.#begin(client, prefixes);
    if (!/^off$/i.test(mode!)) return syntaxError;
    this.forget(client);
    return ok;
  }

  #begin(client: Client, prefixes: readonly string[] | undefined): Reply {
    if (client.version !== 3) return new Failure('ERR CLIENT TRACKING needs RESP3; send HELLO 3 first');
    const fresh: Tracker = {
      client,
      databases: prefixes ? allDatabases : 0,
      prefixes: prefixes && [],
      keys: new Set(),
      reading: new Set(),
      outdated: undefined,
    };
    const tracker = this.#trackers.get(client) ?? fresh;
    if (!tracker.prefixes !== !prefixes) return otherMode;
    if (prefixes && (prefixes.length + tracker.prefixes!.length > maxPrefixes || prefixes.some(isLong)))
      return new Failure(`ERR a client may track ${maxPrefixes} prefixes of less than 16 KiB; use shorter ones`);
    tracker.prefixes?.push(...prefixes!);
    if (tracker.prefixes) this.#broadcast.set(tracker, tracker.prefixes);
    this.#trackers.set(client, tracker);
    client.isTracking = true;
    this.#node.notifications.listen();
    return ok;
  }

  forget(client: Client): void {
    const tracker = this.#trackers.get(client);
    if (!tracker) return;
    for (const key of tracker.keys) this.#remove(tracker, key);
    this.#trackers.delete(client);
    this.#broadcast.delete(tracker);
    client.isTracking = false;
  }

  // Reads

  /** These calls of a tracking client are about to run. */
  willRun(client: Client, calls: readonly Call[]): void {
    const tracker = this.#trackers.get(client)!;
    for (const call of calls) tracker.databases |= databasesReadBy(call);
    const keys = calls.flatMap(keysReadBy);
    // This thread sees only the first keys of a bulk call, and a Map is slow for long ones.
    if (calls.some(({ bulk }) => bulk) || keys.some(isLong)) tracker.outdated = 'all';
    else {
      for (const key of keys) tracker.reading.add(key);
      this.#addAll(tracker, keys);
    }
  }

  /** The kernel has read these keys for a tracking client. */
  hasRead(client: Client, keys: readonly string[]): void {
    const tracker = this.#trackers.get(client)!;
    tracker.databases |= 1 << client.database;
    const permissions = this.#permissionsOf(tracker);
    // A user that has lost a permission during the read will hear no more of that key.
    if (keys.some((key) => isLong(key) || !mayRead(permissions, key))) this.#push(tracker, null);
    else this.#addAll(tracker, keys);
  }

  #addAll(tracker: Tracker, keys: readonly string[]): void {
    for (const key of keys) this.#add(tracker, key);
    const maxBytes = this.#node.executor.limits.replyBytes / 2;
    if (this.#bytes <= maxBytes) return;
    // Several at once, because an iterator passes all deleted entries again.
    for (const [key, trackers] of this.#table) {
      if (this.#bytes <= 0.99 * maxBytes) break;
      for (const one of trackers) this.#outdate(one, key);
    }
    this.send();
  }

  /** A client has begun to track in an EXEC, whose reads came first. */
  beganInExec(client: Client): void {
    this.#trackers.get(client)!.outdated = 'all';
  }

  #add(tracker: Tracker, key: string): void {
    if (tracker.prefixes || tracker.keys.has(key)) return;
    // A slice would keep its whole request alive.
    const copy = Buffer.from(key, 'latin1').toString('latin1');
    tracker.keys.add(copy);
    this.#table.set(copy, (this.#table.get(copy) ?? new Set<Tracker>()).add(tracker));
    this.#bytes += entryBytes + key.length;
  }

  #remove(tracker: Tracker, key: string): void {
    if (!tracker.keys.delete(key)) return;
    const trackers = this.#table.get(key)!;
    if (trackers.delete(tracker) && trackers.size === 0) this.#table.delete(key);
    this.#bytes -= entryBytes + key.length;
  }

  /** Replies were written to a tracking client. `isLast`: it has no further request under way. */
  replied(client: Client, isLast: boolean): void {
    const tracker = this.#trackers.get(client)!;
    const { outdated } = tracker;
    if (isLast) {
      tracker.reading.clear();
      tracker.outdated = undefined;
    }
    if (outdated) this.#push(tracker, outdated === 'all' ? null : [...outdated]);
  }

  // Changes

  /** Notes a change, for the next `send`. */
  invalidate(key: string, database: number): void {
    const trackers = this.#table.get(key);
    if (trackers) for (const tracker of trackers) if (tracker.databases & (1 << database)) this.#outdate(tracker, key);
    this.#broadcast.add(key);
  }

  #outdate(tracker: Tracker, key: string): void {
    this.#remove(tracker, key);
    outdateRead(tracker, key);
    const pending = this.#pending.get(tracker) ?? new Set();
    if (pending.size <= maxPendingKeys) this.#pending.set(tracker, pending.add(key));
  }

  /** Sends the noted changes; too many at once as one invalidation of everything. */
  send(): void {
    this.#broadcast.drain(this.#sendBroadcast);
    if (this.#encoded.size > 0) this.#encoded.clear();
    if (this.#pending.size === 0) return;
    for (const [tracker, keys] of this.#pending) this.#push(tracker, keys.size > maxPendingKeys ? null : [...keys]);
    this.#pending.clear();
  }

  readonly #sendBroadcast = (tracker: Tracker, changes: readonly Changed[] | null): void => {
    const { client, reading } = tracker;
    if (!changes) {
      this.invalidateAll(client);
      return;
    }
    const permissions = this.#permissionsOf(tracker);
    let [count, text] = [0, ''];
    for (const changed of changes) {
      if (reading.size > 0) for (const key of changed.keys) outdateRead(tracker, key);
      const encoded = this.#encode(changed, permissions);
      count += encoded.count;
      text += encoded.text;
    }
    if (client.version === 3 && count > 0)
      this.#node.connections.push(client, `${invalidationHead}*${count}\r\n${text}`);
  };

  #encode(changed: Changed, permissions: Allowed): EncodedKeys {
    const known = this.#encoded.get(permissions) ?? new Map<Changed, EncodedKeys>();
    if (!known.has(changed)) {
      const readable = [...changed.keys].filter((key) => mayRead(permissions, key));
      known.set(changed, { count: readable.length, text: encode(new Several(readable), true) });
      this.#encoded.set(permissions, known);
    }
    return known.get(changed)!;
  }

  /** Tells all clients, or one, to drop everything. Their keys stay in the table, which costs spare invalidations. */
  invalidateAll(only?: Client): void {
    for (const tracker of only ? [this.#trackers.get(only)!] : this.#trackers.values()) {
      if (tracker.reading.size > 0) tracker.outdated = 'all';
      this.#push(tracker, null);
    }
  }

  /** Any key of these databases, a bit each, may have changed. */
  invalidateDatabases(bits: number): void {
    for (const { client, databases } of this.#trackers.values()) if (databases & bits) this.invalidateAll(client);
  }

  #permissionsOf({ client }: Tracker): Allowed {
    return this.#node.replica.users.permissionsOf(client.identity);
  }

  #push(tracker: Tracker, keys: readonly string[] | null): void {
    const permissions = this.#permissionsOf(tracker);
    const readable = keys?.filter((key) => mayRead(permissions, key)) ?? null;
    if (tracker.client.version !== 3 || readable?.length === 0) return;
    this.#node.connections.push(tracker.client, encode(new Push(['invalidate', readable]), true));
  }
}

/**
 * What a node tells its own clients about changes: events of expiry and eviction, and invalidations (tracking.ts). Both
 * come from its ring, so a client of any node gets each once, in commit order.
 *
 * Invariants: no client is told a key that it may not read. No change is missed in silence: after a snapshot, an
 * overrun of the ring, or without a majority, tracking clients drop everything and subscribers of events are closed.
 * A subscriber hears only of what was committed after it subscribed, however far this node is behind.
 */

import { Glob, globOf } from '../../commands/listing/glob.js';
import { mayRead } from '../../commands/listing/scan.js';
import type { Client } from '../../executor/client.js';
import { clientKey, DATABASE_COUNT, databaseOf } from '../../protocol/databases.js';
import { settingsIn } from '../../replica/settings.js';
import { ChangeType, type RingReader } from '../../store/ring-reader.js';
import { isConfig } from '../../store/rounds.js';
import type { Node } from '../node.js';
import { allDatabases, Tracking } from './tracking.js';

/** Longer than an election. With a look each second, a node that is cut off says so within 4 s. */
const maxUnconfirmedMs = 3_000;
const allTypes = -1;
const eventChannels = ['expired', 'evicted'].flatMap((event) =>
  Array.from({ length: DATABASE_COUNT }, (_, database) => `__keyevent@${database}__:${event}`),
);
/** The channels of the class K end with any key, so every pattern that begins like one may match. */
const forKeys = /^(__key|(_|__|__k|__ke)?[*?[\\])/;

export class Notifications {
  readonly tracking: Tracking;
  /** The setting `notify-keyspace-events`, as of the last applied entry. */
  classes = '';
  readonly #node: Node;
  /** The types of change that make events, a bit each. */
  #eventTypes = 0;
  /** Undefined without tracking clients and events. */
  #ring: RingReader | undefined;
  /** This node has applied all that was committed before then. */
  #confirmedAt = 0;
  /** Subscribers for which this node cannot yet tell old events from new ones, numbered by `#admissions`. */
  readonly #unconfirmed = new Map<Client, number>();
  #admissions = 0;

  constructor(node: Node) {
    this.#node = node;
    this.tracking = new Tracking(node);
    this.#readSettings();
  }

  /** Begins or ends reading the ring, as needed. */
  listen(): void {
    const { replica } = this.#node;
    if (!this.#ring) this.#confirmedAt = replica.now();
    const isNeeded = this.tracking.size > 0 || this.#eventTypes !== 0;
    this.#ring = isNeeded ? (this.#ring ?? replica.store.ringReader?.()) : undefined;
  }

  #readSettings(): void {
    this.classes = settingsIn(this.#node.replica.store).events ?? '';
    const bit = (name: string, type: number): number => (this.classes.includes(name) ? 1 << type : 0);
    this.#eventTypes = /[KE]/.test(this.classes) ? bit('x', ChangeType.expire) | bit('e', ChangeType.evict) : 0;
    this.listen();
  }

  /** The store has applied these entries. */
  applied(records: readonly Uint8Array[]): void {
    if (records.some(isConfig)) this.#readSettings();
    this.#readRing();
  }

  #readRing(): void {
    if (!this.#ring) return;
    const omitted = this.#ring.read(this.tracking.size > 0 ? allTypes : this.#eventTypes, this.#changed);
    if (omitted === 'overrun') this.#missed();
    // Deletions make no events, so subscribers have missed nothing.
    else if (omitted !== 0) this.tracking.invalidateDatabases(this.#isMapped ? omitted : allDatabases);
    this.tracking.send();
  }

  /** The store has loaded a snapshot. */
  loaded(): void {
    this.#ring = undefined;
    this.#readSettings();
    this.#missed();
  }

  get #isMapped(): boolean {
    return this.#node.executor.limits.databases === 'on';
  }

  readonly #changed = (type: number, stored: string): void => {
    const key = this.#isMapped ? clientKey(stored) : stored;
    const database = this.#isMapped ? databaseOf(stored) : 0;
    if (type === ChangeType.flush) this.tracking.invalidateAll();
    else if (this.tracking.size > 0) this.tracking.invalidate(key, database);
    if (this.#eventTypes & (1 << type))
      this.#publish(type === ChangeType.expire ? 'expired' : 'evicted', database, key);
  };

  #publish(event: string, database: number, key: string): void {
    const { connections, pubsub, replica } = this.#node;
    const mayKnow = (client: Client): boolean => {
      if (!mayRead(replica.users.permissionsOf(client.identity), key)) return false;
      if (!this.#unconfirmed.has(client)) return true;
      connections.closeWhenAnswered(client);
      return false;
    };
    if (this.classes.includes('K')) pubsub.notify(`__keyspace@${database}__:${key}`, event, mayKnow);
    if (this.classes.includes('E')) pubsub.notify(`__keyevent@${database}__:${event}`, key, mayKnow);
  }

  #missed(): void {
    this.tracking.invalidateAll();
    if (this.#eventTypes === 0) return;
    this.#node.pubsub.disconnectSubscribers('this node may have missed events of keys', (name) => this.#mayHear(name));
  }

  /** Whether a subscription to a channel or pattern may get events. */
  #mayHear(name: string): boolean {
    if (!forKeys.test(name)) return false;
    const glob = this.classes.includes('K') ? undefined : globOf(name);
    return !(glob instanceof Glob) || eventChannels.some((channel) => glob.matches(channel));
  }

  /**
   * A client is about to subscribe, and must await the result, if any. A subscription to events begins once this node
   * has caught up. But Pub/Sub works without a majority, and a node that is behind may not know that events are on. So
   * in those cases it begins unconfirmed: an event closes the connection, until the node has caught up.
   */
  admit(client: Client, names: readonly string[]): Promise<void> | undefined {
    if (!names.some((name) => forKeys.test(name))) return undefined;
    const { connections } = this.#node;
    const begin = (isConfirmed: boolean): void => {
      if (!isConfirmed && !connections.isGone(client)) this.#unconfirmed.set(client, ++this.#admissions);
    };
    const wantsEvents = this.#eventTypes !== 0 || names.some((name) => name.startsWith('__key'));
    if (wantsEvents) return this.#catchUp().then(begin);
    begin(false);
    void this.#catchUp();
    return undefined;
  }

  forget(client: Client): void {
    this.#unconfirmed.delete(client);
    this.tracking.forget(client);
  }

  /**
   * Resolves with true once clients are told all that was committed before, and with false at the time-out. Unless it
   * is `forSubscriber`, a node with `--read stale` only checks that it has a leader.
   */
  async #catchUp(forSubscriber = true): Promise<boolean> {
    const { executor, replica, options } = this.#node;
    const [since, admitted] = [replica.now(), this.#admissions];
    const hasLeader = (): boolean => Boolean(replica.raft?.leader);
    // With `--read stale` the barrier asks for an index only if it knows a leader, and the read shows time.
    const isStale = forSubscriber && options.read === 'stale';
    if (isStale && !hasLeader()) await replica.conditions.until(hasLeader, options.requestTimeoutMs);
    const confirm = (): boolean => {
      if (!hasLeader()) return false;
      // The barrier may pass in the middle of a batch of entries.
      replica.guardWith(() => this.#readRing(), undefined);
      this.#confirmedAt = Math.max(this.#confirmedAt, since);
      for (const [client, number] of this.#unconfirmed) if (number <= admitted) this.#unconfirmed.delete(client);
      return true;
    };
    return executor.reading.behindBarrier(confirm, isStale).catch(executor.internalErrors.ignoreFailure).then(Boolean);
  }

  /** Every second. */
  look(now: number): void {
    this.listen();
    if (this.#ring && now - this.#confirmedAt > maxUnconfirmedMs) this.#missed();
    if (this.#ring || this.#unconfirmed.size > 0) void this.#catchUp(this.#unconfirmed.size > 0);
  }
}

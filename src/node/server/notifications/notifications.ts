/**
 * What a node tells its own clients about changes: events (key-events.ts), and invalidations (tracking.ts). Both
 * come from what it applies, so a client of any node gets each once, in commit order.
 *
 * Invariants: no client is told a key that it may not read. No change is missed unnoticed: after a snapshot, an
 * overrun of the ring, or without a majority, tracking clients drop everything and subscribers of events are closed.
 * A subscriber hears only of what was committed after it subscribed, however far this node is behind.
 */

import type { NodeOptions } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import { ChangeType, type RingReader } from '../../../core/store/ring-reader.js';
import { isConfig } from '../../../core/store/rounds.js';
import { mayRead } from '../../../execution/commands/listing/scan.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Executor } from '../../../execution/executor/executor.js';
import { clientKey, databaseOf } from '../../../shared/protocol/databases.js';
import type { Connections } from '../clients/connections.js';
import type { PubSub } from '../pubsub/pubsub.js';
import { KeyEvents, keyEventChannelPattern } from './key-events.js';
import { allDatabases, Tracking } from './tracking.js';

interface Dependencies {
  readonly connections: Connections;
  readonly executor: Executor;
  readonly notifications: Notifications;
  readonly options: NodeOptions;
  readonly pubsub: PubSub;
  readonly replica: ReplicaApi;
}

/**
 * How long the node may go without confirming that it is up to date. This outlasts an election. With one check per
 * second, an isolated node notifies its clients within 4 s.
 */
const maxUnconfirmedMs = 3_000;
const allTypes = -1;

export class Notifications {
  readonly tracking: Tracking;
  readonly events: KeyEvents;
  readonly #node: Dependencies;
  /** The change ring reader. Undefined while there are no tracking clients and keyspace events are off. */
  #ring: RingReader | undefined;
  /** This node has applied everything that was committed before this time. */
  #confirmedAt = 0;
  /** Subscribers for which this node cannot yet tell old events from new ones, numbered by `#admissionCount`. */
  readonly #unconfirmedSubscribers = new Map<Client, number>();
  #admissionCount = 0;

  constructor(node: Dependencies) {
    this.#node = node;
    this.tracking = new Tracking(node);
    this.events = new KeyEvents(node, this.#maySeeKey);
    this.#readSettings();
  }

  /** Starts or stops reading the change ring, depending on whether client tracking or keyspace events need it. */
  listen(): void {
    const { replica } = this.#node;
    if (!this.#ring) this.#confirmedAt = replica.now();
    const needsRing = this.tracking.size > 0 || this.events.isOn;
    this.#ring = needsRing ? (this.#ring ?? replica.store.ringReader?.()) : undefined;
  }

  #readSettings(): void {
    this.events.readSettings();
    this.listen();
  }

  /** Called after the store has applied these entries. Only the last one may be a config entry. */
  applied(records: readonly Uint8Array[]): void {
    this.#readRing();
    if (records.some(isConfig)) this.#readSettings();
  }

  #readRing(): void {
    if (!this.#ring) return;
    const eventTypes = this.events.begin();
    const omitted = this.#ring.read(this.tracking.size > 0 ? allTypes : eventTypes, this.#onChange);
    this.events.end(omitted);
    if (omitted === 'overrun') this.tracking.invalidateAll();
    else if (omitted !== 0) this.tracking.invalidateDatabases(this.#hasDatabases ? omitted : allDatabases);
    this.tracking.send();
  }

  /** Called after the store has loaded a snapshot, which skips changes. */
  loaded(): void {
    this.#ring = undefined;
    // Report missed events both before and after reading the settings, as the snapshot may turn events off or on.
    this.events.onEventsMissed();
    this.#readSettings();
    this.#onChangesMissed();
  }

  get #hasDatabases(): boolean {
    return this.#node.executor.limits.databases === 'on';
  }

  readonly #onChange = (type: number, storedKey: string, revision: number): void => {
    const key = this.#hasDatabases ? clientKey(storedKey) : storedKey;
    const database = this.#hasDatabases ? databaseOf(storedKey) : 0;
    if (type === ChangeType.flush) this.tracking.invalidateAll();
    else if (this.tracking.size > 0) this.tracking.invalidate(key, database, type === ChangeType.expire ? 0 : revision);
    this.events.onChange(type, storedKey, revision);
  };

  readonly #maySeeKey = (client: Client, key: string): boolean => {
    const { connections, replica } = this.#node;
    if (!mayRead(replica.users.permissionsOf(client.identity), key)) return false;
    if (!this.#unconfirmedSubscribers.has(client)) return true;
    connections.closeWhenAnswered(client);
    return false;
  };

  #onChangesMissed(): void {
    this.tracking.invalidateAll();
    this.events.onEventsMissed();
  }

  /**
   * Called before a client subscribes. The caller must await the returned promise, if any. A subscription to events
   * begins once this node has caught up. But Pub/Sub works without a majority, and a node that is behind may not know
   * that events are on. So in those cases it begins unconfirmed: an event closes the connection, until the node has
   * caught up.
   */
  admit(client: Client, names: readonly string[]): Promise<void> | undefined {
    if (!names.some((name) => keyEventChannelPattern.test(name))) return undefined;
    const { connections } = this.#node;
    const begin = (isConfirmed: boolean): void => {
      if (!isConfirmed && !connections.isGone(client)) this.#unconfirmedSubscribers.set(client, ++this.#admissionCount);
    };
    const wantsEvents = this.events.isOn || names.some((name) => name.startsWith('__key'));
    if (wantsEvents) return this.#catchUp().then(begin);
    begin(false);
    void this.#catchUp();
    return undefined;
  }

  forget(client: Client): void {
    this.#unconfirmedSubscribers.delete(client);
    this.tracking.forget(client);
  }

  /**
   * Waits until clients have been notified of all earlier commits. Resolves with false on timeout. If `forSubscriber`
   * is false, a node with `--read stale` only checks that it has a leader.
   */
  async #catchUp(forSubscriber = true): Promise<boolean> {
    const { executor, replica, options } = this.#node;
    const [since, admissionsAtStart] = [replica.now(), this.#admissionCount];
    const hasLeader = (): boolean => Boolean(replica.raft?.leader);
    // With `--read stale`, the barrier requests a read index only if there is a leader and the read needs log time.
    const usesStaleReads = forSubscriber && options.read === 'stale';
    if (usesStaleReads && !hasLeader()) await replica.conditions.until(hasLeader, options.requestTimeoutMs);
    const confirm = (): boolean | Promise<boolean> => {
      if (!hasLeader()) return false;
      // Read the change ring now, because the barrier may pass partway through applying a batch of entries.
      replica.guardWith(() => this.#readRing(), undefined);
      this.#confirmedAt = Math.max(this.#confirmedAt, since);
      return new Promise((resolve) =>
        this.events.queue.afterAll(() => {
          for (const [client, number] of this.#unconfirmedSubscribers)
            if (number <= admissionsAtStart) this.#unconfirmedSubscribers.delete(client);
          resolve(true);
        }),
      );
    };
    return executor.reading
      .behindBarrier(confirm, usesStaleReads)
      .catch(executor.internalErrors.ignoreFailure)
      .then(Boolean);
  }

  /** Called every second, to confirm that this node is still up to date. */
  tick(now: number): void {
    this.listen();
    if (this.#ring && now - this.#confirmedAt > maxUnconfirmedMs) this.#onChangesMissed();
    if (this.#ring || this.#unconfirmedSubscribers.size > 0) void this.#catchUp(this.#unconfirmedSubscribers.size > 0);
  }
}

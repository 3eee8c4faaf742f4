/**
 * Keyspace events. Each node makes them for its own subscribers as it applies, from two sources that it merges by
 * revision. A round names the events of its commands (src/execution/executor/round-events.ts). The change ring has
 * expiry and eviction, and the writes of all other entries, which yield `set` and `del`.
 *
 * Invariant: the setting is the same for all entries between `begin` and `end`.
 */

import type { ReplicaApi } from '../../../core/replica/api.js';
import { settingsIn } from '../../../core/replica/settings.js';
import { ChangeType } from '../../../core/store/ring-reader.js';
import { indexOf, isRound, piecesAfter } from '../../../core/store/rounds.js';
import { eventsIn, type KeyEvent, lostEvents } from '../../../execution/commands/events.js';
import { compileGlob, Glob } from '../../../execution/commands/listing/glob.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Executor } from '../../../execution/executor/executor.js';
import type { Count } from '../../../execution/executor/listing/matcher.js';
import { type RoundEvents, roundEventsOf } from '../../../execution/executor/round-events.js';
import { clientKey, DATABASE_COUNT, databaseOf } from '../../../shared/protocol/databases.js';
import { activeClassesIn, writeClassesIn } from '../../../shared/protocol/event-classes.js';
import type { PubSub } from '../pubsub/pubsub.js';
import { EventQueue } from './event-queue.js';

interface Dependencies {
  readonly executor: Executor;
  readonly pubsub: PubSub;
  readonly replica: ReplicaApi;
}

const ringEvents = new Map<number, { eventClass: string; name: string; isWrite: boolean }>([
  [ChangeType.set, { eventClass: '$', name: 'set', isWrite: true }],
  [ChangeType.delete, { eventClass: 'g', name: 'del', isWrite: true }],
  [ChangeType.expire, { eventClass: 'x', name: 'expired', isWrite: false }],
  [ChangeType.evict, { eventClass: 'e', name: 'evicted', isWrite: false }],
]);
const removalChannels = ['expired', 'evicted'].flatMap((event) =>
  Array.from({ length: DATABASE_COUNT }, (_, database) => `__keyevent@${database}__:${event}`),
);
/** Matches the channels and patterns that may receive keyspace events. Class K channels can end with any key. */
export const keyEventChannelPattern = /^(__key|(_|__|__k|__ke)?[*?[\\])/;

/** An event from the ring, or the encoded events of a request. */
type CollectedEvent = KeyEvent | string;
/** The memory overhead of each collected event. */
const eventOverheadBytes = 96;

export class KeyEvents {
  /** The setting `notify-keyspace-events`, as of the last applied entry. */
  classes = '';
  isOn = false;
  readonly queue: EventQueue;
  readonly #node: Dependencies;
  readonly #maySeeKey: (client: Client, key: string) => boolean;
  #hasWriteClasses = false;
  /** A bit mask of the change types that generate events. */
  #enabledTypeMask = 0;
  /** Events have been generated for the entries up to this index. */
  #processedIndex = 0;

  // These fields are valid between `begin` and `end`.
  #wantedTypeMask = 0;
  #hasOnlyRounds = true;
  /** The rounds that the ring reader has not passed yet, newest first. */
  #rounds: RoundEvents[] = [];
  #requests: RoundEvents['requests'][number][] = [];
  #collectedEvents: CollectedEvent[] = [];

  constructor(node: Dependencies, maySeeKey: (client: Client, key: string) => boolean) {
    this.#node = node;
    this.#maySeeKey = maySeeKey;
    this.queue = new EventQueue(node.replica);
  }

  readSettings(): void {
    const { store } = this.#node.replica;
    this.classes = settingsIn(store).events ?? '';
    const activeClasses = activeClassesIn(this.classes);
    this.isOn = activeClasses !== '';
    this.#hasWriteClasses = writeClassesIn(this.classes) !== '';
    this.#enabledTypeMask = 0;
    for (const [type, { eventClass }] of ringEvents)
      if (activeClasses.includes(eventClass)) this.#enabledTypeMask |= 1 << type;
    this.#processedIndex = store.applied;
    // Route writes through the executor only for classes `g` and `$`, the only ones that kernel commands can emit.
    store.leaveWritesToHost?.(/[g$]/.test(activeClasses));
  }

  /**
   * Starts collecting events for the entries applied since the last call. Returns a mask of the change types needed.
   */
  begin(): number {
    const { replica, pubsub } = this.#node;
    const previousIndex = this.#processedIndex;
    this.#processedIndex = replica.store.applied;
    this.#wantedTypeMask = pubsub.hasSubscribers ? this.#enabledTypeMask : 0;
    if (!this.#hasWriteClasses || !pubsub.hasSubscribers) return this.#wantedTypeMask;
    const records = replica.applier.records.filter((record) => {
      const end = indexOf(record) + piecesAfter(record);
      return end > previousIndex && end <= this.#processedIndex;
    });
    const rounds = records.flatMap((record) => roundEventsOf(record) ?? []);
    this.#hasOnlyRounds = records.every(isRound);
    this.#requests = rounds.flatMap(({ requests }) => requests).reverse();
    this.#rounds = rounds.reverse();
    return this.#wantedTypeMask;
  }

  /** Handles the next change from the change ring. */
  onChange(type: number, storedKey: string, revision: number): void {
    if ((this.#wantedTypeMask & (1 << type)) === 0) return;
    this.#advanceTo(revision);
    const { name, isWrite } = ringEvents.get(type)!;
    const isInRound = this.#rounds.length > 0 && this.#rounds.at(-1)!.first <= revision;
    if (!isWrite || !isInRound) this.#collectedEvents.push([name, storedKey]);
  }

  #advanceTo(revision: number): void {
    const [rounds, requests] = [this.#rounds, this.#requests];
    while (requests.length > 0 && requests.at(-1)!.revision < revision)
      this.#collectedEvents.push(requests.pop()!.events);
    while (rounds.length > 0 && rounds.at(-1)!.last < revision) rounds.pop();
  }

  /** Queues the collected events after the ring has been read. `omitted` is the result of `RingReader.read`. */
  end(omitted: number | 'overrun'): void {
    this.#advanceTo(Number.POSITIVE_INFINITY);
    if (this.#collectedEvents.length === 0 && omitted === 0) return;
    const collectedEvents = this.#collectedEvents.splice(0);
    const needsDeletions = (this.#wantedTypeMask & (1 << ChangeType.delete)) !== 0 && !this.#hasOnlyRounds;
    const bytes = collectedEvents.reduce(
      (sum, event) => sum + eventOverheadBytes + (typeof event === 'string' ? event : event[1]).length,
      0,
    );
    if (omitted === 'overrun' || (omitted !== 0 && needsDeletions)) this.onEventsMissed();
    else if (collectedEvents.includes(lostEvents))
      this.onEventsMissed('a request had too many events, or ran while their classes changed');
    else if (this.queue.bytes > this.#node.executor.limits.replyBytes)
      this.onEventsMissed('events come faster than they leave');
    else this.queue.add(this.#deliveries(collectedEvents, this.classes), bytes);
  }

  *#deliveries(collectedEvents: readonly CollectedEvent[], classes: string): Generator<Count> {
    const { executor, pubsub } = this.#node;
    const hasDatabases = executor.limits.databases === 'on';
    for (const event of collectedEvents)
      for (const [name, storedKey] of typeof event === 'string' ? eventsIn(event) : [event]) {
        const [key, database] = hasDatabases ? [clientKey(storedKey), databaseOf(storedKey)] : [storedKey, 0];
        const maySeeKey = (client: Client): boolean => this.#maySeeKey(client, key);
        if (classes.includes('K')) yield pubsub.notify(`__keyspace@${database}__:${key}`, name, maySeeKey);
        if (classes.includes('E')) yield pubsub.notify(`__keyevent@${database}__:${name}`, key, maySeeKey);
      }
  }

  /** Closes the connections of all subscribers of events. */
  onEventsMissed(cause = 'this node may have missed events of keys'): void {
    if (!this.isOn) return;
    this.queue.dropDeliveries();
    this.#node.pubsub.disconnectSubscribers(cause, (name) => this.#mayReceiveEvents(name));
  }

  /** Whether a subscription to a channel or pattern may get events. */
  #mayReceiveEvents(name: string): boolean {
    if (!keyEventChannelPattern.test(name)) return false;
    const glob = this.classes.includes('K') || this.#hasWriteClasses ? undefined : compileGlob(name);
    return !(glob instanceof Glob) || removalChannels.some((channel) => glob.matches(channel));
  }
}

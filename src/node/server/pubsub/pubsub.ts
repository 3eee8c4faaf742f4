/**
 * Publish and subscribe across the members, without the disk.
 *
 * A message goes to every member, and each gives it to its own subscribers. So a subscription is in force on all nodes
 * when it is answered. The messages of a publisher arrive in its order, also after a link was down (relay.ts). PUBLISH
 * is answered when all members that can be reached have the message, with the number of clients that got it.
 *
 * Invariant: only `announce` sends on Sentinel's channels (src/shared/protocol/sentinel.ts).
 */

import type { NodeOptions } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Message } from '../../../execution/commands/keyspace.js';
import { tooManyLong } from '../../../execution/commands/long-names.js';
import { chunkBytes, encodeInChunks } from '../../../execution/commands/replies/chunks.js';
import {
  encode,
  type Failure,
  type LongReply,
  MultipleReplies,
  Push,
  type Reply,
} from '../../../execution/commands/replies/reply.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Executor } from '../../../execution/executor/executor.js';
import { type Count, Patterns, refusalOfPatterns } from '../../../execution/executor/listing/matcher.js';
import { inSlices } from '../../../execution/executor/pause.js';
import type { Env } from '../../../shared/env/env.js';
import { mayReceive } from '../../../shared/protocol/permissions.js';
import { sentinelChannels } from '../../../shared/protocol/sentinel.js';
import type { Connections } from '../clients/connections.js';
import { maxBacklogBytes, Relay } from './relay.js';
import { Window } from './window.js';

interface Dependencies {
  readonly connections: Connections;
  readonly env: Env;
  readonly executor: Executor;
  readonly options: NodeOptions;
  readonly replica: ReplicaApi;
}

/** The subscribers of each channel or pattern, with the time of their subscription. Names are Latin-1 text. */
type Subscribers = Map<string, Map<Client, number>>;

/** What a client can subscribe to. The messages and replies of each kind have their own names. */
const kinds = {
  channel: { subscribe: 'subscribe', unsubscribe: 'unsubscribe', message: 'message' },
  pattern: { subscribe: 'psubscribe', unsubscribe: 'punsubscribe', message: 'pmessage' },
  shard: { subscribe: 'ssubscribe', unsubscribe: 'sunsubscribe', message: 'smessage' },
} as const;
export type Kind = keyof typeof kinds;

/**
 * Maximum bytes of messages that are on their way to the other members. A link drops what does not fit in its queue
 * (src/core/transport/queue.ts), where the log needs space too.
 */
const windowBytes = 4 * 1024 ** 2;
/** The overhead that is counted for each message. */
const messageOverheadBytes = 1_024;

export class PubSub {
  readonly relay: Relay;
  readonly #window = new Window(windowBytes);
  readonly #node: Dependencies;
  readonly #patterns: Patterns;
  readonly #subscribers: Readonly<Record<Kind, Subscribers>> = {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
  };

  constructor(node: Dependencies) {
    this.#node = node;
    this.#patterns = new Patterns(node.executor.matcher);
    const { peers } = node.replica;
    peers.on('audience', ([kind, channel]) => this.#localReceiverCount(kind, channel));
    peers.on('names', ([kind]) => this.#ownNames(kind));
    peers.on('counts', ([kind, ...names]) => this.#ownCounts(kind, names));
    this.relay = new Relay(node.replica, peers, {
      deliver: (message, publishedBy) =>
        this.#withBackpressure(message, this.#deliver(message, undefined, publishedBy)),
      missed: (from) =>
        this.disconnectSubscribers(
          `node ${from} had more than ${maxBacklogBytes / 1024 ** 2} MiB of messages for this node, and dropped some`,
          (name) => !sentinelChannels.has(name),
        ),
    });
  }

  // Subscriptions

  /** The subscription count for a reply. Shard channels are counted separately. */
  #subscriptionCount({ subscriptions: { channel, pattern, shard } }: Client, kind: Kind): number {
    return kind === 'shard' ? shard.size : channel.size + pattern.size;
  }

  /** Returns an error if subscribing to these channels or patterns would exceed a limit. */
  refusalOf(kind: Kind, names: readonly string[]): Failure | undefined {
    const limitError = tooManyLong(`${kind} subscriptions of a node`, 16, names, this.#subscribers[kind].keys());
    return limitError ?? (kind === 'pattern' ? refusalOfPatterns(names) : undefined);
  }

  /** Subscribes a client. The names must have passed `refusalOf`. */
  subscribe(kind: Kind, client: Client, names: readonly string[]): Reply {
    if (kind === 'pattern') this.#patterns.add(names);
    const now = this.relay.noteSubscription();
    return new MultipleReplies(
      names.map((name) => {
        const subscribersByName = this.#subscribers[kind];
        const subscribers = subscribersByName.get(name) ?? new Map<Client, number>();
        subscribersByName.set(name, subscribers.set(client, subscribers.get(client) ?? now));
        client.subscriptions[kind].add(name);
        if (kind === 'pattern' && name === '*') client.hasFilteredWildcard = !this.#mayReceiveChannel(client, name);
        return new Push([kinds[kind].subscribe, name, this.#subscriptionCount(client, kind)]);
      }),
    );
  }

  /** Unsubscribes a client. `names` is empty only if it has no subscription of this kind. */
  unsubscribe(kind: Kind, client: Client, names: readonly string[]): Reply {
    const { unsubscribe } = kinds[kind];
    if (names.length === 0) return new Push([unsubscribe, null, this.#subscriptionCount(client, kind)]);
    return new MultipleReplies(
      names.map((name) => {
        this.#removeSubscription(kind, client, name);
        return new Push([unsubscribe, name, this.#subscriptionCount(client, kind)]);
      }),
    );
  }

  #removeSubscription(kind: Kind, client: Client, name: string): void {
    const subscribers = this.#subscribers[kind].get(name);
    if (subscribers?.delete(client) && subscribers.size === 0) this.#subscribers[kind].delete(name);
    if (kind === 'pattern' && subscribers?.size === 0) this.#patterns.delete(name);
    client.subscriptions[kind].delete(name);
  }

  /** Removes a client's subscriptions after a disconnect or RESET. Synchronous, unless there are very many. */
  async forget(client: Client): Promise<void> {
    const removals = Object.entries(client.subscriptions).map(([kind, names]) =>
      inSlices(this.#node, [...names], (nameSlice) => {
        for (const name of nameSlice) this.#removeSubscription(kind as Kind, client, name);
        return [];
      }),
    );
    await Promise.all(removals);
  }

  /** Disconnects the subscribers of matching channels and patterns, to signal that they have missed messages. */
  disconnectSubscribers(cause: string, isNameAffected: (name: string) => boolean): void {
    const clients = new Set<Client>();
    for (const byName of Object.values(this.#subscribers))
      for (const [name, subscribers] of byName)
        if (isNameAffected(name)) for (const client of subscribers.keys()) clients.add(client);
    if (clients.size === 0) return;
    this.#node.options.log('warn', `${cause}: disconnects subscribers (${clients.size})`, {
      event: 'pubsub.subscribers-disconnected',
      count: clients.size,
    });
    for (const client of clients) this.#node.connections.closeWhenAnswered(client);
  }

  // Messages

  /** Publishes a message to all members, in call order. Resolves with the number of receivers. */
  publish(kind: 'channel' | 'shard', channel: string, text: string): Promise<number> {
    const message = { kind, channel, text };
    const at = this.#node.env.clock.monotonic();
    const localCount = this.#deliver(message);
    const remoteCount = this.#window.run(messageOverheadBytes + channel.length + text.length, async () => {
      const peerCounts = await this.relay.send(message, at);
      return peerCounts.reduce<number>((sum, count) => sum + Number(count), await localCount);
    });
    return this.#withBackpressure(message, remoteCount);
  }

  /** Tells the subscribers of this node of a Sentinel event. `textFor` makes the message for one of them. */
  announce(channel: string, textFor: (client: Client) => string): void {
    // Bypass the ordered delivery queue, so that slow pattern matching cannot delay a failover announcement.
    void this.#visitSubscribers('channel', channel, (head, clients) => {
      for (const client of clients)
        this.#node.connections.push(client, encode(new Push([...head, textFor(client)]), client.version === 3));
    });
  }

  /** Delivers a keyspace event to this node's subscribers for which `mayReceive` returns true. */
  notify(channel: string, text: string, mayReceive: (client: Client) => boolean): Count {
    return this.#deliver({ kind: 'channel', channel, text }, mayReceive);
  }

  /** Whether a client of this node has subscribed to a channel or a pattern. */
  get hasSubscribers(): boolean {
    return this.#subscribers.channel.size + this.#subscribers.pattern.size > 0;
  }

  /** How many clients on all nodes would get a message now. */
  async audience(kind: 'channel' | 'shard', name: string): Promise<number> {
    const peerCounts = await this.#node.replica.peers.ask(['audience', kind, name]);
    return peerCounts.reduce<number>((sum, count) => sum + Number(count), await this.#localReceiverCount(kind, name));
  }

  #localReceiverCount(kind: Message['kind'], name: string): Count {
    return this.#visitSubscribers(kind, name, () => {});
  }

  /**
   * Calls `use` with the subscribers of a channel on this node, grouped by the elements that precede the text of their
   * message. Returns their number. Those that have subscribed after `publishedBy` are left out: they may have got the
   * message from another node.
   */
  #visitSubscribers(
    kind: Message['kind'],
    name: string,
    use: (head: readonly string[], clients: Iterable<Client>) => void,
    publishedBy = Number.POSITIVE_INFINITY,
  ): Count {
    const visit = (head: readonly string[], subscribers?: ReadonlyMap<Client, number>, isWildcard = false): number => {
      const clients: Client[] = [];
      subscribers?.forEach((since, client) => {
        if (since > publishedBy) return;
        if (!isWildcard || !client.hasFilteredWildcard || this.#mayReceiveChannel(client, name)) clients.push(client);
      });
      if (clients.length > 0) use(head, clients);
      return clients.length;
    };
    const channelSubscriberCount = visit([kinds[kind].message, name], this.#subscribers[kind].get(name));
    if (kind === 'shard') return channelSubscriberCount;
    return this.#patterns.sum(name, channelSubscriberCount, (pattern) =>
      visit([kinds.pattern.message, pattern, name], this.#subscribers.pattern.get(pattern), pattern === '*'),
    );
  }

  #mayReceiveChannel({ identity }: Client, name: string): boolean {
    const permissions = this.#node.replica.users.permissionsOf(identity);
    return permissions === 'all' || (permissions !== 'none' && mayReceive(permissions, name));
  }

  /** Delivers a message to this node's subscribers, and returns their number. */
  #deliver({ kind, channel, text }: Message, mayReceive?: (client: Client) => boolean, publishedBy?: number): Count {
    const { connections } = this.#node;
    const isLong = text.length > chunkBytes;
    let body: string | LongReply | undefined;
    const send = (head: readonly string[], clients: Iterable<Client>): void => {
      // All subscribers share the chunks of a long text.
      body ??= isLong ? encodeInChunks(text, false) : text;
      const texts: Record<2 | 3, string | LongReply> = { 2: '', 3: '' };
      for (const client of clients) {
        if (mayReceive?.(client) === false) continue;
        texts[client.version] ||= (isLong ? encodeInChunks : encode)(new Push([...head, body]), client.version === 3);
        connections.pushMessage(client, texts[client.version]);
      }
    };
    const visit = (): Count => this.#visitSubscribers(kind, channel, send, publishedBy);
    return this.#patterns.inOrder(() => connections.spaceForMessages()?.then(visit) ?? visit());
  }

  /** For a long message, delays the publisher's reply until this node's subscribers have read enough. */
  #withBackpressure<T extends Count>({ text }: Message, count: T): T | Promise<number> {
    if (text.length <= chunkBytes) return count;
    const pool = this.#node.connections.memory.pools.long_messages;
    return Promise.resolve<number>(count).then((n) => pool.space().then(() => n));
  }

  // PUBSUB

  #ownNames(kind: Kind): readonly string[] {
    return [...this.#subscribers[kind].keys()];
  }

  #ownCounts(kind: Kind, names: readonly string[]): readonly number[] {
    return names.map((name) => this.#subscribers[kind].get(name)?.size ?? 0);
  }

  /** The distinct channels or patterns that have subscribers on any node. */
  async names(kind: Kind): Promise<readonly string[]> {
    const answers = [this.#ownNames(kind), ...(await this.#node.replica.peers.ask(['names', kind]))];
    return [...new Set(answers.flat())];
  }

  /** How many clients on all nodes have subscribed to each name. */
  async counts(kind: Kind, names: readonly string[]): Promise<readonly number[]> {
    const answers = [this.#ownCounts(kind, names), ...(await this.#node.replica.peers.ask(['counts', kind, ...names]))];
    return names.map((_, i) => answers.reduce((sum, counts) => sum + counts[i]!, 0));
  }
}

/**
 * Publish and subscribe across the members, without the disk.
 *
 * A message goes to every member, and each gives it to its own subscribers. So a subscription is in force on all nodes
 * when it is answered. The messages of a publisher arrive in its order, also after a link was down (relay.ts). PUBLISH
 * is answered when all members that can be reached have the message, with the number of clients that got it.
 *
 * Invariant: only `announce` sends on Sentinel's channels (src/protocol/sentinel.ts).
 */

import type { Node } from '../../node/node.js';
import { Peers, type PeersHost } from '../../node/peers/peer-requests.js';
import { type AdministrationHost, answerMember } from '../../node/users/administer.js';
import { mayHear } from '../../protocol/permissions.js';
import type { RespValue } from '../../protocol/resp-client.js';
import { reservedChannelError, SWITCH_MASTER, sentinelChannels } from '../../protocol/sentinel.js';
import { globOf } from '../listing/glob.js';
import { type Count, Patterns } from '../listing/matcher.js';
import type { Procedures } from '../procedures.js';
import { encode, Failure, Push, type Reply, Several } from '../reply.js';
import type { Message } from '../scripts/atomic.js';
import type { Client } from '../server/clients.js';
import { type Handler, type Request, subcommandOf } from '../subcommands.js';
import type { Turns } from '../turns.js';
import { tooManyLong } from './long-names.js';
import { maxBacklogBytes, Relay } from './relay.js';
import { Window } from './window.js';

/** Names are bytes as Latin-1 text. */
type Subscribers = Map<string, Set<Client>>;

/** What a client can subscribe to. The messages and replies of each kind have their own names. */
const kinds = {
  channel: { subscribe: 'subscribe', unsubscribe: 'unsubscribe', message: 'message' },
  pattern: { subscribe: 'psubscribe', unsubscribe: 'punsubscribe', message: 'pmessage' },
  shard: { subscribe: 'ssubscribe', unsubscribe: 'sunsubscribe', message: 'smessage' },
} as const;
type Kind = keyof typeof kinds;

export interface PubSubHost extends PeersHost, AdministrationHost {
  readonly connections: Pick<Node['connections'], 'push' | 'disconnect'>;
  readonly users: Node['users'];
  readonly procedures: Pick<Procedures, 'cursors' | 'matcher'>;
  readonly turns: Pick<Turns, 'take' | 'end'>;
  /** Carries out a command that depends on the state, and returns the reply's bytes; 0: this node does not lead. */
  runForMember(command: readonly string[]): Promise<string | 0>;
}

/**
 * Most bytes of messages that are on their way to the other members. A link drops what does not fit in its queue
 * (src/transport/queue.ts), where the log needs room too.
 */
const windowBytes = 4 * 1024 ** 2;
/** What a message counts beside its channel and text. */
const messageBytes = 1_024;

export class PubSub {
  readonly peers: Peers;
  readonly relay: Relay;
  readonly #window = new Window(windowBytes);
  readonly #host: PubSubHost;
  readonly #patterns: Patterns;
  readonly #subscribers: Readonly<Record<Kind, Subscribers>> = {
    channel: new Map(),
    pattern: new Map(),
    shard: new Map(),
  };

  constructor(host: PubSubHost) {
    this.#host = host;
    this.#patterns = new Patterns(host.procedures.matcher);
    this.peers = new Peers(host, (words, from) => {
      if (words[0] === 'run') return host.runForMember(words.slice(1));
      if (words[0] === 'cursor') return host.procedures.cursors.answer(words);
      if (words[0] === 'turn') return this.#turn(words, from);
      if (words[0] === 'messages') return this.relay.receive(words, from);
      return answerMember(host, words) ?? this.#asked(words);
    });
    this.relay = new Relay(host, this.peers, {
      deliver: (message) => this.#deliver(message),
      missed: (from) => this.#disconnectSubscribers(from),
    });
  }

  // Subscriptions

  /** The number in the reply: shards count by themselves. */
  #count({ subscriptions: { channel, pattern, shard } }: Client, kind: Kind): number {
    return kind === 'shard' ? shard.size : channel.size + pattern.size;
  }

  subscribe(kind: Kind, client: Client, names: readonly string[]): Reply {
    const refused =
      tooManyLong(`${kind} subscriptions of a node`, 16, names, this.#subscribers[kind].keys()) ??
      (kind === 'pattern' && this.#patterns.add(names));
    if (refused) return refused;
    return new Several(
      names.map((name) => {
        const all = this.#subscribers[kind];
        const of = all.get(name) ?? new Set();
        all.set(name, of.add(client));
        client.subscriptions[kind].add(name);
        if (kind === 'pattern' && name === '*') client.hasFilteredWildcard = !this.#mayHear(client, name);
        return new Push([kinds[kind].subscribe, name, this.#count(client, kind)]);
      }),
    );
  }

  /** Without names: ends all subscriptions of this kind. */
  unsubscribe(kind: Kind, client: Client, names: readonly string[]): Reply {
    const ended = names.length > 0 ? names : [...client.subscriptions[kind]];
    const { unsubscribe } = kinds[kind];
    if (ended.length === 0) return new Push([unsubscribe, null, this.#count(client, kind)]);
    return new Several(
      ended.map((name) => {
        this.#end(kind, client, name);
        return new Push([unsubscribe, name, this.#count(client, kind)]);
      }),
    );
  }

  #end(kind: Kind, client: Client, name: string): void {
    const of = this.#subscribers[kind].get(name);
    if (of?.delete(client) && of.size === 0) this.#subscribers[kind].delete(name);
    if (kind === 'pattern' && of?.size === 0) this.#patterns.delete(name);
    client.subscriptions[kind].delete(name);
  }

  /** The client is gone, or has sent RESET. */
  forget(client: Client): void {
    for (const [kind, names] of Object.entries(client.subscriptions))
      for (const name of [...names]) this.#end(kind as Kind, client, name);
  }

  /** Tells the subscribers of this node that they have missed messages. Those of Sentinel's channels have not. */
  #disconnectSubscribers(from: number): void {
    const clients = new Set<Client>();
    for (const byName of Object.values(this.#subscribers))
      for (const [name, of] of byName) if (!sentinelChannels.has(name)) for (const client of of) clients.add(client);
    if (clients.size === 0) return;
    const cause = `node ${from} had more than ${maxBacklogBytes / 1024 ** 2} MiB of messages for this node, and dropped some`;
    this.#host.options.log('warn', `${cause}: disconnects all subscribers (${clients.size})`);
    for (const client of clients) this.#host.connections.disconnect(client);
  }

  // Messages

  /** Messages leave in the order of these calls. */
  publish(kind: 'channel' | 'shard', channel: string, text: string): Promise<number> {
    const message = { kind, channel, text };
    const own = this.#deliver(message);
    return this.#window.run(messageBytes + channel.length + text.length, async () => {
      // Older programs get each message by itself, and miss it while their link is down.
      const others = await (this.relay.isActive
        ? this.relay.send(message)
        : this.peers.ask(['publish', kind, channel, text]));
      return others.reduce<number>((sum, count) => sum + Number(count), await own);
    });
  }

  /** Tells the subscribers of this node of another leader. `textFor` makes the message for one of them. */
  announce(textFor: (client: Client) => string): void {
    // It does not wait for earlier messages, so costly patterns cannot delay a fail-over.
    void this.#visit('channel', SWITCH_MASTER, (head, clients) => {
      for (const client of clients)
        this.#host.connections.push(client, encode(new Push([...head, textFor(client)]), client.version === 3));
    });
  }

  /** How many clients on all nodes would get a message now. */
  async audience(kind: 'channel' | 'shard', name: string): Promise<number> {
    const others = await this.peers.ask(['audience', kind, name]);
    return others.reduce<number>((sum, count) => sum + Number(count), await this.#ownAudience(kind, name));
  }

  #ownAudience(kind: Message['kind'], name: string): Count {
    return this.#visit(kind, name, () => {});
  }

  /**
   * Calls `use` with the subscribers of a channel on this node, grouped by the words that precede the text of their
   * message. Returns their number.
   */
  #visit(
    kind: Message['kind'],
    name: string,
    use: (head: readonly string[], clients: Iterable<Client>) => void,
  ): Count {
    const visit = (head: readonly string[], clients: ReadonlySet<Client> | undefined): number => {
      const count = clients?.size ?? 0;
      if (clients) use(head, clients);
      return count;
    };
    const direct = visit([kinds[kind].message, name], this.#subscribers[kind].get(name));
    if (kind === 'shard') return direct;
    const hears = (client: Client): boolean => !client.hasFilteredWildcard || this.#mayHear(client, name);
    return this.#patterns.sum(name, direct, (pattern) => {
      const of = this.#subscribers.pattern.get(pattern);
      return visit([kinds.pattern.message, pattern, name], of && pattern === '*' ? new Set([...of].filter(hears)) : of);
    });
  }

  #mayHear({ identity }: Client, name: string): boolean {
    const permissions = this.#host.users.permissionsOf(identity);
    return permissions === 'all' || (permissions !== 'none' && mayHear(permissions, name));
  }

  /** Gives a client's message to the subscribers of this node. Returns how many it had. */
  #deliver({ kind, channel, text }: Message): Count {
    // A member with an older program accepts any channel from its clients.
    if (sentinelChannels.has(channel)) return 0;
    const send = (head: readonly string[], clients: Iterable<Client>): void => {
      const texts = { 2: '', 3: '' };
      for (const client of clients) {
        texts[client.version] ||= encode(new Push([...head, text]), client.version === 3);
        this.#host.connections.push(client, texts[client.version]);
      }
    };
    return this.#patterns.inOrder(() => this.#visit(kind, channel, send));
  }

  // PUBSUB

  /** Answers a question of another member: a message, or what this node's clients have subscribed to. */
  #asked([what, kind, ...words]: readonly string[]): RespValue | Promise<RespValue> {
    if (what === 'publish')
      return this.#deliver({ kind: kind as Message['kind'], channel: words[0]!, text: words[1]! });
    if (what === 'audience') return this.#ownAudience(kind as Message['kind'], words[0]!);
    const of = this.#subscribers[kind as Kind];
    if (what === 'names') return [...of.keys()];
    return words.map((name) => of.get(name)?.size ?? 0);
  }

  /** Another member wants its turn to write, or has had it. */
  #turn([, what, kind]: readonly string[], from: number): number | Promise<number> {
    const { turns } = this.#host;
    if (what === 'take') return turns.take(from, kind === 'sole').then(() => 1);
    turns.end(from);
    return 1;
  }

  /** The names of all nodes, without repetition. */
  async names(kind: Kind): Promise<readonly string[]> {
    const question = ['names', kind];
    const answers = [this.#asked(question), ...(await this.peers.ask(question))] as readonly (readonly string[])[];
    return [...new Set(answers.flat())];
  }

  /** How many clients on all nodes have subscribed to each name. */
  async counts(kind: Kind, names: readonly string[]): Promise<readonly number[]> {
    const question = ['counts', kind, ...names];
    const answers = [this.#asked(question), ...(await this.peers.ask(question))] as readonly (readonly number[])[];
    return names.map((_, i) => answers.reduce((sum, counts) => sum + counts[i]!, 0));
  }
}

// The commands

function subscribes(kind: Kind): Handler {
  return ({ node, client, words }) => node.pubsub.subscribe(kind, client, words.slice(1));
}
function unsubscribes(kind: Kind): Handler {
  return ({ node, client, words }) => node.pubsub.unsubscribe(kind, client, words.slice(1));
}
function publishes(kind: 'channel' | 'shard'): Handler {
  return ({ node, words }) => {
    const [, name, message] = words;
    const error = reservedChannelError(name!);
    return error ? new Failure(error) : node.pubsub.publish(kind, name!, message!);
  };
}

async function names({ node, words }: Request, kind: Kind): Promise<Reply> {
  const glob = globOf(words[2] ?? '*');
  return glob instanceof Failure ? glob : node.procedures.matcher.names(glob, await node.pubsub.names(kind));
}

/**
 * Counts of the whole cluster. A program that adds up what it hears from every node asks the replicas with READONLY,
 * and hears 0 there.
 */
async function counts({ node, client, words }: Request, kind: Kind): Promise<Reply> {
  const asked = words.slice(2);
  const found = client.isReadOnly ? asked.map(() => 0) : await node.pubsub.counts(kind, asked);
  return asked.flatMap((name, i) => [name, found[i]!]);
}

export const pubsubSubcommands = {
  channels: { arity: -2 },
  numsub: { arity: -2 },
  numpat: { arity: 2 },
  shardchannels: { arity: -2 },
  shardnumsub: { arity: -2 },
} as const;

async function pubsub(request: Request): Promise<Reply> {
  const { node, words } = request;
  const found = subcommandOf(pubsubSubcommands, words);
  if (found instanceof Failure) return found;
  if (found === pubsubSubcommands.numpat) return (await node.pubsub.names('pattern')).length;
  const sub = words[1]!.toLowerCase();
  const kind = sub.startsWith('shard') ? 'shard' : 'channel';
  if (sub.endsWith('numsub')) return counts(request, kind);
  return words.length <= 3
    ? names(request, kind)
    : new Failure(`ERR unknown subcommand or wrong number of arguments for '${words[1]}'. Try PUBSUB HELP.`);
}

export const pubsubCommands: Readonly<Record<string, Handler>> = {
  subscribe: subscribes('channel'),
  psubscribe: subscribes('pattern'),
  ssubscribe: subscribes('shard'),
  unsubscribe: unsubscribes('channel'),
  punsubscribe: unsubscribes('pattern'),
  sunsubscribe: unsubscribes('shard'),
  publish: publishes('channel'),
  spublish: publishes('shard'),
  pubsub,
};

/**
 * Carries published messages to the other members: once, in order, and also after a link was down.
 *
 * A node numbers its messages, and keeps each in a backlog for each peer until that peer acknowledges it. One batch is
 * in flight to a peer at a time, and begins with the oldest message of the backlog. The receiver skips the numbers that
 * it has seen. A full backlog drops its oldest messages. The receiver then finds numbers missing, and disconnects its
 * subscribers, which is how Redis clients learn of a gap.
 *
 *     messages  stream  number of the first  age of the last dropped one, or -1  (kind  channel  text  age)…
 *
 * A long message is a sequence of *pieces*, each numbered like a message. A piece has the kind
 * `kind offset total`, and only the last one has the channel. The receiver drops a message of which a piece is missing.
 *
 * Ages are ms. They keep a message from clients that subscribed after it was published, and may have got it on another
 * node. Time in transit only makes a message seem newer, so it hides none. But a frozen link holds a batch for seconds.
 * So if a client may have subscribed in that time, the receiver acknowledges nothing, and the sender repeats the
 * messages with their present ages.
 *
 * Caveat: backlogs are in memory. If the publisher's node stops, its backlogs are lost. Only `subscribe` of
 * `connect` notices that, by `linkChanges` in STATUS.
 */

import type { NodeId } from '../../../core/raft/types.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Peers } from '../../../core/replica/peers/peer-requests.js';
import type { ArgsOf, RequestOf } from '../../../core/replica/peers/table.js';
import { MAX_PEER_REQUEST_BYTES } from '../../../core/transport/types.js';
import type { Message } from '../../../execution/commands/keyspace.js';
import { maxLimits } from '../../../execution/commands/limits.js';
import type { Count } from '../../../execution/executor/listing/matcher.js';
import { leaseClock } from '../../../shared/base/lease-clock.js';

export const maxBacklogBytes = 16 * 1024 ** 2;
/** The overhead that a backlog counts for each message. */
const overheadBytes = 256;
/** The maximum size of a batch with more than one message. It also limits a batch to 2,048 messages. */
const batchBytes = 512 * 1024;

/**
 * Messages longer than `maxUnsplitBytes` are sent in pieces of `batchBytes`. Pieces have their own backlog limit, which
 * fits two maximum-size values.
 */
const maxUnsplitBytes = 1024 ** 2;
const maxPiecesBytes = 2 * maxLimits.valueBytes + maxBacklogBytes;

/** A batch that arrives this soon after the answer to its predecessor has not been held up. */
const maxTransitMs = 50;
/** Shortens an age by what the rates of two clocks can differ. */
const minClockRatio = 0.999;

/** A message, or a piece of a long message (see the file header). */
type RelayedMessage = Omit<Message, 'kind'> & { readonly kind: string };

const sizeOf = ({ channel, text }: RelayedMessage): number => overheadBytes + channel.length + text.length;
const isPiece = ({ kind }: RelayedMessage): boolean => kind.includes(' ');

function piecesOf({ kind, channel, text }: Message): RelayedMessage[] {
  const pieces: RelayedMessage[] = [];
  for (let at = 0; at < text.length; at += batchBytes)
    pieces.push({
      kind: `${kind} ${at} ${text.length}`,
      channel: at + batchBytes < text.length ? '' : channel,
      text: text.slice(at, at + batchBytes),
    });
  return pieces;
}

interface QueuedMessage {
  readonly message: RelayedMessage;
  /** When the message was published, in monotonic ms. */
  readonly at: number;
  /** Gives a waiting publisher the number of subscribers that the peer had. Only the first call counts. */
  settle: ((count: number) => void) | undefined;
}

/** The messages that one peer has not acknowledged. Their numbers have no holes. */
class Backlog {
  /** An id that distinguishes this backlog's message numbers from earlier ones, such as before a restart. */
  readonly stream: string;
  isSending = false;
  readonly #entries = new Map<number, QueuedMessage>();
  #firstNumber = 0;
  #bytes = 0;
  #piecesBytes = 0;
  /** When the newest dropped message was published. */
  #droppedAt: number | undefined;

  constructor(stream: string) {
    this.stream = stream;
  }

  get isEmpty(): boolean {
    return this.#entries.size === 0;
  }

  add(entry: QueuedMessage): void {
    this.#entries.set(this.#firstNumber + this.#entries.size, entry);
    this.#adjustByteCounts(entry.message, 1);
    while (this.#bytes > maxBacklogBytes || this.#piecesBytes > maxPiecesBytes) this.#droppedAt = this.#shift(0).at;
  }

  #adjustByteCounts(message: RelayedMessage, sign: 1 | -1): void {
    if (isPiece(message)) this.#piecesBytes += sign * sizeOf(message);
    else this.#bytes += sign * sizeOf(message);
  }

  #shift(count: number): QueuedMessage {
    const entry = this.#entries.get(this.#firstNumber)!;
    this.#entries.delete(this.#firstNumber++);
    this.#adjustByteCounts(entry.message, -1);
    entry.settle?.(count);
    return entry;
  }

  /** Builds a request with the oldest unacknowledged messages. Also returns the first message's number. */
  batch(now: number): { readonly first: number; readonly args: RequestOf<'messages'> } {
    const first = this.#firstNumber;
    const age = (at: number | undefined): `${number}` => `${at === undefined ? -1 : Math.floor(now - at)}`;
    const messages: string[] = [];
    for (let i = 0, bytes = 0; i < this.#entries.size; i++) {
      const { message, at } = this.#entries.get(first + i)!;
      bytes += sizeOf(message);
      if (i > 0 && bytes > batchBytes) break;
      messages.push(message.kind, message.channel, message.text, age(at));
    }
    return { first, args: ['messages', this.stream, `${first}`, age(this.#droppedAt), ...messages] };
  }

  /** Removes the messages that the peer has acknowledged. Some may have been dropped already. */
  acknowledge(first: number, counts: readonly number[]): void {
    while (this.#firstNumber < first + counts.length) this.#shift(counts[this.#firstNumber - first]!);
  }

  /** Stops publishers from waiting for this peer. Their messages stay in the backlog. */
  release(): void {
    for (const entry of this.#entries.values()) {
      entry.settle?.(0);
      entry.settle = undefined;
    }
  }
}

/** The subscribers of this node. */
export interface LocalSubscribers {
  /** Returns how many subscribers got the message, which was published no later than `publishedBy`. */
  deliver(message: Message, publishedBy: number): Count;
  /** Called when messages from this member were lost. */
  missed(from: NodeId): void;
}

export class Relay {
  readonly #replica: ReplicaApi;
  readonly #peers: Peers;
  readonly #subscribers: LocalSubscribers;
  readonly #backlogs = new Map<NodeId, Backlog>();
  /** For each sender, the number of the next message to deliver. */
  readonly #nextExpectedBySender = new Map<NodeId, { readonly stream: string; readonly next: number }>();
  /** For each sender, the beginning of the message that arrives in pieces. */
  readonly #partialMessages = new Map<NodeId, string>();
  /** A clock that includes time spent suspended, so that it is comparable with message ages from other members. */
  readonly #clock: () => number;
  /** All current subscribers of this node subscribed at or after this `#clock` time. */
  #subscribersSince: number;
  #lastSubscribedAt = Number.NEGATIVE_INFINITY;
  /** For each sender, when its latest new batch arrived, and its head if this node has asked for it again. */
  readonly #lastBatches = new Map<NodeId, { readonly at: number; readonly refusedHead: string | undefined }>();

  constructor(replica: ReplicaApi, peers: Peers, subscribers: LocalSubscribers) {
    this.#replica = replica;
    this.#peers = peers;
    peers.on('messages', (args, from) => this.#receive(args, from));
    this.#subscribers = subscribers;
    this.#clock = leaseClock(replica.env.clock);
    this.#subscribersSince = this.#clock();
  }

  /** Returns the time of a subscription that begins now. */
  noteSubscription(): number {
    this.#lastSubscribedAt = this.#clock();
    return this.#lastSubscribedAt;
  }

  // Sending

  /** Resolves with the number of subscribers on each member that has answered within the request timeout. */
  async send(message: Message, at: number): Promise<readonly number[]> {
    const { env, options, roster, links } = this.#replica;
    const pieces = message.text.length > maxUnsplitBytes ? piecesOf(message) : [];
    const lastPart = pieces.pop() ?? message;
    // Drop an oversized message, which only a script can create. Every attempt to send it would close the link.
    if (sizeOf(lastPart) > MAX_PEER_REQUEST_BYTES) return [];
    const entries: QueuedMessage[] = [];
    const counts: Promise<number>[] = [];
    for (const { id } of roster.peers) {
      const backlog = this.#backlogs.get(id) ?? new Backlog(String(env.random.float()));
      this.#backlogs.set(id, backlog);
      for (const piece of pieces) backlog.add({ message: piece, at, settle: undefined });
      const entry: QueuedMessage = { message: lastPart, at, settle: undefined };
      if (links.isUp(id)) counts.push(new Promise((resolve) => (entry.settle = resolve)));
      entries.push(entry);
      backlog.add(entry);
      this.resume(id);
    }
    if (counts.length === 0) return [];
    const timer = env.timers.after(options.requestTimeoutMs, () => {
      for (const { settle } of entries) settle?.(0);
    });
    return Promise.all(counts).finally(() => timer.cancel());
  }

  /** Starts sending a peer's backlog, if the peer is reachable. */
  resume(peer: NodeId): void {
    const backlog = this.#backlogs.get(peer);
    if (!backlog || backlog.isSending || backlog.isEmpty || !this.#replica.links.isUp(peer)) return;
    backlog.isSending = true;
    void this.#drain(peer, backlog);
  }

  async #drain(peer: NodeId, backlog: Backlog): Promise<void> {
    // Wait one microtask, so that messages published together share the first batch.
    await undefined;
    while (!backlog.isEmpty && this.#replica.links.isUp(peer) && this.#backlogs.get(peer) === backlog) {
      const { first, args } = backlog.batch(this.#replica.env.clock.monotonic());
      const counts = await this.#peers.askUntilAnswered(peer, args);
      if (counts !== undefined) backlog.acknowledge(first, counts);
    }
    backlog.release();
    backlog.isSending = false;
  }

  /** Drops the backlogs of former members, and sends the others. Called every second. */
  tick(): void {
    const { peers } = this.#replica.roster;
    for (const peer of this.#backlogs.keys()) {
      if (peers.some(({ id }) => id === peer)) this.resume(peer);
      else this.#backlogs.delete(peer);
    }
  }

  // Receiving

  /** Answers a batch with the number of subscribers for each message. */
  #receive([stream, firstText, ageText, ...args]: ArgsOf<'messages'>, from: NodeId): Promise<number[]> {
    const [first, droppedAge] = [Number(firstText), Number(ageText)];
    const now = this.#clock();
    const senderPosition = this.#nextExpectedBySender.get(from);
    const next = senderPosition?.stream === stream ? senderPosition.next : 0;
    if (first >= next && this.#asksAgain(from, `${stream} ${first} ${args[3]}`, now)) return Promise.resolve([]);
    if (first > next) this.#partialMessages.delete(from);
    if (first > next && droppedAge >= 0 && now - droppedAge >= this.#subscribersSince) {
      this.#subscribersSince = now;
      this.#subscribers.missed(from);
    }
    const counts: Count[] = [];
    for (let at = 0; at < args.length; at += 4) {
      const publishedBy = now - minClockRatio * Number(args[at + 3]);
      const shouldDeliver = first + counts.length >= next && publishedBy >= this.#subscribersSince;
      const message =
        shouldDeliver && this.#reassemble({ kind: args[at]!, channel: args[at + 1]!, text: args[at + 2]! }, from);
      counts.push(message ? this.#subscribers.deliver(message, publishedBy) : 0);
    }
    this.#nextExpectedBySender.set(from, { stream, next: Math.max(next, first + counts.length) });
    return Promise.all(counts);
  }

  /** Whether a batch's ages may be outdated. It was built after the previous one had arrived, unless it is its copy. */
  #asksAgain(from: NodeId, head: string, now: number): boolean {
    const { at = Number.NEGATIVE_INFINITY, refusedHead } = this.#lastBatches.get(from) ?? {};
    if (head === refusedHead) return true;
    // The repeated batch is taken in any case, so that a distant member's messages arrive while clients subscribe.
    const asks = refusedHead === undefined && this.#lastSubscribedAt > at && now - at > maxTransitMs;
    this.#lastBatches.set(from, { at: now, refusedHead: asks ? head : undefined });
    return asks;
  }

  /** Reassembles pieces. Returns the message once it is complete. */
  #reassemble(relayedMessage: RelayedMessage, from: NodeId): Message | undefined {
    const partialText = this.#partialMessages.get(from) ?? '';
    this.#partialMessages.delete(from);
    if (!isPiece(relayedMessage)) return relayedMessage as Message;
    const [kind, offset, total] = relayedMessage.kind.split(' ');
    if (offset !== '0' && partialText.length !== Number(offset)) return undefined;
    const text = offset === '0' ? relayedMessage.text : partialText + relayedMessage.text;
    if (text.length === Number(total)) return { kind: kind as Message['kind'], channel: relayedMessage.channel, text };
    this.#partialMessages.set(from, text);
    return undefined;
  }
}

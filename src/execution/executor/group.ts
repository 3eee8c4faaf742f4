/**
 * A group: consecutive requests of a run whose calls can share a batch. Their PUBLISH commands stay on this node,
 * because the leader would have to stop its round to count subscribers.
 *
 * Invariants: a message is published only after all earlier calls are decided, and in the order of their
 * requests. A transaction publishes only if it has taken effect.
 *
 * Caveat: a later write of the group can become visible before an earlier message.
 */

import { Failure, type Reply } from '../commands/replies/reply.js';
import { commandNamed } from '../commands/table/lookup.js';
import type { CallHost } from './call-queue.js';
import { CallQueue, type DecidedReplies, noneDecided } from './call-queue.js';
import { type Args, blockingKeysOf, callOf } from './calls.js';
import type { Client, Submitted } from './client.js';
import { isTransaction, pipelinedExecOf, type ReplySlot } from './exec.js';
import { asRedisCall } from './line-forms.js';
import { listings } from './listing/listing.js';
import { publishFor } from './messages.js';
import { type Bytes, encodeReply, execReply, hasTakenEffect, isArgs } from './replies.js';
import { type Call, partsOf } from './request.js';
import type { Scripts } from './scripts/scripts.js';
import { blockingAcquisition } from './waiting/lock-waiters.js';

export interface GroupHost extends CallHost {
  readonly scripts: Scripts;
}

/** One request of a group: a key command, a PUBLISH, or a transaction that may contain both. */
interface Item {
  readonly call: Call | undefined;
  readonly messages: readonly Args[];
  /** The layout of the EXEC reply. Set only for a transaction. */
  readonly places: readonly ReplySlot[] | undefined;
}

const noMessages: readonly Args[] = [];

/** Whether a command lists keys. Such commands can be long, so they run in time slices instead of as one call. */
function isListing({ replica }: GroupHost, { identity }: Client, name: string): boolean {
  return name === 'dbsize' ? replica.users.permissionsOf(identity) !== 'all' : Object.hasOwn(listings, name);
}

/** Converts a request to a group item. Returns undefined if the request cannot be grouped. */
function itemOf(executor: GroupHost, client: Client, request: Submitted, isWholeRun: boolean): Item | undefined {
  const { name, needs } = commandNamed(request.args[0]!)!;
  if (needs === 'publish') return { call: undefined, messages: [request.args], places: undefined };
  if ((name === 'exec' && isWholeRun) || (!request.sequenced && isListing(executor, client, name))) return undefined;
  if (name === 'acquire' && blockingAcquisition(request.args)) return undefined;
  // These requests may have to be refused: see `flushRefusal`.
  if (client.wasSelectRefused && (name === 'flushdb' || isTransaction(name))) return undefined;
  if (isTransaction(name)) {
    const exec = pipelinedExecOf(request, executor.scripts, client.database);
    if (exec instanceof Failure) return undefined;
    return { call: exec.call, messages: exec.places.filter(isArgs), places: exec.places };
  }
  const call = callOf(request, executor.scripts, client.database);
  if (call instanceof Failure) return undefined;
  return { call: asRedisCall(name, call), messages: noMessages, places: undefined };
}

/** Whether a call may publish messages or keyspace events, which would overtake earlier messages of its group. */
const mayPublish = ({ limits }: GroupHost, { program }: Call): boolean =>
  limits.eventClasses !== '' || partsOf(program).some((part) => 'source' in part);

/** Builds the group that starts at `requests[first]`. Returns undefined if that request cannot be grouped. */
export function groupFrom(
  executor: GroupHost,
  client: Client,
  requests: readonly Submitted[],
  first: number,
): Group | undefined {
  const items: Item[] = [];
  let hasMessages = false;
  for (let at = first; at < requests.length; at++) {
    const request = requests[at]!;
    if (request.packed && at > first) break;
    const item = itemOf(executor, client, request, requests.length === 1);
    if (!item || (hasMessages && item.call && mayPublish(executor, item.call))) break;
    items.push(item);
    hasMessages ||= item.messages.length > 0;
    if (request.packed) break;
  }
  // End the group at a blocking command. A stopping node disconnects there, and the client resends later commands.
  const blockingIndex = hasMessages ? items.findIndex(({ call }) => call && blockingKeysOf(call)) : -1;
  if (blockingIndex >= 0) items.length = blockingIndex + 1;
  return items.length > 0 ? new Group(executor, client, items) : undefined;
}

export class Group {
  readonly #executor: GroupHost;
  readonly #client: Client;
  /** The requests that have no reply yet. */
  readonly #items: Item[];
  readonly #queue: CallQueue;

  constructor(executor: GroupHost, client: Client, items: Item[]) {
    this.#executor = executor;
    this.#client = client;
    this.#items = items;
    const calls: Call[] = [];
    for (const { call } of items) if (call) calls.push(call);
    // Request unencoded replies if a transaction has PUBLISH replies that must be merged into its reply.
    const needsValues = items.some(({ call, messages }) => call && messages.length > 0);
    this.#queue = new CallQueue(executor, client, calls, needsValues ? undefined : client);
  }

  get isDone(): boolean {
    return this.#items.length === 0;
  }

  /** Resolves with the next replies, which may be none, or with undefined if the connection was closed. */
  async advance(): Promise<readonly Bytes[] | undefined> {
    const decidedReplies = this.#items[0]!.call ? await this.#queue.advance() : noneDecided;
    if (!decidedReplies) return undefined;
    const { replies, isEncoded } = decidedReplies;
    const items = this.#takeDecided(replies.length);
    return isEncoded && items.length === replies.length
      ? (replies as readonly Bytes[])
      : this.#finish(items, decidedReplies);
  }

  /** Removes the items before the first call that is not decided. */
  #takeDecided(decidedCalls: number): Item[] {
    let calls = 0;
    const end = this.#items.findIndex(({ call }) => call && ++calls > decidedCalls);
    return this.#items.splice(0, end < 0 ? this.#items.length : end);
  }

  /** Publishes the messages of decided items, and encodes their replies. */
  async #finish(items: readonly Item[], { replies, isEncoded }: DecidedReplies): Promise<Bytes[]> {
    const [executor, client] = [this.#executor, this.#client];
    let nextReplyIndex = 0;
    const outcomes = items.map(({ call }) => (call ? (replies[nextReplyIndex++] as Reply) : []));
    const messages = items.flatMap((item, at) => (hasTakenEffect(outcomes[at]!) ? item.messages : []));
    const subscriberCounts = await publishFor(executor, client, messages);
    const withCount = (place: ReplySlot): ReplySlot => (isArgs(place) ? subscriberCounts.get(place) : place);
    const encodedReplies: Bytes[] = [];
    for (const [at, { call, messages, places }] of items.entries()) {
      const outcome = outcomes[at] as Reply;
      if (call && isEncoded) encodedReplies.push(outcome as Bytes);
      else if (places) encodedReplies.push(await execReply(executor, client, places.map(withCount), outcome));
      else encodedReplies.push(encodeReply(client, call ? outcome : subscriberCounts.get(messages[0]!)!));
    }
    return encodedReplies;
  }
}

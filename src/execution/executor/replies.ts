/** Encodes replies on the node that received the request. */

import type { ReplicaApi } from '../../core/replica/api.js';
import type { Sequenced } from '../../core/store/store.js';
import type { Limits } from '../commands/limits.js';
import { ChunkWriter } from '../commands/replies/chunks.js';
import { execTooLong } from '../commands/replies/limit.js';
import { type Encoding, encodeFor } from '../commands/replies/line-reply.js';
import { encode, Failure, LongReply, Ready, type Reply, sizeOf } from '../commands/replies/reply.js';
import type { Args } from './calls.js';
import type { Client } from './client.js';
import { Undecided } from './errors.js';
import type { ReplySlot } from './exec.js';
import type { Forwarder } from './forwarder.js';
import type { InternalErrors } from './internal-errors.js';
import { type Replies, splitReplies } from './long/bulk.js';
import { isMessage, publishBatchSize } from './messages.js';
import { pause } from './pause.js';
import { noWrites, RepeatedReply } from './request.js';
import type { Server } from './server.js';

interface Dependencies {
  readonly forwarder: Forwarder;
  readonly internalErrors: InternalErrors;
  readonly limits: Limits;
  readonly replica: ReplicaApi;
  readonly server: Server;
}

/** The node yields after this many bytes of an EXEC reply. Each command counts as `commandOverheadBytes` extra. */
const bytesPerSlice = 256 * 1024;
const commandOverheadBytes = 64;

/** The bytes of a reply. */
export type Bytes = string | LongReply;

export function encodeReply(encoding: Encoding, reply: Reply): Bytes {
  if (reply instanceof LongReply) return reply;
  return reply instanceof RepeatedReply ? `${reply.text}\n` : encodeFor(encoding, reply);
}

/** Encodes a reply that this node has decided. A retry session stores it, so that a late duplicate gets it too. */
export async function replyWithoutEffects(
  executor: Dependencies,
  client: Client,
  reply: Reply,
  sequenced: Sequenced | undefined,
): Promise<Bytes> {
  if (!sequenced) return encodeReply(client, reply);
  const { forwarder, internalErrors } = executor;
  const sessionReply = await forwarder.commit({ ...noWrites, sequenced }, reply, client).catch(internalErrors.toReply);
  return encodeReply(client, sessionReply!);
}

/**
 * Whether an EXEC is known to have taken effect. That includes an UNKNOWN error from the leader or a worker thread,
 * which means that only the reply was too long.
 */
export const hasTakenEffect = (reply: Reply): boolean =>
  reply instanceof Failure ? reply.code === 'UNKNOWN' && !(reply instanceof Undecided) : !(reply instanceof Ready);

/** Runs the commands of an EXEC that the node answers, and merges their replies with the reply to its call. */
export async function execReply(
  executor: Dependencies,
  client: Client,
  places: readonly ReplySlot[],
  reply: Reply,
): Promise<Bytes> {
  // A worker thread returns the replies already encoded.
  if (typeof reply === 'string' || reply instanceof LongReply)
    return mergeLocalReplies(executor, client, places, splitReplies(reply));
  if (Array.isArray(reply)) return mergeLocalReplies(executor, client, places, toReplies(reply));
  if (hasTakenEffect(reply)) await mergeLocalReplies(executor, client, places, toReplies([]));
  return encodeReply(client, reply);
}

async function mergeLocalReplies(
  executor: Dependencies,
  client: Client,
  places: readonly ReplySlot[],
  replies: Replies,
): Promise<Bytes> {
  const answer = (args: Args) => executor.server.executeRequest(client, args);
  let { bytes } = replies;
  let bytesSincePause = 0;
  const { replyBytes } = executor.limits;
  const writer = new ChunkWriter();
  writer.text(`*${places.length}\r\n`);
  const localReplies: Reply[] = [];
  for (let i = 0; i < places.length; i++) {
    const place = places[i];
    const isNodeCommand = isArgs(place);
    // Run node commands even if the reply is already too long: the EXEC has taken effect, so its PUBLISH must too.
    if (isNodeCommand && localReplies.length === 0)
      localReplies.push(...(await Promise.all(commandGroupAt(places, i).map(answer))));
    const reply = isNodeCommand ? localReplies.shift()! : (place ?? replies.each.next().value ?? null);
    const localReplyBytes = isNodeCommand ? sizeOf(reply) : 0;
    bytes += localReplyBytes;
    // A queued HELLO may have changed the RESP version.
    if (bytes <= replyBytes) writer.reply(reply, client.version === 3);
    bytesSincePause += commandOverheadBytes + localReplyBytes;
    if (bytesSincePause < bytesPerSlice) continue;
    await pause(executor.replica);
    bytesSincePause = 0;
  }
  return bytes > replyBytes ? encode(execTooLong(replyBytes), false) : writer.finish();
}

const toReplies = (replies: readonly Reply[]): Replies => ({ bytes: sizeOf(replies), each: replies.values() });

export const isArgs = (place: ReplySlot): place is Args => Array.isArray(place);

/** The command at `first` and, if it is a PUBLISH, the PUBLISH commands directly after it. */
function commandGroupAt(places: readonly ReplySlot[], first: number): readonly Args[] {
  const isPublish = (place: ReplySlot): boolean => isArgs(place) && isMessage(place);
  let end = first + 1;
  while (end - first < publishBatchSize && isPublish(places[end - 1]) && isPublish(places[end])) end++;
  return places.slice(first, end) as Args[];
}

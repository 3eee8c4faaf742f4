/**
 * A *bulk* request has too many arguments or bytes for the node's own thread (src/core/store/packed-args.ts), which
 * therefore sees only the beginning of its program. It runs on a worker thread. Arguments and replies are transferred
 * as byte blocks, because an object for each would cost the main thread as much as running the request.
 */

import { type ArgStream, PackedArgs } from '../../../core/store/packed-args.js';
import { ChunkWriter } from '../../commands/replies/chunks.js';
import { encode, LongReply, Ready, type Reply, shortReplyBytes, sizeOf } from '../../commands/replies/reply.js';
import { Reader, Writer } from '../../commands/replies/wire.js';
import type { Script } from '../../commands/scripts/run.js';
import { commandNamed } from '../../commands/table/lookup.js';
import type { Part, Program } from '../run-request.js';

export interface Bulk {
  readonly packed: readonly Uint8Array[];
  /** The number of arguments in `packed`. */
  readonly count: number;
  /** EXEC only: for each queued command, 1 if it is a part of the program. */
  readonly isPart?: Uint8Array;
  /** The sources of the scripts that the request names by digest. */
  readonly sources: ReadonlyMap<string, string>;
}

/** Builds the script of an EVAL-like command whose key count is already validated. */
export function scriptIn(name: string, args: readonly string[], source: string, digest?: string): Script {
  const argsAt = 3 + Number(args[2]);
  const [isReadOnly, isFunction] = [name.endsWith('_ro'), name.startsWith('fcall')];
  return { source, keys: args.slice(3, argsAt), args: args.slice(argsAt), isReadOnly, isFunction, digest };
}

/** The number of arguments of the next queued command of an EXEC (assembly/front/redis/hosted.ts). */
export function queuedLength(stream: ArgStream): number {
  const arg = stream.take(1)[0]!;
  return arg.charCodeAt(0) | (arg.charCodeAt(1) << 8) | (arg.charCodeAt(2) << 16) | (arg.charCodeAt(3) << 24);
}

export function programOf({ packed, isPart, sources }: Bulk): Program {
  const stream = new PackedArgs(packed);
  const partOf = (args: readonly string[]): Part => {
    const { name, needs } = commandNamed(args[0]!)!;
    if (needs !== 'script') return args;
    return scriptIn(name, args, name.startsWith('evalsha') ? sources.get(args[1]!.toLowerCase())! : args[1]!);
  };
  if (!isPart) return partOf(stream.take(Infinity));
  const parts: Part[] = [];
  stream.skip(2);
  for (let at = 0; !stream.isDone; at++) {
    if (isPart[at]) parts.push(partOf(stream.take(queuedLength(stream))));
    else stream.skip(queuedLength(stream));
  }
  return { kind: 'exec', parts };
}

/** The replies to an EXEC's commands, and their total size according to `sizeOf`. */
export interface Replies {
  readonly bytes: number;
  readonly each: Iterator<Reply, undefined>;
}

/** Joins an EXEC's replies. Short replies are encoded in both RESP versions, as a queued HELLO may switch versions. */
export function joinReplies(replies: readonly Reply[], isResp3: boolean): string | LongReply {
  const bytes = sizeOf(replies);
  if (bytes > shortReplyBytes) return joinLong(replies, isResp3);
  const writer = new Writer();
  writer.number(bytes);
  for (const reply of replies) {
    const [resp2Text, resp3Text] = [encode(reply, false), encode(reply, true)];
    writer.text(resp2Text);
    writer.text(resp3Text === resp2Text ? '' : resp3Text);
  }
  return writer.content;
}

function joinLong(replies: readonly Reply[], isResp3: boolean): LongReply {
  const writer = new ChunkWriter();
  const lengths = Uint32Array.from(replies, (reply) => {
    const bytesBefore = writer.bytes;
    writer.reply(reply, isResp3);
    return writer.bytes - bytesBefore;
  });
  return writer.finish(lengths) as LongReply;
}

function* splitLong({ chunks, lengths }: LongReply): Generator<Reply, undefined> {
  let [chunkIndex, at] = [0, 0];
  for (let remainingBytes of lengths!) {
    const pieces: Uint8Array[] = [];
    while (remainingBytes > 0) {
      const piece = chunks[chunkIndex]!.subarray(at, at + remainingBytes);
      pieces.push(piece);
      remainingBytes -= piece.length;
      at += piece.length;
      if (at === chunks[chunkIndex]!.length) [chunkIndex, at] = [chunkIndex + 1, 0];
    }
    yield new LongReply(pieces);
  }
}

export function splitReplies(joinedReplies: string | LongReply): Replies {
  // The worker thread has already checked the size.
  if (joinedReplies instanceof LongReply) return { bytes: 0, each: splitLong(joinedReplies) };
  const reader = new Reader(joinedReplies);
  function* each(): Generator<Reply, undefined> {
    while (!reader.isDone) {
      const resp2Text = reader.text();
      yield new Ready(resp2Text, reader.text() || resp2Text);
    }
  }
  return { bytes: reader.number(), each: each() };
}

/** What a connection hands to the node: a run of requests (assembly/front/redis/runs.ts), and where it is answered. */

import type { Env } from '../../env/env.js';
import { redisRows } from '../../protocol/redis-commands.js';
import { isExecutable } from '../../protocol/redis-row.js';
import { type Packed, PackedWords, takeInSlices } from '../../store/packed-words.js';
import type { Sequenced } from '../../store/store.js';
import { type Client, isSubscriber } from './client.js';

export type { Sequenced };

/**
 * A request of a client. The kernel has checked its name, the number of its words, their length against the limit of
 * a value, and the user's permissions. EXEC is one request, with its queued commands (assembly/front/redis/hosted.ts).
 */
export interface Submitted {
  /** Bytes as Latin-1 text. With `packed`, only the first word. */
  readonly words: readonly string[];
  readonly sequenced?: Sequenced | undefined;
  readonly packed?: Packed | undefined;
}

/** The requests of one connection in one drain of the store: at least one. */
export interface SubmittedRun {
  readonly client: Client;
  readonly requests: Submitted[];
}

/** Replies are bytes as Latin-1 text. */
export interface RunHost {
  readonly env: Env;
  readonly connections: { isGone(client: Client): boolean };
  /** Runs requests on keys in their order. Resolves with all replies. */
  execute(client: Client, requests: readonly Submitted[]): Promise<string>;
  /** Answers a command about the connection, the server or subscriptions. */
  redisReply(client: Client, words: readonly string[]): string | Promise<string>;
}

/** The replies to a run. Its first request tells where it is answered. */
export function answerRun(host: RunHost, { client, requests }: SubmittedRun): string | Promise<string> {
  const row = redisRows.get(requests[0]!.words[0]!.toLowerCase())!;
  if ((isExecutable(row) || row.name === 'exec') && !isSubscriber(client)) return host.execute(client, requests);
  // Messages leave in order, and their round trips to the other nodes overlap.
  const replies = requests.map(({ words, packed }) =>
    packed ? answerPacked(host, client, packed) : host.redisReply(client, words),
  );
  return replies.length === 1 ? replies[0]! : Promise.all(replies).then((all) => all.join(''));
}

async function answerPacked(host: RunHost, client: Client, { bytes }: Packed): Promise<string> {
  const pause = () => new Promise<void>((resolve) => host.env.timers.defer(resolve));
  const words = await takeInSlices(new PackedWords(bytes), pause);
  // A connection that has ended meanwhile has been forgotten, and must leave no subscription behind.
  return host.connections.isGone(client) ? '' : host.redisReply(client, words);
}

/** What a connection hands to the node: a run of requests (assembly/front/redis/runs.ts), and where it is answered. */

import type { Submitted } from '../../executor/client.js';
import { type Client, isSubscriber } from '../../executor/client.js';
import { redisRows } from '../../protocol/redis-commands.js';
import { isExecutable } from '../../protocol/redis-row.js';
import { type Packed, PackedWords, takeInSlices } from '../../store/packed-words.js';
import type { Node } from '../node.js';

/** The requests of one connection in one drain of the store: at least one. */
export interface SubmittedRun {
  readonly client: Client;
  readonly requests: Submitted[];
}

/** The replies to a run. Its first request tells where it is answered. */
export function answerRun(node: Node, { client, requests }: SubmittedRun): string | Promise<string> {
  const row = redisRows.get(requests[0]!.args[0]!.toLowerCase())!;
  if ((isExecutable(row) || row.name === 'exec') && !isSubscriber(client)) return node.execute(client, requests);
  // Messages leave in order, and their round trips to the other nodes overlap.
  const replies = requests.map(({ args, packed }) =>
    packed ? answerPacked(node, client, packed) : node.redisReply(client, args),
  );
  return replies.length === 1 ? replies[0]! : Promise.all(replies).then((all) => all.join(''));
}

async function answerPacked(node: Node, client: Client, { bytes }: Packed): Promise<string> {
  const pause = () => new Promise<void>((resolve) => node.env.timers.defer(resolve));
  const args = await takeInSlices(new PackedWords(bytes), pause);
  // A connection that has ended meanwhile has been forgotten, and must leave no subscription behind.
  return node.connections.isGone(client) ? '' : node.redisReply(client, args);
}

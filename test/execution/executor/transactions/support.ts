import type { SimClient } from '../../../../src/testing/sim/client.js';
import { Queues } from '../../commands/collections/queues.js';

/** Sends lines as one pipeline, and resolves with their replies. */
export type Pipeline = ((...lines: readonly string[]) => Promise<string[]>) & { readonly client: SimClient };

export function pipelineOn(client: SimClient): Pipeline {
  client.patienceMs = 600_000;
  const send = async (...lines: readonly string[]): Promise<string[]> => {
    const replies: (string | undefined)[] = [];
    for (const line of lines.slice(0, -1)) client.send(line, (reply) => void replies.push(reply));
    const last = await client.ask(lines.at(-1)!, 600_000);
    return [...replies, last].map((reply) => reply ?? 'closed');
  };
  return Object.assign(send, { client });
}

/** Three nodes, with a client on each follower. */
export async function start(...given: Parameters<typeof Queues.start>) {
  const cluster = await Queues.start(...given);
  const open = (id = 2): Pipeline => pipelineOn(cluster.client(cluster.node(id), 'line'));
  return { cluster, open, a: open(2), b: open(3) };
}

export const withWrites = (...writes: readonly string[]): string =>
  `WITH ${writes.map((write) => `${write.split(' ').length} ${write}`).join(' ')}`;

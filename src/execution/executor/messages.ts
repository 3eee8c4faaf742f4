/** Publishes the Pub/Sub messages of scripts and pipelines. */

import type { ReplicaApi } from '../../core/replica/api.js';
import type { Failure } from '../commands/replies/reply.js';
import { commandNamed } from '../commands/table/lookup.js';
import type { Args } from './calls.js';
import type { Client } from './client.js';
import { pause } from './pause.js';
import { permissionsRevoked } from './run-request.js';
import type { Server } from './server.js';
import { denialOfProgram } from './slice.js';

interface Dependencies {
  readonly replica: ReplicaApi;
  readonly server: Server;
}

/** Maximum messages that share a round trip to the other members. */
export const publishBatchSize = 256;

/** Whether a command is PUBLISH or SPUBLISH. */
export const isMessage = (args: Args): boolean => commandNamed(args[0]!)!.needs === 'publish';

/** Calls `publish` for each message in order, and lets the round trips overlap. */
export async function publishInOrder<T>(
  { replica }: Dependencies,
  messages: Iterable<T>,
  publish: (message: T) => unknown,
): Promise<void> {
  const pendingPublishes: unknown[] = [];
  for (const message of messages) {
    if (pendingPublishes.length === publishBatchSize) {
      await Promise.all(pendingPublishes.splice(0));
      // Yield explicitly, because on a single node publishing never waits for I/O.
      await pause(replica);
    }
    pendingPublishes.push(publish(message));
  }
  await Promise.all(pendingPublishes);
}

/** Runs a client's PUBLISH and SPUBLISH commands, and returns the reply to each. */
export async function publishFor(
  executor: Dependencies,
  client: Client,
  commands: readonly Args[],
): Promise<Map<Args, number | Failure>> {
  const { replica, server } = executor;
  const replies = new Map<Args, number | Failure>();
  await publishInOrder(executor, commands, async (args) => {
    // Check permissions again, because they may have changed while an earlier command was blocked.
    const isRevoked = denialOfProgram(args, replica.users.permissionsOf(client.identity));
    replies.set(
      args,
      isRevoked ? permissionsRevoked : ((await server.executeRequest(client, args)) as number | Failure),
    );
  });
  return replies;
}

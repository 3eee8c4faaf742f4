/** A command that the server answers is a function from its arguments to a reply; subcommands are a table of those. */

import type { NodeOptions } from '../../../core/config/options.js';
import type { ReplicaApi } from '../../../core/replica/api.js';
import type { Application } from '../../../core/replica/application.js';
import { Failure, type Reply } from '../../../execution/commands/replies/reply.js';
import { subcommandNamed, subcommandOf } from '../../../execution/commands/table/lookup.js';
import type { Client } from '../../../execution/executor/client.js';
import type { Executor } from '../../../execution/executor/executor.js';
import type { Env } from '../../../shared/env/env.js';
import type { ClusterRequest } from '../../../shared/protocol/cluster.js';
import { commandDenial, mayRunSubcommand } from '../../../shared/protocol/permissions.js';
import type { RedisCommand } from '../../../shared/protocol/redis-row.js';
import type { Connections } from '../clients/connections.js';
import type { Databases } from '../databases.js';
import type { Notifications } from '../notifications/notifications.js';
import type { Tracking } from '../notifications/tracking.js';
import type { PubSub } from '../pubsub/pubsub.js';
import type { DenialLog } from '../users/denial-log.js';
import type { Journal } from '../users/journal.js';
import type { Logins } from '../users/logins.js';
import type { Statistics } from './statistics.js';

/** What the handlers of server commands need from the node. */
export interface CommandHost {
  readonly caches: Application['caches'];
  readonly connections: Connections;
  readonly databases: Databases;
  readonly denials: DenialLog;
  readonly env: Env;
  readonly executor: Executor;
  readonly journal: Journal;
  readonly logins: Logins;
  readonly notifications: Notifications;
  readonly isolation: { readonly isIsolated: boolean };
  readonly options: NodeOptions;
  readonly pubsub: PubSub;
  readonly replica: ReplicaApi;
  readonly statistics: Statistics;
  readonly tracking: Tracking;
  answerRequest(line: string, answer: (line: string) => void): void;
  statusReply(): string;
  askLeader(request: ClusterRequest, timeoutMs: number): Promise<string>;
}

/** The context that a command handler gets. */
export interface Request {
  readonly node: CommandHost;
  readonly client: Client;
  readonly args: readonly string[];
  readonly isInExec?: boolean;
  /** Sends the first bytes of the reply immediately. Undefined inside EXEC and scripts. */
  readonly writeAhead?: (bytes: string) => void;
}
export type Handler = (request: Request) => Reply | Promise<Reply>;

export type Subcommands = Readonly<Record<string, Handler>>;

export function subcommand(table: Subcommands, request: Request): Reply | Promise<Reply> {
  const handlerOrError = subcommandOf(table, request.args);
  if (handlerOrError instanceof Failure) return handlerOrError;
  const row = subcommandNamed(request.args)!;
  if (isStillAllowed(request, row)) return handlerOrError(request);
  const { name } = row;
  request.node.denials.add(request.client, commandDenial(name), request.isInExec ? 'multi' : 'toplevel');
  return new Failure(`NOPERM this user has no permissions to run the '${name}' command`);
}

/** Wraps subcommand handlers so that a thrown Failure becomes their reply. */
export function answeringFailures(table: Readonly<Record<string, (request: Request) => Promise<Reply>>>): Subcommands {
  const asReply = (error: unknown) => (error instanceof Failure ? error : Promise.reject(error));
  return Object.fromEntries(
    Object.entries(table).map(([name, handler]) => [name, (request: Request) => handler(request).catch(asReply)]),
  );
}

/** Rechecks a command's permission, because an earlier command in its transaction may have changed the user. */
function isStillAllowed({ node, client }: Request, row: RedisCommand): boolean {
  if (row.needs === 'nothing') return true;
  const permissions = node.replica.users.permissionsOf(client.identity);
  return permissions === 'all' || (permissions !== 'none' && mayRunSubcommand(permissions, row));
}

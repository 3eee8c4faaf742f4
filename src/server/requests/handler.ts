/** A command that the server answers is a function from its arguments to a reply; subcommands are a table of those. */

import { Failure, type Reply } from '../../commands/replies/reply.js';
import { redisVersion, subcommandNamed, subcommandOf } from '../../commands/table/lookup.js';
import type { Client } from '../../executor/client.js';
import { REDIS_7_4_VERSION } from '../../protocol/data-versions.js';
import { demands, type Need } from '../../protocol/needs.js';
import { commandDenial, mayRun } from '../../protocol/permissions.js';
import type { Node } from '../node.js';

/** What a command can use. */
export interface Request {
  readonly node: Node;
  readonly client: Client;
  readonly args: readonly string[];
  readonly isInExec?: boolean;
  /** Sends the first bytes of the reply now. A command in an EXEC or a script cannot. */
  readonly writeAhead?: (bytes: string) => void;
}
export type Handler = (request: Request) => Reply | Promise<Reply>;

/** A node that has just started expects the data version of its peers: clients decide once, when they connect. */
export const announcedVersion = ({ replica: { versions } }: Node): string =>
  redisVersion(versions.active >= REDIS_7_4_VERSION || (versions.isCatchingUp && versions.mayReach(REDIS_7_4_VERSION)));

export type Subcommands = Readonly<Record<string, Handler>>;

export function subcommand(table: Subcommands, request: Request): Reply | Promise<Reply> {
  const found = subcommandOf(table, request.args);
  if (found instanceof Failure) return found;
  const { name, needs } = subcommandNamed(request.args)!;
  if (needs === 'nothing' || isAllowed(request, name, needs)) return found(request);
  request.node.denials.add(request.client, commandDenial(name), request.isInExec ? 'multi' : 'toplevel');
  return new Failure(`NOPERM this user has no permissions to run the '${name}' command`);
}

/** Subcommands whose rejection with a Failure is their reply. */
export function answeringFailures(table: Readonly<Record<string, (request: Request) => Promise<Reply>>>): Subcommands {
  const asReply = (error: unknown) => (error instanceof Failure ? error : Promise.reject(error));
  return Object.fromEntries(
    Object.entries(table).map(([name, handler]) => [name, (request: Request) => handler(request).catch(asReply)]),
  );
}

function isAllowed({ node, client }: Request, name: string, need: Need): boolean {
  const permissions = node.replica.users.permissionsOf(client.identity);
  return permissions === 'all' || (permissions !== 'none' && mayRun(permissions, name, demands[need].category));
}

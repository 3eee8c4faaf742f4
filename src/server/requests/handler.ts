/** A command that the server answers is a function from its arguments to a reply; subcommands are a table of those. */

import { Failure, type Reply } from '../../commands/replies/reply.js';
import { subcommandNamed, subcommandOf } from '../../commands/table/lookup.js';
import type { Client } from '../../executor/client.js';
import { categories } from '../../protocol/needs.js';
import type { Node } from '../node.js';

/** What a command can use. */
export interface Request {
  readonly node: Node;
  readonly client: Client;
  readonly args: readonly string[];
  /** Sends the first bytes of the reply now. A command in an EXEC or a script cannot. */
  readonly writeAhead?: (bytes: string) => void;
}
export type Handler = (request: Request) => Reply | Promise<Reply>;

export type Subcommands = Readonly<Record<string, Handler>>;

export function subcommand(table: Subcommands, request: Request): Reply | Promise<Reply> {
  const found = subcommandOf(table, request.args);
  if (found instanceof Failure) return found;
  const { name, needs } = subcommandNamed(request.args)!;
  if (needs !== 'admin' || isAdministrator(request)) return found(request);
  return new Failure(`NOPERM this user has no permissions to run the '${name}' command`);
}

function isAdministrator({ node, client }: Request): boolean {
  const permissions = node.replica.users.permissionsOf(client.identity);
  return permissions === 'all' || (permissions !== 'none' && (permissions.categories & categories.admin) !== 0);
}

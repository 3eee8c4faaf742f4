/** The subcommands that enter the audit trail (src/execution/executor/activity/audit.ts). */

import { Failure, type Reply } from '../../../execution/commands/replies/reply.js';
import { subcommandNamed } from '../../../execution/commands/table/lookup.js';
import { outcomeOf } from '../../../execution/executor/activity/audit.js';
import type { Request } from './handler.js';

/** Selects the arguments to log for a successful command. A failed command's arguments could contain a password. */
const publicArgs: Readonly<Record<string, (args: readonly string[], reply: Reply) => readonly string[]>> = {
  'config|set': (args) => args.filter((_, at) => at % 2 === 0),
  'client|kill': (args) => args,
  'function|load': (_, library) => [String(library)],
  'function|delete': (args) => args,
  'function|restore': (args) => args.slice(1),
  'function|flush': () => [],
  'script|flush': () => [],
};

/** A handler that commits an entry records its log index here. */
export const entryIndexes = new WeakMap<Request, number | undefined>();

const quoted = (arg: string): string => (/^[\w.:[\]-]+$/.test(arg) ? arg : JSON.stringify(arg));

/** Passes a reply on, and logs the command if it is audited. Denials have their own event, which is rate-limited. */
export function audited(request: Request, answer: Reply | Promise<Reply>): Reply | Promise<Reply> {
  const { node, client, args } = request;
  const name = subcommandNamed(args)?.name ?? '';
  const select = publicArgs[name];
  if (!select || (answer instanceof Failure && answer.code === 'NOPERM')) return answer;
  const log = (reply: Reply): Reply => {
    const loggedArgs = reply instanceof Failure ? [] : select(args.slice(2), reply);
    const command = [...name.toUpperCase().split('|'), ...loggedArgs.map(quoted)].join(' ');
    node.executor.audit.log(client, command, outcomeOf(reply), entryIndexes.get(request));
    return reply;
  };
  return answer instanceof Promise ? answer.then(log) : log(answer);
}

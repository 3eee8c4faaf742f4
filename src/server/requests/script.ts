/** The command SCRIPT. */

import { Failure, ok, type Reply } from '../../commands/replies/reply.js';
import { overrun, problemOf } from '../../commands/scripts/run.js';
import { subcommandOf } from '../../commands/table/lookup.js';
import { sha1 } from '../../env/sha1.js';
import { inSlices } from '../../executor/pause.js';
import { shortBudget } from '../../executor/run-request.js';
import type { Request } from './handler.js';

export const scriptSubcommands = {
  exists: { arity: -3 },
  load: { arity: 3 },
  flush: { arity: -2 },
  kill: { arity: 2 },
} as const;

export function script(request: Request): Promise<Reply> {
  return answer(request).catch((error) => (error instanceof Failure ? error : Promise.reject(error)));
}

async function answer({ node, args }: Request): Promise<Reply> {
  const { scripts, longRequests } = node.executor;
  const found = subcommandOf(scriptSubcommands, args);
  if (found instanceof Failure) return found;
  const rest = args.slice(2);
  if (found === scriptSubcommands.exists) {
    await scripts.catchUp();
    return inSlices(node, rest, (some) => some.map((one) => (scripts.source(one.toLowerCase()) === undefined ? 0 : 1)));
  }
  if (found === scriptSubcommands.kill)
    return (await longRequests.scripts.kill()) ? ok : new Failure('NOTBUSY No scripts in execution right now.');
  if (found === scriptSubcommands.load) {
    const source = rest[0]!;
    const early = problemOf(source, shortBudget(node.replica.workClock));
    const problem = early === overrun ? await longRequests.problemOf(source) : early;
    if (problem) return problem;
    await scripts.keep(source);
    return sha1(source);
  }
  if (rest.length > 1 || !/^(sync|async)?$/i.test(rest[0] ?? ''))
    return new Failure('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  await scripts.keep(undefined);
  return ok;
}

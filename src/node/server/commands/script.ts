/** The command SCRIPT. */

import { Failure, ok, type Reply } from '../../../execution/commands/replies/reply.js';
import { compileError, overrun } from '../../../execution/commands/scripts/run.js';
import { inSlices } from '../../../execution/executor/pause.js';
import { shortBudget } from '../../../execution/executor/run-request.js';
import { sha1 } from '../../../shared/env/sha1.js';
import { answeringFailures, type Request } from './handler.js';

export const notBusy = new Failure('NOTBUSY No scripts in execution right now.');

async function exists({ node, args }: Request): Promise<Reply> {
  const { scripts } = node.executor;
  await scripts.catchUp();
  const existsFlag = (digest: string) => (scripts.source(digest.toLowerCase()) === undefined ? 0 : 1);
  return inSlices(node, args.slice(2), (digests) => digests.map(existsFlag));
}

async function show({ node, args }: Request): Promise<Reply> {
  const { scripts } = node.executor;
  await scripts.catchUp();
  return scripts.source(args[2]!.toLowerCase()) ?? new Failure('NOSCRIPT No matching script.');
}

async function load({ node, args }: Request): Promise<Reply> {
  const { scripts, longRequests } = node.executor;
  const source = args[2]!;
  const mainThreadResult = compileError(source, shortBudget(node.replica.workClock));
  const problem = mainThreadResult === overrun ? await longRequests.problemOf(source) : mainThreadResult;
  if (problem) return problem;
  await scripts.keep(source);
  return sha1(source);
}

async function flush({ node, args }: Request): Promise<Reply> {
  if (args.length > 3 || !/^(sync|async)?$/i.test(args[2] ?? ''))
    return new Failure('ERR SCRIPT FLUSH only support SYNC|ASYNC option');
  await node.executor.scripts.keep(undefined);
  return ok;
}

export const scriptSubcommands = answeringFailures({
  exists,
  show,
  load,
  flush,
  kill: async ({ node }) => ((await node.executor.longRequests.scripts.kill('scripts')) ? ok : notBusy),
});

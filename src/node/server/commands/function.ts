/** The command FUNCTION. Its subcommands throw their errors. */

import { compileGlob } from '../../../execution/commands/listing/glob.js';
import { dumpLibraries, sourcesIn } from '../../../execution/commands/rdb/libraries.js';
import { Elements, Failure, ok, type Reply, Status } from '../../../execution/commands/replies/reply.js';
import { libraryOf } from '../../../execution/commands/scripts/functions.js';
import { type Library, MAX_LIBRARY_BYTES } from '../../../execution/commands/scripts/library-records.js';
import { overrun } from '../../../execution/commands/scripts/run.js';
import { fields } from '../../../execution/commands/table/docs.js';
import { subcommandSyntaxError } from '../../../execution/commands/table/lookup.js';
import { pause } from '../../../execution/executor/pause.js';
import { shortBudget } from '../../../execution/executor/run-request.js';
import { type Edit, librariesTooLarge } from '../../../execution/executor/scripts/libraries.js';
import { entryIndexes } from './audit.js';
import { answeringFailures, type CommandHost, type Request } from './handler.js';
import { notBusy } from './script.js';

const sourceOf = ({ head, code }: Library): string => head + code;

/** Compiles libraries, skipping sources that the cluster already has, since many clients load the same at startup. */
async function compileLibraries({ executor, replica }: CommandHost, sources: readonly string[]): Promise<Library[]> {
  const librariesByHeadLine = new Map((await executor.libraries.read()).libraries.map((one) => [one.head, one]));
  const libraries: Library[] = [];
  for (const source of sources) {
    if (source.length > MAX_LIBRARY_BYTES) throw librariesTooLarge;
    await pause(replica);
    const existingLibrary = librariesByHeadLine.get(source.slice(0, source.indexOf('\n')));
    const mainThreadResult =
      existingLibrary && sourceOf(existingLibrary) === source
        ? existingLibrary
        : libraryOf(source, shortBudget(replica.workClock));
    const library = mainThreadResult === overrun ? await executor.longRequests.libraryOf(source) : mainThreadResult;
    if (library instanceof Failure) throw library;
    libraries.push(library);
  }
  return libraries;
}

/** Merges libraries; a replaced one keeps its position. `quote` surrounds the name in the error, as in Redis. */
function mergeLibraries(
  oldLibraries: readonly Library[],
  addedLibraries: readonly Library[],
  replaces: boolean,
  quote = "'",
): Library[] {
  const byName = new Map(oldLibraries.map((library) => [library.name, library]));
  for (const library of addedLibraries) {
    if (!replaces && byName.has(library.name))
      throw new Failure(`ERR Library ${quote}${library.name}${quote} already exists`);
    byName.set(library.name, library);
  }
  return [...byName.values()];
}

async function change(request: Request, edit: Edit): Promise<void> {
  entryIndexes.set(request, await request.node.executor.libraries.change(edit));
}

async function load(request: Request): Promise<Reply> {
  const { node, args } = request;
  const unknownOption = args.slice(2, -1).find((option) => !/^replace$/i.test(option));
  if (unknownOption !== undefined) throw new Failure(`ERR Unknown option given: ${unknownOption}`);
  const addedLibraries = await compileLibraries(node, args.slice(-1));
  await change(request, (oldLibraries) => mergeLibraries(oldLibraries, addedLibraries, args.length > 3));
  return addedLibraries[0]!.name;
}

async function restore(request: Request): Promise<Reply> {
  const { node, args } = request;
  if (args.length > 4) throw subcommandSyntaxError(args);
  const policy = args[3]?.toLowerCase() ?? 'append';
  if (!/^(append|replace|flush)$/.test(policy))
    throw new Failure('ERR Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE.');
  const sources = sourcesIn(args[2]!);
  if (!sources) throw librariesTooLarge;
  const addedLibraries = mergeLibraries([], await compileLibraries(node, sources), false);
  await change(request, (oldLibraries) =>
    mergeLibraries(policy === 'flush' ? [] : oldLibraries, addedLibraries, policy === 'replace', ''),
  );
  return ok;
}

async function remove(request: Request): Promise<Reply> {
  const { args } = request;
  await change(request, (oldLibraries) => {
    if (!oldLibraries.some(({ name }) => name === args[2])) throw new Failure('ERR Library not found');
    return oldLibraries.filter(({ name }) => name !== args[2]);
  });
  return ok;
}

async function flush(request: Request): Promise<Reply> {
  const { args } = request;
  if (args.length > 3) throw subcommandSyntaxError(args);
  if (!/^a?sync$/i.test(args[2] ?? 'sync')) throw new Failure('ERR FUNCTION FLUSH only supports SYNC|ASYNC option');
  await change(request, () => []);
  return ok;
}

function describeLibrary(library: Library, withCode: boolean): Reply {
  const functions = library.functions.map(({ name, description, flags }) =>
    fields({ name, description, flags: new Elements(flags.map((flag) => new Status(flag))) }),
  );
  const code = withCode && { library_code: sourceOf(library) };
  return fields({ library_name: library.name, engine: 'LUA', functions, ...code });
}

async function list({ node, args }: Request): Promise<Reply> {
  let withCode = false;
  let pattern: string | undefined;
  for (let at = 2; at < args.length; at++) {
    const option = args[at]!.toLowerCase();
    if (option === 'withcode' && !withCode) withCode = true;
    else if (option !== 'libraryname' || pattern !== undefined) throw new Failure(`ERR Unknown argument ${args[at]}`);
    else if (++at === args.length) throw new Failure('ERR library name argument was not given');
    else pattern = args[at]!.toLowerCase();
  }
  const glob = compileGlob(pattern ?? '*');
  if (glob instanceof Failure) throw glob;
  const { libraries } = await node.executor.libraries.read();
  const names = libraries.map(({ name }) => name.toLowerCase());
  const matchingNames = new Set(await node.executor.matcher.matchingNames(glob, names));
  return libraries.filter((_, i) => matchingNames.has(names[i]!)).map((library) => describeLibrary(library, withCode));
}

async function stats({ node: { executor } }: Request): Promise<Reply> {
  const { libraries } = await executor.libraries.read();
  const count = libraries.reduce((sum, { functions }) => sum + functions.length, 0);
  const runningFunction = executor.longRequests.scripts.runningFunction();
  return fields({
    running_script: runningFunction ? fields(runningFunction) : null,
    engines: fields({ LUA: fields({ libraries_count: libraries.length, functions_count: count }) }),
  });
}

export const functionSubcommands = answeringFailures({
  load,
  restore,
  delete: remove,
  flush,
  list,
  stats,
  dump: async ({ node }) => dumpLibraries((await node.executor.libraries.read()).libraries),
  kill: async ({ node }) => ((await node.executor.longRequests.scripts.kill('functions')) ? ok : notBusy),
});

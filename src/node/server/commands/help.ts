/** COMMAND, from the command table. */

import { syntaxError } from '../../../execution/commands/arguments.js';
import { compileGlob } from '../../../execution/commands/listing/glob.js';
import { CodedFailure, Elements, Failure, type Reply } from '../../../execution/commands/replies/reply.js';
import { docsOf, fields, statusSet } from '../../../execution/commands/table/docs.js';
import { commandNamed, fitsArity } from '../../../execution/commands/table/lookup.js';
import { redisCategoriesOf } from '../../../shared/protocol/command-rules.js';
import { redisCommands, redisRows } from '../../../shared/protocol/redis-commands.js';
import { type KeyPlace, type KeySpec, keysIn } from '../../../shared/protocol/redis-keys.js';
import type { RedisCommand } from '../../../shared/protocol/redis-row.js';
import { pubsubSubcommands } from '../pubsub/commands.js';
import { aclCommands } from './acl.js';
import { latencyCommands, slowLogCommands } from './activity.js';
import { clientCommands } from './clients.js';
import { clusterCommands, sentinelCommands } from './discovery.js';
import { functionSubcommands } from './function.js';
import { type Handler, type Request, type Subcommands, subcommand } from './handler.js';
import { configCommands } from './info.js';
import { scriptSubcommands } from './script.js';

/** COMMAND lists subcommands in the order of their handlers, which is not always that of HELP. */
function subcommandsOf({ name, subcommands }: RedisCommand): readonly RedisCommand[] {
  const table = subcommandTables[name];
  if (!table) return subcommands;
  return [...Object.keys(table), 'help'].map((sub) => redisRows.get(`${name}|${sub}`)!);
}

const categoriesOf = (row: RedisCommand): readonly string[] => redisCategoriesOf(row).map((name) => `@${name}`);

const keySearchSpec = (type: string, spec: Readonly<Record<string, Reply>> = {}): Reply =>
  fields({ type, spec: fields(spec) });

/** Builds the `begin_search` and `find_keys` fields of a key specification. */
function searchesOf({ kind, first, last, step }: KeyPlace): readonly [begin: Reply, find: Reply] {
  const index = keySearchSpec('index', { index: first });
  if (kind === 'range')
    return [index, keySearchSpec('range', { lastkey: last < 0 ? last : last - first, keystep: step, limit: 0 })];
  if (kind === 'counted') return [index, keySearchSpec('keynum', { keynumidx: 0, firstkey: 1, keystep: step })];
  if (kind === 'STORE' || kind === 'STOREDIST')
    return [
      keySearchSpec('keyword', { keyword: kind, startfrom: first }),
      keySearchSpec('range', { lastkey: 0, keystep: 1, limit: 0 }),
    ];
  if (kind !== 'streams') return [keySearchSpec('unknown'), keySearchSpec('unknown')];
  return [
    keySearchSpec('keyword', { keyword: 'STREAMS', startfrom: first }),
    keySearchSpec('range', { lastkey: -1, keystep: 1, limit: 2 }),
  ];
}

function describeKeys({ place, flags, note }: KeySpec): Reply {
  const [begin, find] = searchesOf(place);
  return fields({ notes: note, flags: statusSet(flags.split(' ')), begin_search: begin, find_keys: find });
}

/** The first key position, last key position and step for COMMAND INFO, ignoring keys without fixed positions. */
function rangeOf(keys: readonly KeySpec[]): readonly number[] {
  const ranges = keys.map(({ place }) => place).filter(({ kind }) => kind === 'range');
  return ranges[0] ? [ranges[0].first, ranges.at(-1)!.last, ranges[0].step] : [0, 0, 0];
}

function describe(one: RedisCommand): Reply {
  const { name, arity, flags, keys, tips } = one;
  const subcommandReplies = subcommandsOf(one).map(describe);
  const traits = [statusSet(categoriesOf(one)), new Elements(tips), new Elements(keys.map(describeKeys))];
  return [
    name,
    arity,
    statusSet(flags),
    ...rangeOf(keys),
    ...traits,
    subcommandReplies.length > 0 ? subcommandReplies : new Elements([]),
  ];
}

/** The maximum number of descriptions per reply, because a request may repeat one command name many times. */
const maxDescriptions = 2_000;
const tooManyCommands = new CodedFailure(
  'too-large',
  `ERR reply of more than ${maxDescriptions} commands and subcommands; ask for fewer`,
);

function infoOf(names: readonly string[]): Reply {
  const matchedCommands = names.length === 0 ? commands : names.map((name) => byName.get(name.toLowerCase()));
  let count = 0;
  const isTooLong = matchedCommands.some((one) => {
    if (one) count += 1 + one.subcommands.length;
    return count > maxDescriptions;
  });
  return isTooLong ? tooManyCommands : matchedCommands.map((one) => (one ? describe(one) : null));
}

function commandsMatching(pattern: string): readonly RedisCommand[] | Failure {
  const glob = compileGlob(pattern);
  return glob instanceof Failure ? glob : commandsAndSubcommands.filter(({ name }) => glob.matches(name));
}

const filters = new Map<string, (arg: string) => readonly RedisCommand[] | Failure>([
  ['module', () => []],
  ['aclcat', (arg) => commandsAndSubcommands.filter((one) => categoriesOf(one).includes(`@${arg}`))],
  ['pattern', commandsMatching],
]);

/** COMMAND LIST [FILTERBY kind value]. */
function list({ args }: Request): Reply {
  const [, , option, kind, arg] = args.map((one) => one.toLowerCase());
  const filter = args.length === 5 && option === 'filterby' ? filters.get(kind!) : undefined;
  if (!filter && args.length > 2) return syntaxError;
  const matchedCommands = filter?.(arg!) ?? commandsAndSubcommands;
  return matchedCommands instanceof Failure ? matchedCommands : matchedCommands.map(({ name }) => name);
}

function getKeys({ args }: Request): Reply {
  const commandArgs = args.slice(2);
  const parent = commandNamed(commandArgs[0]!);
  const commandRow = parent?.subcommands.length
    ? redisRows.get(`${parent.name}|${commandArgs[1]!.toLowerCase()}`)
    : parent;
  if (!commandRow) return new Failure('ERR Invalid command specified');
  if (commandRow.keys.length === 0 || commandRow.flags.includes('pubsub'))
    return new Failure('ERR The command has no key arguments');
  if (!fitsArity(commandRow, commandArgs)) return new Failure('ERR Invalid number of arguments specified for command');
  const keys = keysIn(commandRow.keys, commandArgs);
  const mayHaveNoKeys = commandRow.flags.includes('no_mandatory_keys');
  return keys.length > 0 || mayHaveNoKeys ? keys : new Failure('ERR Invalid arguments specified for command');
}

function docs({ args }: Request): Reply {
  return docsOf(args.length > 2 ? args.slice(2).map((name) => name.toLowerCase()) : commands.map(({ name }) => name));
}

const commandCommands: Subcommands = {
  count: () => redisCommands.length,
  list,
  info: ({ args }) => infoOf(args.slice(2)),
  docs,
  getkeys: getKeys,
};

export const command: Handler = (request) =>
  request.args.length === 1 ? infoOf([]) : subcommand(commandCommands, request);

/** Commands that do nothing but choose among their subcommands. */
export const subcommands: Readonly<Record<string, Subcommands>> = {
  acl: aclCommands,
  client: clientCommands,
  config: configCommands,
  slowlog: slowLogCommands,
  latency: latencyCommands,
  module: { list: () => [] },
  cluster: clusterCommands,
  sentinel: sentinelCommands,
  script: scriptSubcommands,
  function: functionSubcommands,
};

/** All commands that have subcommands. */
export const subcommandTables: Readonly<Record<string, Readonly<Record<string, object>>>> = {
  ...subcommands,
  command: commandCommands,
  pubsub: pubsubSubcommands,
};

/** The commands as COMMAND reports them. A command that requires a subcommand shows no flags, categories or keys. */
const commands: readonly RedisCommand[] = redisCommands.map((one) =>
  one.subcommands.length > 0 && one.arity < -1 ? { ...one, flags: [], categories: [], keys: [] } : one,
);
const commandsAndSubcommands = commands.flatMap((one) => [one, ...subcommandsOf(one)]);
const byName = new Map(commandsAndSubcommands.map((one) => [one.name, one]));

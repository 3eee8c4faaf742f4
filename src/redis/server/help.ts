/** COMMAND, from the command table. */
import { redisCommands, redisRows } from '../../protocol/redis-commands.js';
import type { RedisCommand } from '../../protocol/redis-row.js';
import { globOf } from '../listing/glob.js';
import { pubsubSubcommands } from '../pubsub/commands.js';
import { Elements, Failure, type Reply } from '../reply.js';
import { scriptSubcommands } from '../scripts/script-command.js';
import {
  commandNamed,
  fitsArity,
  type Handler,
  keysOf,
  type Request,
  type Subcommands,
  subcommand,
} from '../subcommands.js';
import { aclCommands } from './acl.js';
import { clientCommands } from './clients.js';
import { clusterCommands, sentinelCommands } from './discovery.js';
import { docsOf, fields, statusSet } from './docs.js';
import { configCommands } from './info.js';

/** COMMAND lists subcommands in the order of their handlers, which is not always that of HELP. */
function subcommandsOf({ name, subcommands }: RedisCommand): readonly RedisCommand[] {
  if (subcommands.length === 0) return [];
  return [...Object.keys(tables[name]!), 'help'].map((sub) => redisRows.get(`${name}|${sub}`)!);
}

/** All ACL categories of Redis, in the order of its replies. */
const categoryOrder =
  `keyspace read write set sortedset list hash string bitmap hyperloglog geo stream pubsub admin fast
  slow blocking dangerous connection transaction scripting`.split(/\s+/);

function categoriesOf({ flags, categories, group }: RedisCommand): readonly string[] {
  const found = new Set([...categories, ...flags]);
  if (found.has('readonly') && group !== 'scripting') found.add('read');
  if (found.has('admin')) found.add('dangerous');
  if (!found.has('fast')) found.add('slow');
  return categoryOrder.flatMap((category) => (found.has(category) ? [`@${category}`] : []));
}

const search = (type: string, spec: Readonly<Record<string, number>>): Reply => fields({ type, spec: fields(spec) });

function keySpecsOf({ flags, keys: [first, last, keystep], keyFlags, keyNote }: RedisCommand): readonly Reply[] {
  const isCounted = flags.includes('movablekeys');
  return keyFlags.map((ofKey, i) =>
    fields({
      notes: keyNote,
      flags: statusSet(ofKey.split(' ')),
      begin_search: search('index', { index: isCounted ? 2 : first + i }),
      find_keys: isCounted
        ? search('keynum', { keynumidx: 0, firstkey: 1, keystep: 1 })
        : search('range', { lastkey: Math.min(last, 0), keystep, limit: 0 }),
    }),
  );
}

function describe(one: RedisCommand): Reply {
  const { name, arity, flags, keys, tips } = one;
  const subs = subcommandsOf(one).map(describe);
  const traits = [statusSet(categoriesOf(one)), new Elements(tips), new Elements(keySpecsOf(one))];
  return [name, arity, statusSet(flags), ...keys, ...traits, subs.length > 0 ? subs : new Elements([])];
}

/** Several times the number of rows. A request may name one command very often, and each gets a long reply. */
const maxDescriptions = 2_000;
const tooMany = new Failure(`ERR reply of more than ${maxDescriptions} commands and subcommands; ask for fewer`);

function infoOf(names: readonly string[]): Reply {
  const found = names.length === 0 ? commands : names.map((name) => byName.get(name.toLowerCase()));
  let count = 0;
  const isTooLong = found.some((one) => {
    if (one) count += 1 + one.subcommands.length;
    return count > maxDescriptions;
  });
  return isTooLong ? tooMany : found.map((one) => (one ? describe(one) : null));
}

function named(pattern: string): readonly RedisCommand[] | Failure {
  const glob = globOf(pattern);
  return glob instanceof Failure ? glob : withSubcommands.filter(({ name }) => glob.matches(name));
}

const filters = new Map<string, (word: string) => readonly RedisCommand[] | Failure>([
  ['module', () => []],
  ['aclcat', (word) => withSubcommands.filter((one) => categoriesOf(one).includes(`@${word}`))],
  ['pattern', named],
]);

/** COMMAND LIST [FILTERBY kind word]. */
function list({ words }: Request): Reply {
  const [, , option, kind, word] = words.map((one) => one.toLowerCase());
  const filter = words.length === 5 && option === 'filterby' ? filters.get(kind!) : undefined;
  if (!filter && words.length > 2) return new Failure('ERR syntax error');
  const found = filter?.(word!) ?? withSubcommands;
  return found instanceof Failure ? found : found.map(({ name }) => name);
}

function getKeys({ words }: Request): Reply {
  const given = words.slice(2);
  const known = commandNamed(given[0]!);
  if (!known) return new Failure('ERR Invalid command specified');
  if (known.keyFlags.length === 0 || known.flags.includes('pubsub'))
    return new Failure('ERR The command has no key arguments');
  return fitsArity(known, given) ? keysOf(given) : new Failure('ERR Invalid number of arguments specified for command');
}

function docs({ words }: Request): Reply {
  return docsOf(words.length > 2 ? words.slice(2).map((name) => name.toLowerCase()) : commands.map(({ name }) => name));
}

const commandCommands: Subcommands = {
  count: () => redisCommands.length,
  list,
  info: ({ words }) => infoOf(words.slice(2)),
  docs,
  getkeys: getKeys,
};

export const command: Handler = (request) =>
  request.words.length === 1 ? infoOf([]) : subcommand(commandCommands, request);

/** Commands that do nothing but choose among their subcommands. */
export const subcommands: Readonly<Record<string, Subcommands>> = {
  acl: aclCommands,
  client: clientCommands,
  config: configCommands,
  cluster: clusterCommands,
  sentinel: sentinelCommands,
};

/** All commands that have subcommands. */
export const tables: Readonly<Record<string, Readonly<Record<string, object>>>> = {
  ...subcommands,
  command: commandCommands,
  pubsub: pubsubSubcommands,
  script: scriptSubcommands,
};

/** A command that needs a subcommand shows no flags or categories of its own. */
const commands: readonly RedisCommand[] = redisCommands.map((one) =>
  one.subcommands.length > 0 && one.arity < -1 ? { ...one, flags: [], categories: [] } : one,
);
const withSubcommands = commands.flatMap((one) => [one, ...subcommandsOf(one)]);
const byName = new Map(withSubcommands.map((one) => [one.name, one]));

/** COMMAND, from the command table. */
import { redisCommands } from '../../protocol/commands.js';
import { globOf } from '../listing/glob.js';
import { pubsubSubcommands } from '../pubsub/commands.js';
import { Elements, Failure, type Reply } from '../reply.js';
import { scriptSubcommands } from '../scripts/scripts.js';
import {
  type Arity,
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
import { docsOf } from './docs.js';
import { configCommands } from './info.js';
import { categoriesOf, type Described, flagsOfSubcommand, hintsOf, keySpecsOf, marks } from './traits.js';

function subcommandsOf({ name: parent }: Described): readonly Described[] {
  if (!Object.hasOwn(tables, parent)) return [];
  return Object.entries({ ...tables[parent], help: { arity: 2 } }).map(([sub, { arity }]) => {
    const name = `${parent}|${sub}`;
    return { name, arity, flags: flagsOfSubcommand(name), keys: [0, 0, 0] };
  });
}

function describe(one: Described): Reply {
  const { name, arity, flags, keys } = one;
  const subs = subcommandsOf(one).map(describe);
  const traits = [marks(categoriesOf(one)), new Elements(hintsOf(name)), new Elements(keySpecsOf(one))];
  return [name, arity, marks(flags), ...keys, ...traits, subs.length > 0 ? subs : new Elements([])];
}

/** Several times all that there are. A request may name one command very often, and each gets a long reply. */
const maxDescriptions = 2_000;
const tooMany = new Failure(`ERR reply of more than ${maxDescriptions} commands and subcommands; ask for fewer`);

function infoOf(names: readonly string[]): Reply {
  const found = names.length === 0 ? commands : names.map((name) => byName.get(name.toLowerCase()));
  let count = 0;
  const isTooLong = found.some((one) => {
    if (one) count += 1 + subcommandsOf(one).length;
    return count > maxDescriptions;
  });
  return isTooLong ? tooMany : found.map((one) => (one ? describe(one) : null));
}

function named(pattern: string): readonly Described[] | Failure {
  const glob = globOf(pattern);
  return glob instanceof Failure ? glob : withSubcommands.filter(({ name }) => glob.matches(name));
}

const filters = new Map<string, (word: string) => readonly Described[] | Failure>([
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
  if (keySpecsOf(known).length === 0 || known.flags.includes('pubsub'))
    return new Failure('ERR The command has no key arguments');
  return fitsArity(known, given) ? keysOf(given) : new Failure('ERR Invalid number of arguments specified for command');
}

function docs({ words }: Request): Reply {
  return docsOf(words.length > 2 ? words.slice(2).map((name) => name.toLowerCase()) : commands.map(({ name }) => name));
}

const commandCommands: Subcommands = {
  count: { arity: 2, run: () => redisCommands.length },
  list: { arity: -2, run: list },
  info: { arity: -2, run: ({ words }) => infoOf(words.slice(2)) },
  docs: { arity: -2, run: docs },
  getkeys: { arity: -4, run: getKeys },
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
export const tables: Readonly<Record<string, Readonly<Record<string, Arity>>>> = {
  ...subcommands,
  command: commandCommands,
  pubsub: pubsubSubcommands,
  script: scriptSubcommands,
};

/** A command that needs a subcommand shows no flags of its own. */
const commands: readonly Described[] = redisCommands.map((one) =>
  Object.hasOwn(tables, one.name) && one.arity < -1 ? { ...one, flags: [] } : one,
);
const withSubcommands = commands.flatMap((one) => [one, ...subcommandsOf(one)]);
const byName = new Map(withSubcommands.map((one) => [one.name, one]));

/** The replies of `COMMAND DOCS` and of `HELP` subcommands. redis-cli makes its hints and its `help` of the first. */
import { type RedisHelp, redisHelp } from '../../protocol/redis-help.js';
import { type Argument, argumentsIn, argumentText } from '../../protocol/redis-usage.js';
import { Elements, Fields, type Reply, Status } from '../reply.js';
import { marks } from './traits.js';

function given(values: Readonly<Record<string, Reply | undefined>>): Reply {
  return new Fields(Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])));
}

const subcommandsOf = (parent: string): string[] =>
  [...redisHelp.keys()].filter((name) => name.startsWith(`${parent}|`));

/** Unknown names are left out, and so are repeated ones, with which a short request would get a huge reply. */
export function docsOf(names: readonly string[]): Reply {
  const known = [...new Set(names.filter((name) => redisHelp.has(name)))];
  return new Fields(known.map((name) => [name, commandDocs(name, redisHelp.get(name)!)]));
}

function commandDocs(name: string, help: RedisHelp): Reply {
  const { summary, since, group, complexity, usage, history, successor } = help;
  const subcommands = subcommandsOf(name);
  return given({
    summary,
    since,
    group,
    complexity,
    ...(successor && { doc_flags: marks(['deprecated']), deprecated_since: successor[0], replaced_by: successor[1] }),
    history: history && new Elements(history),
    arguments: argumentDocs(name, argumentsIn(usage), []),
    subcommands: subcommands.length > 0 ? docsOf(subcommands) : undefined,
  });
}

/** Where the name of an argument does not say its type. */
const otherTypes: Readonly<Record<string, string>> = {
  'incrbyfloat increment': 'double',
  'cluster|keyslot key': 'string',
};

/** `keys` gathers the arguments that are keys: `COMMAND INFO` has a specification for each, in this order. */
function argumentDocs(command: string, all: readonly Argument[], keys: Argument[]): Reply | undefined {
  if (all.length === 0) return undefined;
  return all.map((one) => {
    const type = otherTypes[`${command} ${one.name}`] ?? one.type;
    const flags = [...(one.isOptional ? ['optional'] : []), ...(one.repeats ? ['multiple'] : [])];
    return given({
      name: one.name,
      type,
      key_spec_index: type === 'key' ? keys.push(one) - 1 : undefined,
      token: one.token,
      since: one.since,
      deprecated_since: one.deprecatedSince,
      flags: flags.length > 0 ? marks(flags) : undefined,
      arguments: argumentDocs(command, one.parts, keys),
    });
  });
}

export function helpOf(parent: string): Reply {
  const head = `${parent.toUpperCase()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`;
  const lines = subcommandsOf(parent).flatMap((name) => {
    const { usage, summary } = redisHelp.get(name)!;
    const words = [name.slice(parent.length + 1).toUpperCase(), ...argumentsIn(usage).map(argumentText)];
    return [words.join(' '), `    ${summary}.`];
  });
  return [head, ...lines].map((text) => new Status(text));
}

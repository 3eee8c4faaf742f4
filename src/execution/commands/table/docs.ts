/** The replies of `COMMAND DOCS` and of `HELP` subcommands. redis-cli builds its hints and `help` from the former. */
import { redisRows } from '../../../shared/protocol/redis-commands.js';
import type { RedisCommand } from '../../../shared/protocol/redis-row.js';
import { type Argument, argumentsIn, argumentText } from '../../../shared/protocol/redis-usage.js';
import { Elements, Fields, type Reply, Status } from '../replies/reply.js';

export const statusSet = (texts: readonly string[]): Reply => new Elements(texts.map((text) => new Status(text)));

/** Builds a map reply from an object, omitting undefined values. */
export function fields(values: Readonly<Record<string, Reply | undefined>>): Reply {
  return new Fields(Object.entries(values).flatMap(([name, value]) => (value === undefined ? [] : [[name, value]])));
}

/** Builds the COMMAND DOCS reply. Skips unknown names, and duplicates, which could make the reply huge. */
export function docsOf(names: readonly string[]): Reply {
  const knownNames = [...new Set(names.filter((name) => redisRows.has(name)))];
  return new Fields(knownNames.map((name) => [name, commandDocs(redisRows.get(name)!)]));
}

function commandDocs(row: RedisCommand): Reply {
  const { summary, since, group, complexity, usage, history, successor, subcommands } = row;
  const keySpecIndexes = row.keys.flatMap(({ place }, index) => (place.kind === 'patterns' ? [] : index));
  return fields({
    summary,
    since,
    group,
    complexity,
    ...(row.flags.includes('asking') && { doc_flags: statusSet(['syscmd']) }),
    ...(successor && {
      doc_flags: statusSet(['deprecated']),
      deprecated_since: successor[0],
      replaced_by: successor[1],
    }),
    history: history && new Elements(history),
    arguments: argumentDocs(argumentsIn(usage), keySpecIndexes, []),
    subcommands: subcommands.length > 0 ? docsOf(subcommands.map(({ name }) => name)) : undefined,
  });
}

/**
 * Documents a command's arguments. The nth key argument (collected in `keys`) gets the nth or last of `keySpecIndexes`.
 */
function argumentDocs(
  commandArguments: readonly Argument[],
  keySpecIndexes: readonly number[],
  keys: Argument[],
): Reply | undefined {
  if (commandArguments.length === 0) return undefined;
  return commandArguments.map((argument) => {
    const flags = [
      argument.isOptional && 'optional',
      argument.repeats && 'multiple',
      argument.repeatsToken && 'multiple_token',
    ].filter((flag) => flag !== false);
    return fields({
      name: argument.name,
      type: argument.type,
      key_spec_index:
        argument.type === 'key' ? (keySpecIndexes[keys.push(argument) - 1] ?? keySpecIndexes.at(-1)) : undefined,
      token: argument.token,
      since: argument.since,
      deprecated_since: argument.deprecatedSince,
      flags: flags.length > 0 ? statusSet(flags) : undefined,
      arguments: argumentDocs(argument.parts, keySpecIndexes, keys),
    });
  });
}

export function helpOf(parent: string): Reply {
  const head = `${parent.toUpperCase()} <subcommand> [<arg> [value] [opt] ...]. Subcommands are:`;
  const lines = redisRows.get(parent)!.subcommands.flatMap(({ name, usage, summary }) => {
    const args = [name.slice(parent.length + 1).toUpperCase(), ...argumentsIn(usage).map(argumentText)];
    return [args.join(' '), `    ${summary}.`];
  });
  return [head, ...lines].map((text) => new Status(text));
}

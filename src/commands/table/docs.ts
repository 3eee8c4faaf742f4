/** The replies of `COMMAND DOCS` and of `HELP` subcommands. redis-cli builds its hints and `help` from the former. */
import { redisRows } from '../../protocol/redis-commands.js';
import type { RedisCommand } from '../../protocol/redis-row.js';
import { type Argument, argumentsIn, argumentText } from '../../protocol/redis-usage.js';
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
  const specs = row.keys.flatMap(({ place }, index) => (place.kind === 'patterns' ? [] : index));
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
    arguments: argumentDocs(argumentsIn(usage), specs, []),
    subcommands: subcommands.length > 0 ? docsOf(subcommands.map(({ name }) => name)) : undefined,
  });
}

/** Documents a command's arguments. The nth key argument (collected in `keys`) gets the nth or last of `specs`. */
function argumentDocs(all: readonly Argument[], specs: readonly number[], keys: Argument[]): Reply | undefined {
  if (all.length === 0) return undefined;
  return all.map((one) => {
    const flags = [
      one.isOptional && 'optional',
      one.repeats && 'multiple',
      one.repeatsToken && 'multiple_token',
    ].filter((flag) => flag !== false);
    return fields({
      name: one.name,
      type: one.type,
      key_spec_index: one.type === 'key' ? (specs[keys.push(one) - 1] ?? specs.at(-1)) : undefined,
      token: one.token,
      since: one.since,
      deprecated_since: one.deprecatedSince,
      flags: flags.length > 0 ? statusSet(flags) : undefined,
      arguments: argumentDocs(one.parts, specs, keys),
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

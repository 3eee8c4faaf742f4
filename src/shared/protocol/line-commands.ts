/**
 * All commands of the line protocol: its native commands (commands.ts), plus the single-reply Redis commands whose
 * names do not clash with them. HELP, the CLI and protocol detection use this list.
 */
import { type Command, CommandClass, commands, signature, unlimitedArgs } from './commands.js';
import { redisCommands } from './redis-commands.js';
import { isExecutable, type RedisCommand } from './redis-row.js';
import { argumentsIn, argumentText } from './redis-usage.js';

const ownNames = new Set(commands.map(({ name }) => name.toLowerCase()));

/** Subscriptions, MULTI, HELLO and MONITOR change how later commands are answered, so only RESP has them. */
function isInLineProtocol({ name, forSubscribers, group }: RedisCommand): boolean {
  return !ownNames.has(name) && !forSubscribers && group !== 'transactions' && name !== 'hello' && name !== 'monitor';
}

/** Classifies a command. Anything with side effects is a write, so clients retry it only with a sequence number. */
function classOf(row: RedisCommand): CommandClass {
  const { flags, needs, subcommands } = row;
  if (isExecutable(row)) return flags.includes('readonly') ? CommandClass.read : CommandClass.write;
  const administers = subcommands.length > 0 && flags.includes('noscript');
  return needs === 'publish' || administers ? CommandClass.write : CommandClass.barrier;
}

function usageOf({ usage, subcommands, arity }: RedisCommand): string {
  if (subcommands.length === 0) return argumentsIn(usage).map(argumentText).join(' ');
  const choice = `${subcommands.map(({ name }) => name.split('|')[1]!.toUpperCase()).join('|')} ...`;
  return arity === -1 ? `[${choice}]` : choice;
}

/** Transactions accept commands with keys. Scripts are atomic already, and listings would need range checks. */
export const worksInTransaction = (row: RedisCommand): boolean =>
  isExecutable(row) && row.keys.length > 0 && row.needs !== 'script' && !row.flags.includes('no_multi');

function asCommand(row: RedisCommand): Command {
  return {
    code: 0,
    name: row.name.toUpperCase(),
    class: classOf(row),
    min: Math.abs(row.arity) - 1,
    max: row.arity < 0 ? unlimitedArgs : row.arity - 1,
    inTransaction: worksInTransaction(row),
    takesSequence: isExecutable(row),
    needs: row.needs,
    // The executor adds the database prefix to these commands' keys, so the kernel must not.
    keys: 'none',
    kernelOnly: true,
    usage: usageOf(row),
    summary: `${row.summary}.`,
    replies: 'as in Redis, on one line; lists and maps as JSON',
  };
}

/** The Redis commands that the line protocol accepts, keyed by their lower-case names. */
export const redisLineCommands: ReadonlyMap<string, Command> = new Map(
  redisCommands.filter(isInLineProtocol).map((row) => [row.name, asCommand(row)]),
);

export const lineCommands: readonly Command[] = [...commands, ...redisLineCommands.values()];

/** The lines of `HELP command`, or of `HELP`. */
export function helpLines(command?: Command): string[] {
  if (command) return [signature(command), command.summary, `Replies: ${command.replies}`];
  const width = Math.max(...commands.map((c) => signature(c).length));
  const names = [...redisLineCommands.values()].map(({ name }) => name).sort();
  return [
    ...commands.map((c) => `${signature(c).padEnd(width)}  ${c.summary}`),
    `${'As in Redis (HELP name explains one)'.padEnd(width)}  ${names.join(' ')}`,
  ];
}

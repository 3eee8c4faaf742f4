/** Looks up commands and subcommands in the table (src/shared/protocol/redis-commands.ts), and checks their arity. */

import { redisCommands, redisRows } from '../../../shared/protocol/redis-commands.js';
import { keysIn } from '../../../shared/protocol/redis-keys.js';
import { fitsArity, type RedisCommand } from '../../../shared/protocol/redis-row.js';
import { CodedFailure, type Failure } from '../replies/reply.js';

/** Commands by lower- and upper-case name, so that most lookups need no case conversion. */
const byName = new Map(redisCommands.flatMap((row) => [row.name, row.name.toUpperCase()].map((name) => [name, row])));

export const commandNamed = (name: string): RedisCommand | undefined =>
  byName.get(name) ?? byName.get(name.toLowerCase());

export { fitsArity };

/** The keys that a known command names. */
export const keysOf = (args: readonly string[]): readonly string[] => keysIn(commandNamed(args[0]!)!.keys, args);

export const subcommandNamed = ([name, sub]: readonly string[]): RedisCommand | undefined =>
  redisRows.get(`${name}|${sub}`.toLowerCase());

/** The entry of `table` for the subcommand that a request names. */
export function subcommandOf<T extends object>(
  table: Readonly<Record<string, T>>,
  args: readonly string[],
): T | Failure {
  return subcommandProblem(args) ?? table[args[1]!.toLowerCase()] ?? unknownSubcommand(args);
}

/** The error for a subcommand that does not exist, or has the wrong number of arguments. */
export function subcommandProblem(args: readonly string[]): Failure | undefined {
  const row = subcommandNamed(args);
  if (!row) return unknownSubcommand(args);
  return fitsArity(row, args) ? undefined : wrongArgCount(row.name);
}

const unknownSubcommand = ([name, sub]: readonly string[]): Failure =>
  new CodedFailure('syntax', `ERR unknown subcommand '${truncateForError(sub!)}'. Try ${name!.toUpperCase()} HELP.`);

/** The error for arguments that fit a subcommand's arity but not its syntax. */
export function subcommandSyntaxError([name, sub]: readonly string[]): Failure {
  const help = `Try ${name!.toUpperCase()} HELP.`;
  return new CodedFailure('syntax', `ERR unknown subcommand or wrong number of arguments for '${sub}'. ${help}`);
}

/** Truncates an argument for an error message as Redis does: at a zero byte, or after 128 bytes. */
function truncateForError(arg: string): string {
  return arg.split('\0', 1)[0]!.slice(0, 128);
}

export function wrongArgCount(name: string): Failure {
  return new CodedFailure('syntax', `ERR wrong number of arguments for '${name.toLowerCase()}' command`);
}

/** Parses a canonical 64-bit integer. Returns undefined for any other text. */
export function integerIn(arg: string): number | undefined {
  if (!/^(0|-?[1-9]\d{0,18})$/.test(arg)) return undefined;
  if (arg.length < 16) return Number(arg);
  const value = BigInt(arg);
  return BigInt.asIntN(64, value) === value ? Number(value) : undefined;
}

/** The Redis version reported to clients. Commands that exist in 7.0 still reply as in 7.0. */
export const redisVersion = '7.4.0';

/** Whether a command waits if it finds nothing. XREAD and XREADGROUP do so only with the option BLOCK. */
export function mayBlock(args: readonly string[]): boolean {
  const row = commandNamed(args[0]!);
  if (!row?.flags.includes('blocking')) return false;
  if (row.group !== 'stream') return true;
  for (let at = 1; at < args.length; at++) {
    const option = args[at]!.toLowerCase();
    if (option === 'block' || option === 'streams') return option === 'block';
    // Skip the group and consumer names, which could be mistaken for options.
    if (option === 'group') at += 2;
  }
  return false;
}

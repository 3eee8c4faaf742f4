/**
 * The commands of the executor. Each is a row of src/shared/protocol/redis-commands.ts and a function over a Keyspace,
 * in the file of its family. That function serves a plain call, MULTI, scripts and both protocols.
 *
 * The kernel has a fast path for plain string commands (assembly/front/redis/). Where both have a command, replies and
 * effects are the same: test/redis/commands.smoke.test.ts compares them.
 */

import { Quarters } from '../../core/store/reserve.js';
import { argsOf, type Denial, denialOfResp, type Permissions, Refusal } from '../../shared/protocol/permissions.js';
import { redisCommands } from '../../shared/protocol/redis-commands.js';
import type { RedisCommand } from '../../shared/protocol/redis-row.js';
import { type Family, maxKeyBytes } from './arguments.js';
import { bitCommands } from './bits.js';
import { blockingCommands } from './blocking.js';
import { lockCommands } from './coordination/locks.js';
import { databaseCommands } from './database.js';
import { ttlCommands } from './fields/ttls.js';
import { geoCommands } from './geo/geo.js';
import { hashCommands } from './hashes.js';
import { historyCommands } from './history/commands.js';
import { hyperLogLogCommands } from './hyperloglog.js';
import { keyCommands } from './keys.js';
import type { Keyspace } from './keyspace.js';
import { lcsCommands } from './lcs.js';
import { type Limits, valueTooLarge } from './limits.js';
import { listCommands } from './lists.js';
import { objectCommands } from './objects.js';
import { dumpCommands } from './rdb/dump.js';
import { CodedFailure, Failure, type Reply } from './replies/reply.js';
import { serverCommands } from './server.js';
import { setCommands } from './sets.js';
import { sortCommands } from './sort.js';
import { sortedSetCommands } from './sorted-sets.js';
import { streamCommands } from './streams/streams.js';
import { stringCommands } from './strings.js';
import { fitsArity, keysOf, subcommandNamed } from './table/lookup.js';

const commandFunctions: Family = {
  ...stringCommands,
  ...bitCommands,
  ...hyperLogLogCommands,
  ...lcsCommands,
  ...hashCommands,
  ...ttlCommands,
  ...listCommands,
  ...setCommands,
  ...sortedSetCommands,
  ...geoCommands,
  ...streamCommands,
  ...sortCommands,
  ...keyCommands,
  ...objectCommands,
  ...dumpCommands,
  ...databaseCommands,
  ...serverCommands,
  ...lockCommands,
  ...historyCommands(denialOf),
  ...blockingCommands(callCommand),
};

const isForScripts = ({ flags, forScripts }: RedisCommand): boolean => forScripts || !flags.includes('noscript');

/** Commands by lower- and upper-case name, so that most lookups need no case conversion. */
const commandsByName = new Map(
  redisCommands.flatMap((row, place) => {
    const writes = row.flags.includes('write') || row.needs === 'publish';
    const countsLookups = row.flags.includes('readonly') && row.name !== 'memory';
    const entry = {
      row,
      place,
      writes,
      countsLookups,
      quarters: Quarters[row.reserve],
      run: commandFunctions[row.name],
      isForScripts: isForScripts(row),
    };
    return [row.name, row.name.toUpperCase()].map((name) => [name, entry] as const);
  }),
);

const entryOf = (name: string) => commandsByName.get(name) ?? commandsByName.get(name.toLowerCase());

/** Whether a command has a function here. */
export const hasFunction = (name: string): boolean => entryOf(name)?.run !== undefined;

const unknownCommand = new Failure('ERR Unknown Redis command called from script');
const wrongArity = new Failure('ERR Wrong number of args calling Redis command from script');
const notAllowedInScriptError = new Failure('ERR This Redis command is not allowed from script');
const readOnlyScriptError = new Failure('ERR Write commands are not allowed from read-only scripts.');

/** An error that aborts a script. `pcall` cannot catch it. */
export class KeyTooLong extends CodedFailure {}

function checkLengths(args: readonly string[], limits: Limits): Failure | undefined {
  if (args.every(({ length }) => length <= maxKeyBytes)) return undefined;
  const key = keysOf(args).find(({ length }) => length > maxKeyBytes);
  if (key !== undefined)
    return new KeyTooLong('too-large', `ERR key of ${key.length} bytes; the limit is ${maxKeyBytes}`);
  const value = args.find(({ length }) => length > limits.valueBytes);
  if (value !== undefined) return valueTooLarge(value.length, limits);
  return undefined;
}

/** Runs a command. The front validates name and arity for clients, so only scripts get those errors here. */
export function callCommand(
  keyspace: Keyspace,
  args: readonly string[],
  isReadOnly = false,
  isReplyUsed = true,
): Reply {
  const entry = entryOf(args[0]!);
  if (!entry) return unknownCommand;
  const hasSubcommand = keyspace.isInScript && entry.row.subcommands.length > 0 && args.length > 1;
  const row = hasSubcommand ? subcommandNamed(args) : entry.row;
  if (!row) return unknownCommand;
  if (!fitsArity(row, args)) return wrongArity;
  if (!entry.run || (keyspace.isInScript && !(hasSubcommand ? isForScripts(row) : entry.isForScripts)))
    return notAllowedInScriptError;
  if (isReadOnly && entry.writes) return readOnlyScriptError;
  keyspace.grant(entry.quarters);
  // A published message is not a stored value, so only its script's limits apply.
  const lengthError = entry.row.needs === 'publish' ? undefined : checkLengths(args, keyspace.limits);
  if (entry.countsLookups) keyspace.countLookups(keysOf(args));
  try {
    return lengthError ?? entry.run(keyspace, args, isReplyUsed);
  } catch (error) {
    if (error instanceof Failure) return error;
    throw error;
  } finally {
    keyspace.countLookups(undefined);
  }
}

// Permissions

const scriptDenial = (what: string): Failure => new Failure(`ERR The user executing the script can't ${what}`);
export const keyRefusal = scriptDenial('access at least one of the keys mentioned in the command arguments');
const commandRefusal = scriptDenial('run this command or subcommand');
const channelRefusal = scriptDenial('publish to the channel mentioned in the command');

/** The error that a script gets for a denied call. */
export function refusalInScript({ refusal }: Denial): Failure {
  return refusal === Refusal.key ? keyRefusal : refusal === Refusal.channel ? channelRefusal : commandRefusal;
}

/** Returns why a user may not run a command, or undefined if it is allowed or unknown. */
export function denialOf(permissions: Permissions | 'all' | 'none', args: readonly string[]): Denial | undefined {
  if (permissions === 'all') return undefined;
  const entry = entryOf(args[0]!);
  return entry && denialOfResp(permissions === 'none' ? undefined : permissions, entry.place, argsOf(args));
}

/** The `redis` table that Lua scripts use to call the server. */

import { sha1 } from '../../../shared/env/sha1.js';
import type { Permissions } from '../../../shared/protocol/permissions.js';
import { addCost } from '../../budget/deferred-cost.js';
import type { Functions } from '../../lua/arguments.js';
import type { Machine } from '../../lua/machine.js';
import { isText, LuaError, type LuaFunction, LuaTable, toNumber, toText, type Value } from '../../lua/values.js';
import { denialOf } from '../commands.js';
import { showDouble } from '../numbers/scores.js';
import { Failure, type Reply } from '../replies/reply.js';
import { commandNamed, redisVersion } from '../table/lookup.js';
import { toValue } from './values.js';

/** The context of the currently running script. */
export interface Caller {
  /** The version of RESP that the script has chosen. */
  resp: number;
  readonly permissions: Permissions | 'all' | 'none';
  /** Runs a command. `isReplyUsed` is false if the script discards the reply. */
  call(args: readonly string[], isReplyUsed: boolean): Reply;
}

/** Converts Lua call arguments to command arguments, in place. */
function argsOf(args: Value[], machine: Machine): readonly string[] | Failure {
  let bytes = 0;
  for (const arg of args) if (typeof arg === 'string') bytes += arg.length;
  // Check the total size now, because the command may copy all arguments before the next memory check.
  machine.checkStringLength(bytes);
  machine.step(30 + 10 * args.length + (bytes >> 3));
  if (args.length === 0) return new Failure('ERR Please specify at least one argument for this redis lib call');
  for (let i = 0; i < args.length; i++) {
    const arg = args[i];
    if (!isText(arg)) return new Failure('ERR Lua redis lib command arguments must be strings or integers');
    // Adding 0 drops the sign of -0, as Redis does here.
    if (typeof arg === 'number') args[i] = showDouble(arg + 0);
  }
  return args as string[];
}

const errorOf = (text: string): LuaTable => LuaTable.from({ err: text });

export function refuse(why: string): never {
  throw new LuaError(errorOf(`ERR ${why}`));
}

function withStringArg(make: (text: string) => Value): LuaFunction {
  return (args) => [
    args.length === 1 && typeof args[0] === 'string' ? make(args[0]) : errorOf('ERR wrong number or type of arguments'),
  ];
}

/** Implements `redis.error_reply`. If the text has several words, the first is the error code. */
function errorReply(errorText: string): LuaTable {
  addCost(errorText.length >> 2);
  const [, code = 'ERR ', rest] = /^-?([^ ]* )?[\r\n]*(.*)$/s.exec(errorText)!;
  return errorOf(code + rest!.replace(/(?<![\r\n])[\r\n]+$/, ''));
}

/**
 * The `redis.*` functions that need no script context. `log` only validates its arguments, because scripts may not
 * write to the server log. `set_repl` and `replicate_commands` have no effect, because all writes are replicated.
 */
const plainFunctions: Functions = {
  status_reply: withStringArg((text) => LuaTable.from({ ok: text })),
  error_reply: withStringArg(errorReply),
  log: (args) => {
    if (args.length < 2) refuse('redis.log() requires two arguments or more.');
    const level = toNumber(args[0]) ?? refuse('First argument must be a number (log level).');
    return level > -1 && level < 4 ? [] : refuse('Invalid debug level.');
  },
  set_repl: (args) => {
    if (args.length !== 1) refuse('redis.set_repl() requires two arguments.');
    const areFlagsValid = ((toNumber(args[0]) ?? 0) & ~3) === 0;
    return areFlagsValid ? [] : refuse('Invalid replication flags. Use REPL_AOF, REPL_REPLICA, REPL_ALL or REPL_NONE.');
  },
  replicate_commands: () => [true],
  breakpoint: () => [false],
  debug: () => [],
};

const constants = {
  LOG_DEBUG: 0,
  LOG_VERBOSE: 1,
  LOG_NOTICE: 2,
  LOG_WARNING: 3,
  REPL_NONE: 0,
  REPL_AOF: 1,
  REPL_SLAVE: 2,
  REPL_REPLICA: 2,
  REPL_ALL: 3,
  REDIS_VERSION: redisVersion,
  REDIS_VERSION_NUM: redisVersion.split('.').reduce((sum, part) => sum * 256 + Number(part), 0),
};

/** Creates `redis.call` (if `throws`), which raises command errors, or `redis.pcall`, which returns them. */
function makeRedisCall(machine: Machine, currentCaller: () => Caller, throws: boolean): LuaFunction {
  const call: LuaFunction = (args) => {
    const caller = currentCaller();
    const commandArgs = argsOf(args, machine);
    const isReplyUsed = machine.discardedCallee !== call;
    const reply = commandArgs instanceof Failure ? commandArgs : caller.call(commandArgs, isReplyUsed);
    if (throws && reply instanceof Failure) throw new LuaError(toValue(reply));
    return isReplyUsed ? [toValue(reply, caller.resp)] : [];
  };
  return call;
}

/** The restricted `redis` table that a function library's top level sees. */
export const loadingLibrary = (register_function: LuaFunction): LuaTable =>
  LuaTable.from({ ...constants, log: plainFunctions.log, register_function });

export function redisLibrary(machine: Machine, currentCaller: () => Caller): LuaTable {
  return LuaTable.from({
    ...plainFunctions,
    ...constants,
    call: makeRedisCall(machine, currentCaller, true),
    pcall: makeRedisCall(machine, currentCaller, false),
    sha1hex: (args) => {
      if (args.length !== 1) refuse('wrong number of arguments');
      const text = isText(args[0]) ? toText(args[0]) : '';
      machine.step(200 + text.length);
      return [sha1(text)];
    },
    setresp: (args) => {
      if (args.length !== 1) refuse('redis.setresp() requires one argument.');
      const resp = toNumber(args[0]);
      currentCaller().resp = resp === 2 || resp === 3 ? resp : refuse('RESP version must be 2 or 3.');
      return [];
    },
    acl_check_cmd: (args) => {
      const commandArgs = argsOf(args, machine);
      if (commandArgs instanceof Failure) throw new LuaError(toValue(commandArgs));
      if (!commandNamed(commandArgs[0]!)) refuse('Invalid command passed to redis.acl_check_cmd()');
      return [denialOf(currentCaller().permissions, commandArgs) === undefined];
    },
  });
}

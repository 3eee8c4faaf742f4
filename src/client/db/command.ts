/**
 * `db.command`: any command that can share the client's pipeline, and move with it to another node. The table of
 * commands decides how a command is sent again after a failure. `tx.command`: any command that a transaction takes.
 */
import { isUint8Array } from 'node:util/types';
import { type Command, CommandClass } from '../../shared/protocol/commands.js';
import { lineCommands } from '../../shared/protocol/line-commands.js';
import { redisRows } from '../../shared/protocol/redis-commands.js';
import type { CallOptions } from '../core/core.js';
import type { Engine } from '../core/engine.js';
import type { Answer } from '../core/reply.js';
import { checkWellFormed, type Word } from '../line-codec.js';
import { argumentError, checkOptions, checkString } from './arguments.js';
import { type Convert, convertReply, isSet, refuseFence, type Target } from './keys.js';

export interface CommandOptions extends CallOptions {
  /** Returns the strings of the reply as Buffers. */
  readonly bytes?: boolean | undefined;
}

type Argument = Word | number | bigint;
export type CommandArguments = Argument[] | [...Argument[], CommandOptions];

/** A reply to `command`. Integers are bigints only if too large for a number; scores are strings; maps are objects. */
export type CommandReply =
  | string
  | Buffer
  | number
  | bigint
  | boolean
  | null
  | CommandReply[]
  | { [name: string]: CommandReply };

const commandsByName = new Map(lineCommands.map((row) => [row.name, row]));

const statefulReason = 'changes the state of a connection';
/** Refused commands, with reasons. Patterns match the name and first argument, each followed by a space. */
const refusals: readonly (readonly [RegExp, string])[] = [
  [/^SELECT /, `${statefulReason}; use connect(addresses, { database })`],
  [/^(AUTH|HELLO) /, `${statefulReason}; use connect(addresses, { user, password })`],
  [
    /^(MULTI|EXEC|DISCARD|(UN)?WATCH|BEGIN|COMMIT|ROLLBACK) /,
    `${statefulReason}; use db.transaction, db.atomic or EVAL`,
  ],
  [/^([PS]?(UN)?SUBSCRIBE|MONITOR) /, `${statefulReason}; use db.subscribe, or a Redis client`],
  [/^(QUIT|RESET) /, `${statefulReason}; use db.close`],
  [/^(SESSION|SEQ|REPLIES) /, `${statefulReason}, which db manages itself; use Client`],
  [
    /^(READONLY|READWRITE|ASKING|CLIENT (SET\w+|NO-\w+|TRACKING|CACHING|REPLY)) /,
    `${statefulReason}; use a Redis client`,
  ],
  [/^KEYS /, 'takes a prefix on the line protocol, not a pattern; use db.list, or SCAN with MATCH'],
  [/^CHANGES /, 'can block later calls; use db.watch'],
  [/^WAIT(AOF)? /, 'can block later calls; leave it out, because a write that resolves is on the disks of a majority'],
];

/** Subcommands that are safe to resend, although their parent command is classed as a write. */
const repeatableCommands =
  /^(SCRIPT (LOAD|EXISTS|SHOW)|FUNCTION (LIST|DUMP|STATS)|CONFIG GET|ACL (WHOAMI|LIST|USERS|GETUSER|CAT)|CLIENT LIST) /;

export function command(engine: Engine, name: string, args: CommandArguments): Promise<CommandReply> {
  const request = parseRequest(name, args);
  return engine[routeOf(request)](request.args, request.options).then(request.convert);
}

/** Implements `tx.command`. Blocking commands are allowed, because in a transaction they reply at once. */
export function commandInTransaction(target: Target, name: string, args: CommandArguments): Promise<CommandReply> {
  refuseFence(args.at(-1));
  const { row, args: words, options, convert } = parseRequest(name, args);
  if (!row.inTransaction)
    throw new TypeError(`${row.name} cannot be part of a transaction; call db.command before or after it`);
  return convertReply(target, target[row.class === CommandClass.write ? 'write' : 'read'](words, options), convert);
}

interface Request {
  readonly row: Command;
  readonly args: readonly Word[];
  readonly options: CommandOptions | undefined;
  readonly convert: Convert<CommandReply>;
}

function parseRequest(givenName: string, args: CommandArguments): Request {
  const name = checkString('the name of the command', givenName).toUpperCase();
  const hasOptions = Object.prototype.toString.call(args.at(-1)) === '[object Object]';
  const options = hasOptions ? (args.at(-1) as CommandOptions) : undefined;
  checkOptions('command (which takes each word as an argument of its own)', options, 'bytes');
  const isBytes = isSet('bytes', options?.bytes);
  const commandArgs = [name, ...(hasOptions ? args.slice(0, -1) : args).map(argOf)];
  const convert = (answer: Answer) => toReply(answer === true ? Buffer.from('OK') : answer, isBytes);
  return { row: rowOf(name, commandArgs), args: commandArgs, options, convert };
}

const headOf = (args: readonly Word[]): string => `${args[0]} ${keyword(args[1])} `;

/** Looks up a command's table row. Throws TypeError if it is unknown or would disturb a shared connection. */
function rowOf(name: string, args: readonly Word[]): Command {
  const head = headOf(args);
  for (const [pattern, reason] of refusals) {
    const refusedCommand = pattern.exec(head)?.[0];
    if (refusedCommand) throw new TypeError(refusedCommand + reason);
  }
  const row = commandsByName.get(name);
  if (!row) {
    // Show only the first word, because the rest may be a secret value.
    const [first, rest] = name.slice(0, 64).split(' ');
    const remedy = rest === undefined ? "command('HELP') lists all" : 'pass each word as an argument of its own';
    throw new TypeError(`unknown command '${first}${rest === undefined ? '' : ' …'}'; ${remedy}`);
  }
  return row;
}

/** Chooses the engine method that sends a command. Throws TypeError if it would block the pipeline. */
function routeOf({ row, args }: Request): 'read' | 'write' | 'publish' | 'sendOnce' {
  const { name } = row;
  const alternative = nonBlockingForm(name, args);
  if (alternative)
    throw new TypeError(
      `${name} would block later calls; use db.blpop, db.blmove, db.consume, db.lock, or ${alternative}`,
    );
  if (name === 'PUBLISH' || name === 'SPUBLISH') return 'publish';
  if (row.class !== CommandClass.write || repeatableCommands.test(headOf(args))) return 'read';
  return row.takesSequence ? 'write' : 'sendOnce';
}

/** Names a blocking command's non-blocking alternative. Returns undefined if the command does not block. */
function nonBlockingForm(name: string, args: readonly Word[]): string | undefined {
  if (name === 'ACQUIRE') {
    const waits = args.some((arg, at) => at > 3 && keyword(arg) === 'WAIT' && /^[1-9]/.test(keyword(args[at + 1])));
    return waits ? 'WAIT 0' : undefined;
  }
  if (!redisRows.get(name.toLowerCase())?.flags.includes('blocking')) return undefined;
  if (!name.startsWith('XREAD')) return name.slice(1);
  // Look for BLOCK only where an option can be, because a group, consumer or stream may have that name.
  for (let at = 1; at < args.length && keyword(args[at]) !== 'STREAMS'; at++) {
    if (keyword(args[at]) === 'BLOCK') return `${name} without BLOCK`;
    if (keyword(args[at]) === 'GROUP') at += 2;
  }
  return undefined;
}

const keyword = (arg: Word = ''): string => Buffer.from(arg.slice(0, 32)).toString().toUpperCase();

function argOf(value: unknown, at: number): Word {
  if (typeof value === 'string') return checkWellFormed(`argument ${at + 1} of the command`, value);
  if (isUint8Array(value)) return value;
  if (typeof value === 'bigint' || (typeof value === 'number' && !Number.isNaN(value))) return String(value);
  throw argumentError(`argument ${at + 1} of the command`, 'a string, a number or a Uint8Array', value);
}

function toReply(answer: Answer, isBytes: boolean): CommandReply {
  if (answer === null || typeof answer !== 'object') return answer;
  if (Buffer.isBuffer(answer)) return isBytes ? answer : answer.toString();
  if (Array.isArray(answer)) return answer.map((item) => toReply(item, isBytes));
  return Object.fromEntries(Object.entries(answer).map(([name, value]) => [name, toReply(value, isBytes)]));
}

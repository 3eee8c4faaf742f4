/** Classifies a line before it is sent: whether a client may send it twice, and what it does to a transaction. */

import { CommandSet } from '../shared/protocol/command-sets/command-set.js';
import { popsWithTimeoutFirst, popsWithTimeoutLast, streamReads } from '../shared/protocol/command-sets/execution.js';
import { CommandClass } from '../shared/protocol/commands.js';
import { lineCommands } from '../shared/protocol/line-commands.js';

/**
 * - `write`: may change something, so the CLI must not send it twice without a sequence. Unknown commands count as
 *   writes.
 * - `read`: reads the data, so it belongs to the open transaction, if there is one.
 * - `constant`: the node answers by itself, without the data.
 * - `begin`: BEGIN, also a mistyped one such as `BEGIN TRANSACTION` or `BEGIN;`. The node refuses that, but the lines
 *   after it are still meant for a transaction.
 * - `commit`: COMMIT, with any arguments. If the node cannot parse them, the transaction stays open.
 * - The other kinds are the commands of the same name.
 */
export type CommandKind = 'write' | 'read' | 'constant' | 'begin' | 'commit' | 'rollback' | 'quit';

const commandsWithOwnKind: Readonly<Record<string, CommandKind>> = {
  BEGIN: 'begin',
  COMMIT: 'commit',
  ROLLBACK: 'rollback',
  QUIT: 'quit',
};

const kinds = new Map<string, CommandKind>(
  lineCommands.map(({ name, needs, class: commandClass }) => {
    const kind = commandsWithOwnKind[name];
    if (kind) return [name, kind];
    if (commandClass === CommandClass.write) return [name, 'write'];
    // KEYS has the same command class as STATUS, but counts as a read because it reads the data.
    return [name, commandClass === CommandClass.read || needs === 'list' ? 'read' : 'constant'];
  }),
);

/** The writes that can have a sequence. COMMIT can have one, too, but has a kind of its own. */
const sequencedCommands: ReadonlySet<string> = new Set(
  lineCommands
    .filter(({ name, takesSequence }) => takesSequence && kinds.get(name) === 'write')
    .map(({ name }) => name),
);

/** Arguments are truncated to this length, so huge ones stay cheap. Any command name fits, even with escapes. */
const maxArgLength = 64;

const isBlank = (byte: number | undefined): boolean => byte === 0x20 || byte === 0x09;

/**
 * The first `count` arguments of a line, in upper case. It is only for finding names and numbers: a blank ends an
 * argument even inside quotes, and parsing stops at an overlong argument, which is truncated.
 */
function firstArgs(line: Uint8Array, count: number): string[] {
  const end = line.at(-1) === 0x0d ? line.length - 1 : line.length;
  const args: string[] = [];
  for (let at = 0; args.length < count; ) {
    while (at < end && isBlank(line[at])) at++;
    if (at === end) break;
    let arg = '';
    while (at < end && !isBlank(line[at]) && arg.length < maxArgLength) arg += String.fromCharCode(line[at++]!);
    args.push(unquoted(arg).toUpperCase());
    if (arg.length === maxArgLength) break;
  }
  return args;
}

function unquoted(arg: string): string {
  if (!arg.startsWith('"') || !arg.endsWith('"')) return arg;
  try {
    return JSON.parse(arg) as string;
  } catch {
    return arg;
  }
}

const nameOf = (line: Uint8Array): string | undefined => firstArgs(line, 1)[0];

/** The name of the line's command, which may follow `SEQ n [FROM m] [ORDERED]`. */
function commandNameOf(line: Uint8Array): string | undefined {
  const name = nameOf(line);
  return name === 'SEQ' ? firstArgs(line, 6).find((arg) => !/^(SEQ|FROM|ORDERED|\d+)$/.test(arg)) : name;
}

export const hasArguments = (line: Uint8Array): boolean => firstArgs(line, 2).length > 1;

/** Returns the command name if the line is a session command. */
export function sessionCommandOf(line: Uint8Array): 'SESSION' | 'SEQ' | undefined {
  const name = nameOf(line);
  return name === 'SESSION' || name === 'SEQ' ? name : undefined;
}

/** Whether the line is `GET key STALE`. */
export function isStale(line: Uint8Array): boolean {
  const text = Buffer.from(line.buffer, line.byteOffset, line.length).toString('latin1');
  return /^[ \t]*(?:get|"get")[ \t].*\S[ \t]+(?:stale|"stale")[ \t\r]*$/is.test(text);
}

/** How long a healthy node may delay its reply to a line: a blocking command's timeout, or the WAIT of CHANGES. */
export function waitMsOf(line: Uint8Array): number {
  const waitMatch = /^CHANGES (?:NOVALUES )?AFTER \w+ (?:SKIP \d+ )?WAIT (\d+)/.exec(firstArgs(line, 7).join(' '));
  return waitMatch ? Number(waitMatch[1]) : blockMsOf(line);
}

/** For each blocking command, the pattern that finds its timeout and the timeout's unit in ms. */
const blockingTimeouts: readonly (readonly [names: CommandSet, timeout: RegExp, unitMs: number])[] = [
  [popsWithTimeoutLast, /[\s"]([^\s"]{1,64})"?\s{0,64}$/, 1_000],
  [popsWithTimeoutFirst, /MPOP"?\s+"?([^\s"]+)/i, 1_000],
  [streamReads, /[\s"]BLOCK"?\s+"?(\d+)/i, 1],
  [new CommandSet('acquire'), /[\s"]WAIT"?\s+"?([1-9]\d*)/i, 1],
];

/** How long a line may block; Infinity for a timeout of 0. */
export function blockMsOf(line: Uint8Array): number {
  const name = commandNameOf(line) ?? '';
  const timeoutRule = blockingTimeouts.find(([names]) => names.has(name));
  if (!timeoutRule) return 0;
  const timeout = Number(timeoutRule[1].exec(Buffer.from(line).toString('latin1'))?.[1]);
  return timeout === 0 ? Number.POSITIVE_INFINITY : timeout > 0 ? timeout * timeoutRule[2] : 0;
}

/** Returns the database number of a SELECT line (NaN if invalid), or undefined for any other line. */
export const selectedDatabase = (line: Uint8Array): number | undefined =>
  nameOf(line) === 'SELECT' ? Number(firstArgs(line, 2)[1]) : undefined;

/** Whether the line is `REPLIES RAW`. */
export function asksForRaw(line: Uint8Array): boolean {
  return nameOf(line) === 'REPLIES' && firstArgs(line, 3).join(' ') === 'REPLIES RAW';
}

/** The CLI's reply to REPLIES RAW. Raw bytes could control a terminal, and a reconnect would lose the mode. */
export const noRawReplies = 'ERR unsupported the CLI shows replies as JSON; REPLIES RAW is for programs';

/** Whether the line is a write that can have a sequence outside a transaction. */
export function takesSequence(line: Uint8Array): boolean {
  return sequencedCommands.has(nameOf(line) ?? '');
}

/** The kind of a line. `line` has no newline. */
export function kindOf(line: Uint8Array): CommandKind {
  const name = nameOf(line);
  if (name === undefined) return 'constant';
  const command = commandNameOf(line);
  if (command?.startsWith('BEGIN')) return 'begin';
  if (command === 'COMMIT') return 'commit';
  // With arguments, ROLLBACK and QUIT are usage errors and change nothing.
  return Object.hasOwn(commandsWithOwnKind, name) && hasArguments(line) ? 'constant' : (kinds.get(name) ?? 'write');
}

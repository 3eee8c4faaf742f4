/** Maps the kernel's counters (assembly/front/command-stats.ts) to command and error names. */
import { commands, messageNames, messages } from '../../shared/protocol/commands.js';
import { redisCommands } from '../../shared/protocol/redis-commands.js';
import { FIRST_RESP_MESSAGE, respMessageNames, respMessages, respTexts } from '../../shared/protocol/resp.js';

/** Offset of RESP commands in the kernel's command numbers. Must match assembly/front/permissions.ts. */
export const RESP_BASE = 256;

export interface CommandStats {
  /** Call counts by lower-case command name, for both protocols together. Unused commands are omitted. */
  readonly commands: Readonly<Record<string, number>>;
  /** Error counts by kind, including zeros. */
  readonly errors: Readonly<Record<string, number>>;
  /** Error counts by RESP error code. */
  readonly errorCodes: Readonly<Record<string, number>>;
  /** Keyspace hits and misses of the kernel's reads. */
  readonly hits: number;
  readonly misses: number;
  /** The number of expired keys that this store has removed or overwritten. */
  readonly expired: number;
}

/** Maps RESP error codes to error kinds. Scripts can invent codes, so unlisted codes count as `other`. */
const kindsByRespCode = new Map([
  ['UNKNOWN', 'unknown-outcome'],
  ['CLUSTERDOWN', 'no-leader'],
  ['TRYAGAIN', 'timeout'],
  ['OOM', 'out-of-memory'],
  ['MISCONF', 'disk-full'],
  ['EXECABORT', 'aborted'],
  ['NOAUTH', 'denied'],
  ['NOPERM', 'denied'],
  ['WRONGPASS', 'denied'],
]);

/** The error kind of a RESP or line-protocol reply; undefined if the reply is not an error. */
export function errorKind(reply: string): string | undefined {
  if (reply.startsWith('-')) return kindsByRespCode.get(/\w*/.exec(reply.slice(1, 16))![0]) ?? 'other';
  return reply.startsWith('UNKNOWN ') ? 'unknown-outcome' : /^ERR (\S+)/.exec(reply)?.[1];
}

const codesByKind = new Map([...kindsByRespCode].map(([code, kind]) => [kind, code]))
  .set('denied', 'NOPERM')
  .set('wrong-type', 'WRONGTYPE');

/** The RESP error code for an error reply in either protocol. Free-form errors, such as a script's, count as ERR. */
export function errorCode(error: string): string {
  return (error.startsWith('-') ? /^-([A-Z]{1,32})\s/.exec(error)?.[1] : codesByKind.get(errorKind(error)!)) ?? 'ERR';
}

/** RESP-only errors count as syntax errors, unless their error code implies another kind. */
const kindInTable = (text: string): string | undefined => errorKind(text)?.replace(/^other$/, 'syntax');

type Names = readonly (readonly [at: number, name: string | undefined])[];

const commandNames: Names = [
  [0, 'invalid'],
  ...commands.map(({ code, name }) => [code, name.toLowerCase()] as const),
  ...redisCommands.map(({ name }, commandIndex) => [RESP_BASE + commandIndex, name] as const),
];
/** The names of the commands of both protocols, by their numbers in the kernel. */
export const commandsByNumber = new Map(commandNames.slice(1));
export const numbersOfRedisCommands = new Map(redisCommands.map(({ name }, at) => [name, RESP_BASE + at]));
const errorNames: Names = [
  ...messageNames.map((name, at) => [at, kindInTable(messages[name])] as const),
  ...respMessageNames.map((name, at) => [FIRST_RESP_MESSAGE + at, kindInTable(respMessages[name])] as const),
];
const texts = respTexts();
const errorCodes: Names = errorNames.map(([at, kind]) => [at, kind && errorCode(texts[at]!)]);
if (FIRST_RESP_MESSAGE + respMessageNames.length > 256) throw new Error('the kernel counts at most 256 messages');

/** Errors that reject a command before it runs. The only arity errors that the node reports are for subcommands. */
const rejectionPattern =
  /^-(NOAUTH|NOPERM|OOM|MISCONF|CLUSTERDOWN|TRYAGAIN|ERR Can't execute|ERR wrong number.*\|\S+) /;
const isRejectionByMessage = texts.map((text) => text === respMessages.wrongArity || rejectionPattern.test(text));

/** Counts the RESP calls whose whole reply was an error, by command name. */
export class FailedCalls {
  readonly rejected: Record<string, number> = {};
  readonly failed: Record<string, number> = {};

  addMessage(command: number, message: number): void {
    if (command >= RESP_BASE) this.#add(redisCommands[command - RESP_BASE]!.name, isRejectionByMessage[message]!);
  }

  /** Counts the reply if it is an error. `name` must be a known command, in upper or lower case. */
  addReply(name: string, reply: string): void {
    if (reply.startsWith('-')) this.#add(name.toLowerCase(), rejectionPattern.test(reply.slice(0, 100)));
  }

  #add(name: string, isRejected: boolean): void {
    const counts = isRejected ? this.rejected : this.failed;
    counts[name] = (counts[name] ?? 0) + 1;
  }
}

function sumByName(names: Names, counts: Float64Array): Record<string, number> {
  const sums: Record<string, number> = {};
  for (const [at, name] of names) if (name !== undefined) sums[name] = (sums[name] ?? 0) + counts[at]!;
  return sums;
}

export function readCommandStats(
  commandCounts: Float64Array,
  errorCounts: Float64Array,
  keyCounts: Uint32Array,
): CommandStats {
  const usedCommands = Object.entries(sumByName(commandNames, commandCounts)).filter(([, count]) => count > 0);
  // The layout is defined in assembly/table/key-counts.ts.
  const readCounter = (at: number): number => keyCounts[2 * at]! + keyCounts[2 * at + 1]! * 2 ** 32;
  return {
    commands: Object.fromEntries(usedCommands),
    errors: { ...sumByName(errorNames, errorCounts), other: 0 },
    errorCodes: sumByName(errorCodes, errorCounts),
    hits: readCounter(1),
    misses: readCounter(0) - readCounter(1),
    expired: readCounter(2),
  };
}

/**
 * Runs one executor command between BEGIN and COMMIT. The command reads the kernel transaction's snapshot and pending
 * writes, and adds its effects to those writes. A write is also recorded for the leader (replay.ts).
 *
 * Invariant: each reply also holds at the commit. A write or a short read on one collection is checked only by its
 * reply, so different fields do not conflict, nor do appends. All other commands check the revisions of their keys.
 */

import { isString, ValueType } from '../../../core/store/collections.js';
import { entryOverheadBytes, type WasmTransaction } from '../../../core/store/wasm-transaction.js';
import { ReplayLimit, ReplayOp } from '../../../shared/base/format.js';
import { isNamed } from '../../../shared/protocol/command-sets/command-set.js';
import { independentOfNewIds, storingReads } from '../../../shared/protocol/command-sets/execution.js';
import {
  type Allowed,
  type Answers,
  type Changes,
  type ExecutionContext,
  Keyspace,
  type StoredItem,
} from '../../commands/keyspace.js';
import { lineReply } from '../../commands/replies/line-reply.js';
import { Failure, type Reply } from '../../commands/replies/reply.js';
import { seededRandom } from '../../commands/scripts/seeded.js';
import { generatesId } from '../../commands/streams/entries.js';
import { commandNamed, keysOf, subcommandNamed } from '../../commands/table/lookup.js';
import type { Args } from '../calls.js';
import type { Client } from '../client.js';
import type { Cost } from '../request.js';
import { noChanges, type RunClock } from '../run-request.js';
import { runCall, Slice, withoutTimeLimit } from '../slice.js';
import { Lookups } from './lookups.js';
import { encodeCommand, type Operation, queuedReply, visibleReply } from './operations.js';

export const tooLarge =
  'ERR too-large in a transaction, one command may read about 100,000 elements or 8 MiB, and write about 10,000 ' +
  'elements or a string of 1 MiB; use less data in each command, or a script';

/** Reads that cost about as much as their reply, and whose reply depends on neither the clock nor the node. */
const repeatableReads: ReadonlySet<string> = new Set([
  ...['hget', 'hmget', 'hexists', 'hlen', 'hstrlen'],
  ...['sismember', 'smismember', 'scard'],
  ...['zscore', 'zmscore', 'zcard', 'zrank', 'zrevrank', 'zrange'],
  ...['lindex', 'llen', 'lrange'],
  ...['xlen', 'xrange', 'xrevrange'],
]);

export interface CommandContext {
  readonly transaction: WasmTransaction;
  readonly client: Client;
  readonly permissions: Allowed;
  readonly now: ExecutionContext;
  readonly clock: RunClock;
  readonly answers: Answers | undefined;
}

/** A command that has run, but has not yet been added to its transaction. */
export interface PendingCommand {
  /** The reply line, without its newline. */
  readonly line: string;
  readonly cost?: Cost | undefined;
  /** Adds the command to the transaction. Returns an error line if it does not fit. May throw RolledBack. */
  record?(): string | undefined;
}

export function runInTransaction(
  args: Args,
  context: CommandContext,
): PendingCommand | { readonly serverCalls: readonly string[] } {
  const { transaction, client, permissions, now, clock, answers } = context;
  const lookups = new Lookups(transaction);
  const [seed, { logTime }] = [now.random.float(), transaction];
  const wallTime = now.wallTime - (now.logTime - logTime);
  const keyspace = new Keyspace(lookups, { ...now, logTime, wallTime, random: seededRandom(seed) });
  keyspace.allowsOptionalWrites = true;
  keyspace.observer = lookups;
  const slice = new Slice(withoutTimeLimit(clock));
  // As in an EXEC, a blocking command replies at once.
  const result = runCall(
    { program: { kind: 'exec', parts: [args] }, database: client.database, answers },
    permissions,
    keyspace,
    slice,
  );
  if ('stop' in result) return result.stop === 'asks' ? { serverCalls: result.details } : { line: tooLarge };
  const reply = visibleReply(args[0]!, Array.isArray(result.reply) ? (result.reply[0] as Reply) : result.reply);
  const line = lineReply(reply, client.isRaw, true);
  if (line.startsWith('ERR too-large reply')) return { line: tooLarge };
  // The transaction can no longer commit, so nothing is recorded.
  if (reply instanceof Failure) return { line, cost: result.cost };
  const isWrite = writes(args);
  // Discard a read's changes. It can only have deleted expired fields, which later commands also see as expired.
  const changes = isWrite ? result.changes : noChanges;
  const writesLargeString = changes.effects.some(({ value, type }) => value !== null && type === ValueType.largeString);
  if (writesLargeString) return { line: tooLarge };
  const isRepeatable = isWrite || isShortRead(args, line, transaction);
  keyspace.undo();
  const usage = usageOf({ args, reply, seed, isWrite, isRepeatable, changes, lookups }, keyspace);
  return { line, cost: result.cost, record: () => record(transaction, usage) };
}

function writes(args: Args): boolean {
  const row = commandNamed(args[0]!)!;
  if (storingReads.has(row.name)) return keysOf(args).length > 1;
  return (row.subcommands.length > 0 ? subcommandNamed(args) : row)?.flags.includes('write') ?? false;
}

const isShortRead = (args: Args, line: string, { operationBytes }: WasmTransaction): boolean =>
  repeatableReads.has(args[0]!.toLowerCase()) &&
  args.reduce((sum, arg) => sum + arg.length, operationBytes + line.length) <= ReplayLimit.readBytes;

/** Whether a command other than XADD is independent of the ids that a stream has just generated. */
const ignoresNewIds = ([name, , strategy]: Args): boolean =>
  independentOfNewIds.has(name!) || (isNamed(name!, 'xtrim') && isNamed(strategy ?? '', 'maxlen'));

const hasOnlyCollections = (
  lookedUpItems: ReadonlyMap<string, StoredItem | undefined>,
  { effects }: Changes,
): boolean =>
  [...lookedUpItems.values()].every((item) => !item || !isString(item.type)) &&
  effects.every(({ value, type }) => value === null || !isString(type));

interface FinishedCommand {
  readonly args: Args;
  readonly reply: Reply;
  readonly seed: number;
  readonly isWrite: boolean;
  /** Whether the leader may run the command again. */
  readonly isRepeatable: boolean;
  readonly changes: Changes;
  readonly lookups: Lookups;
}

/** What a command adds to its transaction. */
interface CommandUsage extends Pick<FinishedCommand, 'isWrite' | 'changes' | 'lookups'> {
  readonly maySkipRevisionCheck: boolean;
  readonly timeChecks: readonly Operation[];
  /** Undefined for a read that checks revisions. */
  readonly command: Operation | undefined;
}

function usageOf(finished: FinishedCommand, keyspace: Keyspace): CommandUsage {
  const { args, reply, seed, isWrite, isRepeatable, changes, lookups } = finished;
  // Also count keys that were named but not looked up. The replay might read such a key before it repeats the kernel's
  // write to that key.
  const hasOneKey = lookups.items.size === 1 && keysOf(args).every((key, _, keys) => key === keys[0]);
  const maySkipRevisionCheck = isRepeatable && hasOneKey && hasOnlyCollections(lookups.items, changes);
  const hasNewId = reply === queuedReply && isNamed(args[0]!, 'xadd') && generatesId(args);
  const timeChecks = lookups.fieldChecks(keyspace, maySkipRevisionCheck);
  if (!hasNewId && !ignoresNewIds(args)) timeChecks.push(...lookups.keptIds());
  const [key, date] = [hasNewId ? keyspace.storedKey(args[1]!) : '', keyspace.wallTime];
  const data =
    isWrite || maySkipRevisionCheck ? encodeCommand({ seed, date, line: lineReply(reply, true), args }) : undefined;
  const command = data === undefined ? undefined : { code: ReplayOp.command, key, data };
  return { isWrite, changes, lookups, maySkipRevisionCheck, timeChecks, command };
}

function record(transaction: WasmTransaction, usage: CommandUsage): string | undefined {
  const { lookups, isWrite, maySkipRevisionCheck, timeChecks, command, changes } = usage;
  const refusal = transaction.refusal(bytesOf(transaction, usage), isWrite);
  if (refusal) return refusal;
  for (const key of lookups.items.keys()) transaction.check(key, maySkipRevisionCheck, lookups.mustExist(key));
  for (const { code, key, data } of timeChecks) transaction.addOperation(code, key, data);
  if (command === undefined) return undefined;
  for (const key of lookups.items.keys()) transaction.replayWrite(key);
  // A transaction whose writes change nothing is serialized at its snapshot, like one that only reads.
  const hasEffects = changes.effects.length > 0 || changes.events !== '';
  transaction.addOperation(command.code, command.key, command.data, hasEffects);
  for (const { key, value, type, deadline } of changes.effects) transaction.putKey(key, value, type, deadline);
  for (const { key, value } of changes.pages) transaction.putPage(key, value);
  return undefined;
}

const operationBytes = ({ key, data }: Operation): number => entryOverheadBytes + key.length + data.length;

/** The maximum number of bytes that `record` adds to the transaction. */
function bytesOf(transaction: WasmTransaction, { lookups, timeChecks, command, changes }: CommandUsage): number {
  let bytes = 0;
  // A key needs a check of its revision or, if the transaction has written it, of its existence.
  for (const key of lookups.items.keys()) bytes += entryOverheadBytes + key.length;
  for (const operation of timeChecks) bytes += operationBytes(operation);
  if (command === undefined) return bytes;
  for (const key of lookups.items.keys()) bytes += transaction.ownBytes(key, false).unreplayed;
  for (const writeList of [changes.effects, changes.pages])
    for (const { key, value } of writeList) {
      const { replaced } = transaction.ownBytes(key, writeList === changes.pages);
      bytes += entryOverheadBytes + key.length + (value?.length ?? 0) - replaced;
    }
  return bytes + operationBytes(command);
}

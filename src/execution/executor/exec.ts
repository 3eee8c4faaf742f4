/**
 * Parses the queue of an EXEC. All commands on keys become one call. The node answers the remaining commands after that
 * call, keeping the reply order (replies.ts).
 */

import { ListedArgs, PackedArgs, takeInSlices } from '../../core/store/packed-args.js';
import { assert } from '../../shared/base/assert.js';
import { pad4 } from '../../shared/base/format.js';
import { isNamed } from '../../shared/protocol/command-sets/command-set.js';
import { functionCalls } from '../../shared/protocol/command-sets/execution.js';
import { isExecutable } from '../../shared/protocol/redis-row.js';
import { parseDatabase } from '../commands/arguments.js';
import { hasFunction } from '../commands/commands.js';
import { Failure, ok, type Status } from '../commands/replies/reply.js';
import { Writer } from '../commands/replies/wire.js';
import { commandNamed, subcommandNamed } from '../commands/table/lookup.js';
import { type Args, flushRefusal, leadingArgsOf, partOf, recordSource } from './calls.js';
import type { Client, Submitted } from './client.js';
import { type Bulk, queuedLength } from './long/bulk.js';
import { isMessage } from './messages.js';
import type { Call } from './request.js';
import type { Part, Watched } from './run-request.js';
import type { Scripts } from './scripts/scripts.js';
import type { Server } from './server.js';

interface Dependencies {
  readonly scripts: Scripts;
  readonly server: Server;
}

/** The main thread keeps only this many commands of a bulk EXEC. */
const maxVisibleParts = 300;
/** Parsing yields to other clients after this many arguments or bytes. */
const argsPerSlice = 8_192;
const bytesPerSlice = 256 * 1024;

type Pause = () => Promise<void>;

/** An EXEC as the kernel hands it over (assembly/front/redis/hosted.ts). */
export interface Exec {
  /** Undefined if the EXEC has no key commands and watches no key. */
  readonly call: Call | undefined;
  /**
   * One slot per queued command: its arguments if this node runs it, its reply if that is already known, or undefined
   * if its reply comes from `call`.
   */
  readonly places: readonly ReplySlot[];
  /** The client's state after the EXEC. Undefined for a pipelined transaction, which has no SELECT. */
  readonly selection?: Pick<Client, 'database' | 'wasSelectRefused'>;
}

export type ReplySlot = Args | Status | Failure | number | undefined;

/** Whether a request with this command is a transaction. MULTI stands for a whole pipelined transaction. */
export const isTransaction = (name: string): boolean => name === 'exec' || name === 'multi';

function queuedCommandsOf({ args }: Submitted): Args[] {
  const stream = new ListedArgs(args);
  const commands: Args[] = [];
  for (stream.skip(2); !stream.isDone; ) commands.push(stream.take(queuedLength(stream)));
  return commands;
}

/** The replies to MULTI and the queued commands, if the front has left those to the host. */
export const queueingReplies = (request: Submitted): string =>
  request.args[0] === 'MULTI' ? `+OK\r\n${'+QUEUED\r\n'.repeat(queuedCommandsOf(request).length)}` : '';

/**
 * Parses a pipelined transaction, which is short, has no WATCH, and contains only key and publish commands. Returns a
 * Failure if one of its scripts cannot run; the caller must then use `execOf`.
 */
export function pipelinedExecOf(request: Submitted, scripts: Scripts, database: number): Exec | Failure {
  assert(request.args[1] === '', 'exec: a transaction in a run is packed, or watches keys');
  const parts: Part[] = [];
  const places: ReplySlot[] = [];
  for (const command of queuedCommandsOf(request)) {
    const part = isMessage(command) ? undefined : partOf(command, scripts);
    if (part instanceof Failure) return part;
    if (part) parts.push(part);
    places.push(part ? undefined : command);
  }
  return { call: parts.length > 0 ? { program: { kind: 'exec', parts }, database } : undefined, places };
}

/** Splits an EXEC's queued commands into program parts, and records where each reply comes from. */
class ExecPlan {
  readonly parts: Part[] = [];
  readonly places: ReplySlot[] = [];
  readonly bulk: (Required<Bulk> & { readonly sources: Map<string, string> }) | undefined;
  #hasNewLibraries = false;

  constructor(packed: Submitted['packed']) {
    this.bulk = packed && {
      packed: packed.blocks,
      count: packed.count,
      isPart: new Uint8Array(packed.count >> 1),
      sources: new Map(),
    };
  }

  /**
   * Adds a command. `selectedDatabase` is its database, or its refusal. Returns the work done, counted in arguments.
   */
  add(command: Args, length: number, selectedDatabase: number | Failure, scripts: Scripts): number {
    this.#hasNewLibraries ||= changesLibraries(command);
    const refusal = this.#hasNewLibraries && functionCalls.has(command[0]!) ? staleFunctionError : selectedDatabase;
    const { part, place } = refusal instanceof Failure ? { place: refusal } : placeOf(command, length, scripts);
    if (part) this.#addPart(command, part);
    this.places.push(place);
    // Count extra work for a script, because looking up its source may compile it.
    return length + (part && 'source' in part ? 20 + (part.source.length >> 2) : 0);
  }

  #addPart(command: Args, part: Part): void {
    const { parts, places, bulk } = this;
    if (bulk) {
      bulk.isPart[places.length] = 1;
      recordSource(bulk.sources, command, part);
    }
    // Keep one script beyond `maxVisibleParts`, so that SCRIPT KILL can see that the transaction contains a script.
    if (!bulk || parts.length < maxVisibleParts || ('source' in part && parts.length === maxVisibleParts))
      parts.push(part);
  }
}

export async function execOf(
  { args, packed }: Submitted,
  client: Client,
  executor: Dependencies,
  pause: Pause,
): Promise<Exec> {
  const selection = { database: client.database, wasSelectRefused: client.wasSelectRefused };
  const stream = packed ? new PackedArgs(packed.blocks) : new ListedArgs(args);
  const watched = await parseWatched(stream.take(2)[1]!, pause);
  const plan = new ExecPlan(packed);
  const { parts, places, bulk } = plan;
  for (let argsSincePause = 0; !stream.isDone; ) {
    const length = queuedLength(stream);
    let command = stream.take(bulk ? 1 : length);
    if (bulk && commandNamed(command[0]!)!.runs === 'node') {
      command = command.concat(await takeInSlices(stream, pause, length - 1));
      argsSincePause += command.at(-1)!.length >> 10;
    } else if (bulk) {
      command = leadingArgsOf(command[0]!, stream, length);
      stream.skip(length - command.length);
    }
    const isSelect = commandNamed(command[0]!)!.name === 'select';
    const selectedDatabase = isSelect
      ? await resolveSelect(command, client, executor)
      : (flushRefusal(selection, command) ?? selection.database);
    if (isSelect) selection.wasSelectRefused = selectedDatabase instanceof Failure;
    if (typeof selectedDatabase === 'number') selection.database = selectedDatabase;
    argsSincePause += plan.add(command, length, selectedDatabase, executor.scripts);
    if (argsSincePause < argsPerSlice) continue;
    await pause();
    argsSincePause = 0;
  }
  const call: Call = { program: { kind: 'exec', parts }, database: client.database, watched, bulk };
  return { call: parts.length + watched.count > 0 ? call : undefined, places, selection };
}

/** Library changes run after the other commands of their EXEC, so a later FCALL would run the old code. */
const changesLibraries = (command: Args): boolean =>
  isNamed(command[0]!, 'function') && subcommandNamed(command)?.needs === 'functions';
const staleFunctionError = new Failure(
  'ERR FCALL cannot follow a change of libraries in one EXEC; change them before MULTI',
);

/** Resolves a queued SELECT on this node, so that the connection and the executed commands use the same database. */
async function resolveSelect([, index]: Args, client: Client, { server }: Dependencies): Promise<number | Failure> {
  const database = parseDatabase(index!, 'on');
  if (database === 0 || database instanceof Failure) return database;
  const refusal = await server.databases.refusalOf(client, database);
  if (refusal?.code === 'CLUSTERDOWN') throw refusal;
  return refusal ?? database;
}

function placeOf(command: Args, length: number, scripts: Scripts): { part?: Part; place?: ReplySlot } {
  const row = commandNamed(command[0]!)!;
  // Load the script now: SCRIPT LOAD is answered after the key commands, but a later EVALSHA may need it.
  if (row.name === 'script' && isNamed(command[1] ?? '', 'load')) scripts.add(command[2]!);
  if (row.runs === 'node') return { place: command };
  // This is UNWATCH, which has no effect inside EXEC.
  if (!isExecutable(row) && !hasFunction(row.name)) return { place: ok };
  const part = partOf(command, scripts, length);
  return part instanceof Failure ? { place: part } : { part };
}

/** Parses the watched keys, which are encoded like the checks of a COMMIT (docs/internals/formats.md). */
async function parseWatched(arg: string, pause: Pause): Promise<Watched> {
  const bytes = Buffer.from(arg, 'latin1');
  let [count, checks] = [0, ''];
  for (let at = 0; at < bytes.length; ) {
    if (at > 0) await pause();
    const writer = new Writer();
    for (const end = Math.min(at + bytesPerSlice, bytes.length); at < end; count++) {
      const length = bytes.readUInt32LE(at);
      writer.text(arg.slice(at + 12, at + 12 + length));
      writer.number(bytes.readUInt32LE(at + 4) + bytes.readUInt32LE(at + 8) * 2 ** 32);
      at += 12 + pad4(length);
    }
    // Copying flattens the string slice by slice, instead of all at once later.
    checks += Buffer.from(writer.content, 'latin1').toString('latin1');
  }
  return { count, checks };
}

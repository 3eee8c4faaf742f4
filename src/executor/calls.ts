/** Parses arguments into executor calls. */

import { assert } from '../assert/assert.js';
import { databaseIn } from '../commands/arguments.js';
import { hasFunction } from '../commands/commands.js';
import { Failure, ok, type Status } from '../commands/replies/reply.js';
import { Writer } from '../commands/replies/wire.js';
import { headOf } from '../commands/scripts/head.js';
import type { Script } from '../commands/scripts/run.js';
import { commandNamed, integerIn, keysOf, subcommandNamed } from '../commands/table/lookup.js';
import { pad4 } from '../format/format.js';
import { isExecutable } from '../protocol/redis-row.js';
import { ListedWords, PackedWords, takeInSlices, type WordStream } from '../store/packed-words.js';
import { type Client, firstWords, type Submitted } from './client.js';
import type { Executor } from './executor.js';
import { queuedLength, scriptIn } from './long/bulk.js';
import { type Call, partsOf } from './request.js';
import type { Part, Watched } from './run-request.js';
import type { Scripts } from './scripts/scripts.js';

export type Args = readonly string[];

export const noScript = new Failure('NOSCRIPT No matching script. Please use EVAL.');

/** The node's thread sees so many parts of a bulk request, and so many bytes of a word: enough for most keys. */
const firstParts = 300;
const firstBytes = 1_024;
/** Between so many words, or bytes, other clients are served. */
const wordsInRow = 8_192;
const bytesInRow = 256 * 1024;

type Pause = () => Promise<void>;

/** A command as the executor runs it, or why it cannot. It has `length` words, of which `args` are the first. */
function partOf(args: Args, scripts: Scripts, length = args.length): Part | Failure {
  const { name, needs } = commandNamed(args[0]!)!;
  // The leader may run release 0.5, which knows this command only as RESTORE.
  if (name === 'restore-asking') return args.with(0, 'RESTORE');
  return needs === 'script' ? scriptOf(name, args, length, scripts) : args;
}

function scriptOf(name: string, args: Args, length: number, scripts: Scripts): Script | Failure {
  const count = integerIn(args[2]!);
  const isFunction = name.startsWith('fcall');
  if (count === undefined && isFunction) return new Failure('ERR Bad number of keys provided');
  if (count === undefined) return new Failure('ERR value is not an integer or out of range');
  if (count > length - 3) return new Failure("ERR Number of keys can't be greater than number of args");
  if (count < 0) return new Failure("ERR Number of keys can't be negative");
  if (!name.startsWith('evalsha')) {
    if (!isFunction) scripts.add(args[1]!);
    return scriptIn(name, args, args[1]!);
  }
  const digest = args[1]!.toLowerCase();
  const kept = scripts.kept.source(digest);
  if (kept !== undefined) return scriptIn(name, args, kept, digest);
  const source = scripts.source(digest);
  if (source === undefined) return noScript;
  scripts.share(digest, source);
  return scriptIn(name, args, source);
}

/** Notes the source of a script that a command names by its digest. */
function noteSource(sources: Map<string, string>, args: Args, part: Part): void {
  if ('source' in part && /^evalsha/i.test(args[0]!)) sources.set(args[1]!.toLowerCase(), part.source);
}

/** The first arguments of a packed command of `length` words. A script needs all of its source. */
function beginningOf(name: string, stream: WordStream, length: number): Args {
  const source = commandNamed(name)!.needs === 'script' ? stream.take(1) : [];
  return [name, ...source, ...stream.take(Math.min(length, firstWords) - 1 - source.length, firstBytes)];
}

/** The call for a request other than EXEC, or why there is none. */
export function callOf(sent: Submitted, scripts: Scripts, database: number): Call | Failure {
  const { args, packed, sequenced } = sent;
  if (!packed) {
    const program = partOf(args, scripts);
    return program instanceof Failure ? program : { program, database, sequenced, sent };
  }
  const stream = new PackedWords(packed.blocks);
  const first = beginningOf(stream.take(1)[0]!, stream, packed.count);
  const program = partOf(first, scripts, packed.count);
  if (program instanceof Failure) return program;
  const sources = new Map<string, string>();
  noteSource(sources, first, program);
  return { program, database, sequenced, sent, bulk: { packed: packed.blocks, count: packed.count, sources } };
}

/** Whether a call cannot write, so that it needs no round. */
export function onlyReads({ program, sequenced }: Call): boolean {
  return sequenced === undefined && partsOf(program).every(isReading);
}

function isReading(part: Part): boolean {
  if (!('source' in part)) return !commandNamed(part[0]!)!.flags.includes('write');
  if (part.isReadOnly || part.isFunction) return part.isReadOnly;
  const head = headOf(part.source);
  return head instanceof Failure || head.isReadOnly === true;
}

/** Whether a call needs a recent log time, which costs a quiet cluster an entry (src/replica/time/passing-time.ts). */
export const showsTime = ({ program }: Call): boolean => partsOf(program).some(usesTime);

function usesTime(part: Part): boolean {
  if ('source' in part) return true;
  const { showsTime, flags } = commandNamed(part[0]!)!;
  return showsTime || (flags.includes('write') && !flags.includes('blocking'));
}

/** The keys of a blocking command on its own; undefined for any other call. */
export function blockingKeysOf({ program }: Call): Args | undefined {
  if ('parts' in program || 'source' in program) return undefined;
  return commandNamed(program[0]!)!.flags.includes('blocking') ? keysOf(program) : undefined;
}

// EXEC

/** An EXEC as the kernel hands it over (assembly/front/redis/hosted.ts). */
export interface Exec {
  /** Undefined: it has no part, and watches no key. */
  readonly call: Call | undefined;
  /** For each command: its words if the node answers it, its reply, or undefined if it is the next part. */
  readonly places: readonly Place[];
  /** The database that is selected after it. */
  readonly database: number;
}

export type Place = Args | Status | Failure | undefined;

/** Whether a request with this command is a transaction. MULTI stands for a whole one that has joined a run. */
export const isTransaction = (name: string): boolean => name === 'exec' || name === 'multi';

function queueOf({ args }: Submitted): Args[] {
  const stream = new ListedWords(args);
  const commands: Args[] = [];
  for (stream.skip(2); !stream.isDone; ) commands.push(stream.take(queuedLength(stream)));
  return commands;
}

/** The replies to MULTI and the queued commands, if the front has left those to the host. */
export const queueingReplies = (request: Submitted): string =>
  request.args[0] === 'MULTI' ? `+OK\r\n${'+QUEUED\r\n'.repeat(queueOf(request).length)}` : '';

/**
 * The call for a transaction that shares its run, and so is short, unwatched and only about keys. A Failure: one of
 * its scripts cannot run, so it needs `execOf`.
 */
export function pipelinedCallOf(request: Submitted, scripts: Scripts, database: number): Call | Failure {
  assert(request.args[1] === '', 'calls: a transaction in a run is packed, or watches keys');
  const parts = queueOf(request).map((command) => partOf(command, scripts));
  return parts.find((part) => part instanceof Failure) ?? { program: { parts: parts as Part[] }, database };
}

export async function execOf(
  { args, packed }: Submitted,
  client: Client,
  executor: Executor,
  pause: Pause,
): Promise<Exec> {
  let { database } = client;
  const stream = packed ? new PackedWords(packed.blocks) : new ListedWords(args);
  const watched = await watchedIn(stream.take(2)[1]!, pause);
  const bulk = packed && {
    packed: packed.blocks,
    count: packed.count,
    isPart: new Uint8Array(packed.count >> 1),
    sources: new Map(),
  };
  const parts: Part[] = [];
  const places: Place[] = [];
  for (let inRow = 0, hasNewLibraries = false; !stream.isDone; ) {
    const length = queuedLength(stream);
    let command = stream.take(bulk ? 1 : length);
    if (bulk && commandNamed(command[0]!)!.runs === 'node') {
      command = command.concat(await takeInSlices(stream, pause, length - 1));
      inRow += command.at(-1)!.length >> 10;
    } else if (bulk) {
      command = beginningOf(command[0]!, stream, length);
      stream.skip(length - command.length);
    }
    const selected =
      commandNamed(command[0]!)!.name === 'select' ? await selectedBy(command, client, executor) : database;
    if (typeof selected === 'number') database = selected;
    hasNewLibraries ||= changesLibraries(command);
    const refusal = hasNewLibraries && /^fcall/i.test(command[0]!) ? staleFunction : selected;
    const { part, place } =
      refusal instanceof Failure ? { place: refusal } : placeOf(command, length, executor.scripts);
    if (part && bulk) {
      bulk.isPart[places.length] = 1;
      noteSource(bulk.sources, command, part);
    }
    if (part && (!bulk || parts.length < firstParts)) parts.push(part);
    // SCRIPT KILL has to see that the queue has a script, however late that comes.
    else if (part && 'source' in part && parts.length === firstParts) parts.push(part);
    places.push(place);
    // Finding the source of a script may take a compilation.
    inRow += length + (part && 'source' in part ? 20 + (part.source.length >> 2) : 0);
    if (inRow < wordsInRow) continue;
    await pause();
    inRow = 0;
  }
  const call = { program: { parts }, database: client.database, watched, bulk };
  return { call: parts.length + watched.count > 0 ? call : undefined, places, database };
}

/** The node runs these after the other commands of their EXEC, so a later FCALL would run the old code. */
const changesLibraries = (command: Args): boolean =>
  /^function$/i.test(command[0]!) && subcommandNamed(command)?.needs === 'write';
const staleFunction = new Failure(
  'ERR FCALL cannot follow a change of libraries in one EXEC; change them before MULTI',
);

/** This node decides about a queued SELECT, so that the connection and the run agree. */
async function selectedBy([, index]: Args, client: Client, { server }: Executor): Promise<number | Failure> {
  const database = databaseIn(index!, 'on');
  if (database === 0 || database instanceof Failure) return database;
  const refusal = await server.databases.refusalOf(client, database);
  if (refusal?.code === 'CLUSTERDOWN') throw refusal;
  return refusal ?? database;
}

function placeOf(command: Args, length: number, scripts: Scripts): { part?: Part; place?: Place } {
  const row = commandNamed(command[0]!)!;
  // The node answers SCRIPT LOAD after the others, but a later EVALSHA needs the script now.
  if (row.name === 'script' && /^load$/i.test(command[1]!)) scripts.add(command[2]!);
  if (row.runs === 'node') return { place: command };
  // UNWATCH, which has nothing left to do.
  if (!isExecutable(row) && !hasFunction(row.name)) return { place: ok };
  const part = partOf(command, scripts, length);
  return part instanceof Failure ? { place: part } : { part };
}

/** Each check is as in a COMMIT (docs/internals/formats.md). */
async function watchedIn(word: string, pause: Pause): Promise<Watched> {
  const bytes = Buffer.from(word, 'latin1');
  let [count, checks] = [0, ''];
  for (let at = 0; at < bytes.length; ) {
    if (at > 0) await pause();
    const writer = new Writer();
    for (const end = Math.min(at + bytesInRow, bytes.length); at < end; count++) {
      const length = bytes.readUInt32LE(at);
      writer.text(word.slice(at + 12, at + 12 + length));
      writer.number(bytes.readUInt32LE(at + 4) + bytes.readUInt32LE(at + 8) * 2 ** 32);
      at += 12 + pad4(length);
    }
    // The copy joins the pieces now, and not those of all slices at once.
    checks += Buffer.from(writer.content, 'latin1').toString('latin1');
  }
  return { count, checks };
}

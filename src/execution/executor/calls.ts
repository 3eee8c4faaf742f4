/** Parses arguments into executor calls. */

import { type ArgStream, PackedArgs } from '../../core/store/packed-args.js';
import { isNamed } from '../../shared/protocol/command-sets/command-set.js';
import { callsByDigest } from '../../shared/protocol/command-sets/execution.js';
import { notInteger } from '../commands/arguments.js';
import { mayWrite } from '../commands/etcd/requests.js';
import { Failure } from '../commands/replies/reply.js';
import { parseShebang } from '../commands/scripts/head.js';
import type { Script } from '../commands/scripts/run.js';
import { commandNamed, integerIn, keysOf } from '../commands/table/lookup.js';
import { type Client, firstArgs, type Submitted } from './client.js';
import { scriptIn } from './long/bulk.js';
import { type Call, partsOf } from './request.js';
import type { Part } from './run-request.js';
import type { Scripts } from './scripts/scripts.js';

export type Args = readonly string[];

export const noScript = new Failure('NOSCRIPT No matching script. Please use EVAL.');

/** The main thread reads only this many bytes of each argument of a bulk request, enough for most keys. */
const maxArgPrefixBytes = 1_024;

/** Converts a command to its executable form, or a failure. `args` may be only a prefix of its `length` arguments. */
export function partOf(args: Args, scripts: Scripts, length = args.length): Part | Failure {
  const { name, needs } = commandNamed(args[0]!)!;
  return needs === 'script' ? scriptOf(name, args, length, scripts) : args;
}

function scriptOf(name: string, args: Args, length: number, scripts: Scripts): Script | Failure {
  const keyCount = integerIn(args[2]!);
  const isFunction = name.startsWith('fcall');
  if (keyCount === undefined && isFunction) return new Failure('ERR Bad number of keys provided');
  if (keyCount === undefined) return notInteger;
  if (keyCount > length - 3) return new Failure("ERR Number of keys can't be greater than number of args");
  if (keyCount < 0) return new Failure("ERR Number of keys can't be negative");
  if (!name.startsWith('evalsha')) {
    if (!isFunction) scripts.add(args[1]!);
    return scriptIn(name, args, args[1]!);
  }
  const digest = args[1]!.toLowerCase();
  const replicatedSource = scripts.kept.source(digest);
  if (replicatedSource !== undefined) return scriptIn(name, args, replicatedSource, digest);
  const source = scripts.source(digest);
  if (source === undefined) return noScript;
  scripts.share(digest, source);
  return scriptIn(name, args, source);
}

/** Adds the script's source to `sources` if the command names the script by digest. */
export function recordSource(sources: Map<string, string>, args: Args, part: Part): void {
  if ('source' in part && callsByDigest.has(args[0]!)) sources.set(args[1]!.toLowerCase(), part.source);
}

/** Reads the leading arguments of a packed command that has `length` in all. A script's source is never truncated. */
export function leadingArgsOf(name: string, stream: ArgStream, length: number): Args {
  const source = commandNamed(name)!.needs === 'script' ? stream.take(1) : [];
  return [name, ...source, ...stream.take(Math.min(length, firstArgs) - 1 - source.length, maxArgPrefixBytes)];
}

/** The error for a FLUSHDB that would empty another database than the client has asked for. */
export function flushRefusal(client: Pick<Client, 'database' | 'wasSelectRefused'>, [name]: Args): Failure | undefined {
  if (!client.wasSelectRefused || commandNamed(name!)!.name !== 'flushdb') return undefined;
  const problem = `FLUSHDB would empty database ${client.database}, because this connection's SELECT was refused`;
  return new Failure(
    `ERR ${problem}; remove the database number from the URL, or send SELECT ${client.database} first`,
  );
}

/** Builds the call for a request other than EXEC, or returns a Failure if it is invalid. */
export function callOf(sent: Submitted, scripts: Scripts, database: number): Call | Failure {
  const { args, packed, sequenced } = sent;
  if (!packed) {
    const program = partOf(args, scripts);
    return program instanceof Failure ? program : { program, database, sequenced, sent };
  }
  const stream = new PackedArgs(packed.blocks);
  const leadingArgs = leadingArgsOf(stream.take(1)[0]!, stream, packed.count);
  const program = partOf(leadingArgs, scripts, packed.count);
  if (program instanceof Failure) return program;
  const sources = new Map<string, string>();
  recordSource(sources, leadingArgs, program);
  return { program, database, sequenced, sent, bulk: { packed: packed.blocks, count: packed.count, sources } };
}

/** Whether a call cannot write, so that it needs no round. */
export function onlyReads({ program, sequenced }: Call): boolean {
  switch (program.kind) {
    case 'etcd':
      return !mayWrite(program.request);
    case 'replay':
      return false;
    case 'exec':
    case undefined:
      return sequenced === undefined && partsOf(program).every(isReading);
  }
}

/** Whether a call needs no read barrier. No value of the options of LOCKINFO can be the word STALE. */
export const acceptsStale = ({ program }: Call): boolean =>
  program.kind === 'etcd'
    ? program.isSerializable === true
    : Array.isArray(program) &&
      isNamed(program[0], 'lockinfo') &&
      program.slice(2).some((arg) => isNamed(arg, 'stale'));

function isReading(part: Part): boolean {
  if (!('source' in part)) return !commandNamed(part[0]!)!.flags.includes('write');
  if (part.isReadOnly || part.isFunction) return part.isReadOnly;
  const shebang = parseShebang(part.source);
  return shebang instanceof Failure || shebang.isReadOnly === true;
}

/** Whether a call needs a recent log time. An idle cluster must append an entry for that (see passing-time.ts). */
export const showsTime = ({ program }: Call): boolean => program.kind === 'replay' || partsOf(program).some(usesTime);

function usesTime(part: Part): boolean {
  if ('source' in part) return true;
  const { showsTime, flags } = commandNamed(part[0]!)!;
  return showsTime || (flags.includes('write') && !flags.includes('blocking'));
}

/** Returns the keys of a blocking command outside MULTI and scripts, or undefined for any other call. */
export function blockingKeysOf({ program }: Call): Args | undefined {
  if (program.kind !== undefined || 'source' in program) return undefined;
  return commandNamed(program[0]!)!.flags.includes('blocking') ? keysOf(program) : undefined;
}

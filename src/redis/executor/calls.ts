/** Makes calls of the words that a client has sent. */

import { isExecutable } from '../../protocol/redis-row.js';
import { hasFunction } from '../commands/commands.js';
import { Failure, ok, type Reply } from '../reply.js';
import { headOf } from '../scripts/head.js';
import type { Script } from '../scripts/run.js';
import type { Scripts } from '../scripts/scripts.js';
import { commandNamed, integerIn, keysOf } from '../subcommands.js';
import { type Call, type Check, type KeptScript, partsOf } from './request.js';
import type { Part } from './run-request.js';

export type Words = readonly string[];

export const noScript = new Failure('NOSCRIPT No matching script. Please use EVAL.');

/** A command as the executor runs it, or why it cannot. */
export function partOf(words: Words, scripts: Scripts): Part | Failure {
  const { name, needs } = commandNamed(words[0]!)!;
  return needs === 'script' ? scriptOf(name, words, scripts) : words;
}

function scriptOf(name: string, words: Words, scripts: Scripts): Script | KeptScript | Failure {
  const count = integerIn(words[2]!);
  if (count === undefined) return new Failure('ERR value is not an integer or out of range');
  if (count > words.length - 3) return new Failure("ERR Number of keys can't be greater than number of args");
  if (count < 0) return new Failure("ERR Number of keys can't be negative");
  const [keys, args, isReadOnly] = [words.slice(3, 3 + count), words.slice(3 + count), name.endsWith('_ro')];
  if (!name.startsWith('evalsha')) {
    scripts.add(words[1]!);
    return { source: words[1]!, keys, args, isReadOnly };
  }
  const digest = words[1]!.toLowerCase();
  const kept = scripts.kept.source(digest);
  if (kept !== undefined) return { source: kept, keys, args, isReadOnly, digest };
  const source = scripts.source(digest);
  if (source === undefined) return noScript;
  scripts.share(digest, source);
  return { source, keys, args, isReadOnly };
}

/** Whether a call cannot write, so that it needs no round. */
export function onlyReads({ program, sequenced }: Call): boolean {
  return sequenced === undefined && partsOf(program).every(isReading);
}

function isReading(part: Part): boolean {
  if (!('source' in part)) return !commandNamed(part[0]!)!.flags.includes('write');
  if (part.isReadOnly) return true;
  const head = headOf(part.source);
  return head instanceof Failure || head.isReadOnly === true;
}

/** The keys of a blocking command on its own; undefined for any other call. */
export function blockingKeysOf({ program }: Call): Words | undefined {
  if ('parts' in program || 'source' in program) return undefined;
  return commandNamed(program[0]!)!.flags.includes('blocking') ? keysOf(program) : undefined;
}

// EXEC

/** An EXEC as the kernel hands it over (assembly/front/redis/hosted.ts). */
export interface Exec {
  readonly commands: readonly Words[];
  readonly parts: readonly Part[];
  readonly watched: readonly Check[];
  /** For each command: the position of its part, its reply, or undefined if the node answers it. */
  readonly places: readonly (number | Exclude<Reply, number> | undefined)[];
}

export function execOf(words: Words, scripts: Scripts): Exec {
  const commands = commandsIn(words);
  const parts: Part[] = [];
  const places = commands.map((command) => {
    const row = commandNamed(command[0]!)!;
    // The node answers SCRIPT LOAD after the others, but a later EVALSHA needs the script now.
    if (row.name === 'script' && /^load$/i.test(command[1]!)) scripts.add(command[2]!);
    if (row.runs === 'node') return undefined;
    // UNWATCH, which has nothing left to do.
    if (!isExecutable(row) && !hasFunction(row.name)) return ok;
    const part = partOf(command, scripts);
    return part instanceof Failure ? part : parts.push(part) - 1;
  });
  return { commands, parts, watched: checksIn(words[1]!), places };
}

function commandsIn(words: Words): readonly Words[] {
  const commands: Words[] = [];
  for (let at = 2; at < words.length; ) {
    const count = Buffer.from(words[at]!, 'latin1').readUInt32LE();
    commands.push(words.slice(at + 1, at + 1 + count));
    at += 1 + count;
  }
  return commands;
}

/** Each check is as in a COMMIT (docs/formats.md). */
function checksIn(word: string): readonly Check[] {
  const bytes = Buffer.from(word, 'latin1');
  const checks: Check[] = [];
  for (let at = 0; at < bytes.length; ) {
    const length = bytes.readUInt32LE(at);
    checks.push({ key: word.slice(at + 12, at + 12 + length), revision: Number(bytes.readBigUInt64LE(at + 4)) });
    at += 12 + ((length + 3) & ~3);
  }
  return checks;
}

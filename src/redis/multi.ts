/**
 * MULTI and EXEC with commands for which the kernel has no step (assembly/front/redis/hosted.ts). There are two kinds:
 *
 * - Some are about the connection, the node or messages, like PUBLISH. The kernel carries out the others as usual, in
 *   one step, and then the node answers these, each in its place.
 * - Some depend on the state or change it, like RENAME. Then all that concerns keys runs on a View, in one step
 *   (scripts/atomic.ts), and its replies are those of its place there.
 *
 * So messages leave once, after the commit, and none leaves when a watched key has changed.
 */

import type { Client } from '../node/clients/client.js';
import { batchesOf, type Command } from './batches.js';
import type { Tools } from './listing/listing.js';
import { elementsIn, encode, Failure, maxReplyBytes, ok, Ready, type Reply, type Status, sizeOf } from './reply.js';
import type { Watched } from './scripts/atomic.js';
import { publishedTogether } from './scripts/attempt.js';
import { Ended } from './scripts/lane.js';
import { execTooLong, type Part } from './scripts/program.js';
import { findScripts, scriptOf, transact } from './scripts/scripts.js';
import { commandNamed, keysOf } from './subcommands.js';

/** The reply to each command; undefined: the node has to answer it. Or the reply to EXEC as a whole. */
type Replies = readonly (Reply | undefined)[] | Ready | Failure;

const noReplies = new Ready('*-1\r\n');

/** After so many bytes of its own answers, the node serves other clients. */
const bytesInRow = 256 * 1024;

const rowOf = ([name]: Command) => commandNamed(name!);
const needsView = (command: Command): boolean => rowOf(command)?.needsView === true;
const isStep = (command: Command): boolean => (rowOf(command)?.code ?? 0) > 0 && !needsView(command);

/** The bytes of the reply to EXEC. `words` is what the kernel hands out, `answer` a reply of the node. */
export async function exec(
  words: readonly string[],
  client: Client,
  use: <T>(work: (tools: Tools) => Promise<T>) => Promise<T>,
  answer: (words: readonly string[]) => Reply | Promise<Reply>,
): Promise<string> {
  const commands = commandsIn(words);
  const watched = watchedIn(words[1]!);
  const carryOut = commands.some(needsView) ? onView : asSteps;
  const replies = await use((tools) => carryOut(commands, watched, tools)).catch((error) => {
    if (error instanceof Ended) return new Failure(error.text.replace('ERR', 'EXECABORT'));
    if (error instanceof Failure) return error;
    throw error;
  });
  if (replies instanceof Ready || replies instanceof Failure) return encode(replies, client.version === 3);
  let bytes = sizeOf(replies.map((reply) => reply ?? null));
  let pauseAt = bytes + bytesInRow;
  let text = `*${commands.length}\r\n`;
  const ahead: Reply[] = [];
  for (let i = 0; i < commands.length; i++) {
    const known = replies[i];
    // Even if the reply is too long already: the EXEC has taken effect, and so must its PUBLISH.
    if (known === undefined && ahead.length === 0)
      ahead.push(...(await Promise.all(together(commands, i).map(answer))));
    const reply = known === undefined ? ahead.shift()! : known;
    if (known === undefined) bytes += sizeOf(reply);
    // HELLO among them changes the version.
    if (bytes <= maxReplyBytes) text += encode(reply, client.version === 3);
    if (bytes < pauseAt) continue;
    await use(({ ask }) => ask(['PING'])).catch(() => {});
    pauseAt = bytes + bytesInRow;
  }
  return bytes > maxReplyBytes ? encode(execTooLong, false) : text;
}

/** The command at `first`; after a PUBLISH also those that follow it directly. */
function together(commands: readonly Command[], first: number): readonly Command[] {
  const isPublish = (at: number): boolean => at < commands.length && rowOf(commands[at]!)?.needs === 'publish';
  let end = first + 1;
  while (end - first < publishedTogether && isPublish(end - 1) && isPublish(end)) end++;
  return commands.slice(first, end);
}

function commandsIn(words: readonly string[]): readonly Command[] {
  const commands: Command[] = [];
  for (let at = 2; at < words.length; ) {
    const count = Buffer.from(words[at]!, 'latin1').readUInt32LE();
    commands.push(words.slice(at + 1, at + 1 + count));
    at += 1 + count;
  }
  return commands;
}

/** What the client watches. Each check is as in a COMMIT (docs/formats.md). */
function watchedIn(checks: string): Watched | undefined {
  const bytes = Buffer.from(checks, 'latin1');
  const keys: string[] = [];
  const absent: string[] = [];
  for (let at = 0; at < bytes.length; ) {
    const length = bytes.readUInt32LE(at);
    keys.push(bytes.toString('latin1', at + 12, at + 12 + length));
    if (bytes.readBigUInt64LE(at + 4) === 0n) absent.push(keys.at(-1)!);
    at += 12 + ((length + 3) & ~3);
  }
  return keys.length > 0 ? { keys, absent, checks: bytes } : undefined;
}

/** The kernel carries out what it can. */
async function asSteps(commands: readonly Command[], watched: Watched | undefined, tools: Tools): Promise<Replies> {
  const steps = commands.filter(isStep);
  if (steps.length === 0 && !watched) return commands.map(() => undefined);
  await tools.ask(['UNWATCH']);
  if (watched) tools.watch(watched);
  let reply = '';
  for (const batch of batchesOf([['MULTI'], ...steps, ['EXEC']])) reply = (await tools.exchange(...batch)).at(-1)!;
  // A conflict, or an error.
  if (!reply.startsWith('*') || reply.startsWith('*-')) return new Ready(reply);
  const elements = elementsIn(reply).values();
  return commands.map((command) => (isStep(command) ? new Ready(elements.next().value!) : undefined));
}

async function onView(commands: readonly Command[], watched: Watched | undefined, tools: Tools): Promise<Replies> {
  await findScripts(commands, tools);
  const parts: Part[] = [];
  /** For each command its reply, or the number of its part. */
  const places: (Failure | Status | number | undefined)[] = [];
  for (const words of commands) {
    const { name, needs } = rowOf(words) ?? {};
    // The node answers SCRIPT LOAD after the commit, but a later EVALSHA needs the script now.
    if (name === 'script' && /^load$/i.test(words[1]!)) await scriptOf(['eval', words[2]!, '0'], tools);
    const part = needs === 'script' ? await scriptOf(words, tools) : words;
    if (part instanceof Failure) places.push(part);
    else if (name === 'unwatch') places.push(ok);
    else places.push(isStep(words) || needsView(words) ? parts.push(part) - 1 : undefined);
  }
  const result = await transact(
    { parts, permissions: tools.permissions },
    { keys: commands.flatMap(keysOf), watched },
    tools,
  );
  if (result === undefined) return noReplies;
  if (result instanceof Failure || result instanceof Ready) return result;
  return places.map((place) => (typeof place === 'number' ? (result as readonly Reply[])[place] : place));
}

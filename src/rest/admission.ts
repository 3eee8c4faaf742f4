/**
 * Decides when the commands of a request run, so that there is memory for their replies, whose size is not known yet.
 *
 * A read runs at once. If its reply does not fit, that is measured and discarded, and the read runs again when so much
 * memory is reserved. The reply of a write may be the only copy of what it removed, so a write waits before it runs.
 *
 * Invariant: a reply within its reservation is always kept. A longer one fails only beyond the overdraft limit
 * (memory.ts), where the process would otherwise run out of memory.
 */
import { commandNamed } from '../commands/table/lookup.js';
import type { HttpConnection } from './connection.js';
import { HttpError, writeReplyBytes } from './limits.js';
import type { Hold } from './link.js';
import type { Command } from './requests.js';

const isRead = (command: Command): boolean => commandNamed(command[0]!)!.flags.includes('readonly');

/** A write that needs no permission to read cannot return stored data. */
function hasShortReply(command: Command): boolean {
  const { needs } = commandNamed(command[0]!)!;
  if (needs === 'set') return !command.slice(3).some((option) => /^get$/i.test(option));
  return needs === 'write' || needs === 'score' || needs === 'publish' || needs === 'connection';
}

/** Resolves with one reply for each command. All of them are in the command table. */
export function execute(client: HttpConnection, commands: readonly Command[]): Promise<string[]> {
  if (commands.every(isRead)) return read(client, commands);
  return executeOnce(client, commands, (hold) => client.session!.link.ask(commands, hold));
}

/** Calls `run`, which sends the commands, when there is memory for their replies. */
export function executeOnce<T>(client: HttpConnection, commands: readonly Command[], run: (hold: Hold) => Promise<T>) {
  let replyBytes = 0;
  const hold: Hold = (bytes) => {
    replyBytes += bytes;
    return client.hold(bytes, 'overdraft') || replyBytes <= writeReplyBytes ? 'keep' : 'fail';
  };
  if (commands.every(hasShortReply)) return run(hold);
  return client.memory.runWrite(() => {
    checkAfterWait(client);
    return run(hold);
  });
}

async function read(client: HttpConnection, commands: readonly Command[]): Promise<string[]> {
  const { link } = client.session!;
  let replyBytes = 0;
  let fits = true;
  const replies = await link.ask(commands, (bytes) => {
    replyBytes += bytes;
    if (fits && client.hold(bytes, 'read')) return 'keep';
    if (fits) client.release(replyBytes);
    fits = false;
    return 'discard';
  });
  if (fits) return replies;
  await client.memory.reserveRead(client, replyBytes);
  checkAfterWait(client);
  // The data may have grown meanwhile.
  return link.ask(commands, (bytes) => {
    replyBytes -= bytes;
    return replyBytes >= 0 || client.hold(Math.min(bytes, -replyBytes), 'overdraft') ? 'keep' : 'fail';
  });
}

function checkAfterWait({ session }: HttpConnection): void {
  session!.check();
  if (session!.link.isClosed) throw new HttpError(503, 'TRYAGAIN the node closed the connection; nothing was done');
}

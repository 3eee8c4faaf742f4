/**
 * The line protocol's own commands in a run (assembly/front/line/joining.ts). They run as their Redis counterparts, and
 * must get the replies that the kernel would give them.
 */

import { messages } from '../../shared/protocol/commands.js';
import { shortReplyBytes } from '../commands/replies/reply.js';
import { commandNamed } from '../commands/table/lookup.js';
import type { Args } from './calls.js';
import type { Submitted } from './client.js';
import type { Call } from './request.js';

/** Converts the line protocol's `INCR key amount` to INCRBY. */
export function asRedisCall(name: string, call: Call): Call {
  const args = call.program as Args;
  return name === 'incr' && args.length === 3 ? { ...call, program: args.with(0, 'INCRBY') } : call;
}

const replyTooLong = messages.replyTooLong.replace('{maxReply}', String(shortReplyBytes));

/** Maps write errors to read errors. A read shares the error of its batch, but its outcome is never unknown. */
const readErrors: readonly (readonly [prefix: string, error: string])[] = [
  [messages.writeTimeout, messages.readTimeout],
  [messages.stoppingUnknown, messages.stopping],
  [messages.writeLost, messages.readLost],
  ['UNKNOWN too-large ', replyTooLong],
];

/** Rewrites the executor's errors whose wording differs from the kernel's. */
export function asKernelReply({ args, sequenced }: Submitted, line: string): string {
  if (!line.startsWith('ERR ') && !line.startsWith('UNKNOWN ')) return line;
  const { name, flags, needs } = commandNamed(args[0]!)!;
  if (name === 'incr' && line.startsWith('ERR not-an-integer ')) return `${messages.notInteger}\n`;
  if ((name === 'get' || name === 'mget') && line.startsWith('ERR too-large reply ')) return `${replyTooLong}\n`;
  // Keep the write error for scripts, because even a read-only script may have published a message.
  if (sequenced || needs === 'script' || !flags.includes('readonly')) return line;
  const error = readErrors.find(([prefix]) => line.startsWith(prefix))?.[1];
  return error ? `${error}\n` : line;
}

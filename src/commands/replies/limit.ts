/**
 * The limit of the reply to the request that runs now. Commands check it while they make a reply, so a long one is
 * refused before it takes memory. A thread runs one request at a time, as for the cost of steps (deferred-cost.ts).
 */

import { Overrun } from '../../lua/budget.js';
import { type Limits, replyRemedy } from '../limits.js';
import { Failure, shortReplyBytes } from './reply.js';

/** On every node, a command on its own may return so much. */
const minPlainBytes = 32 * 1024 ** 2;

let replyBytes = shortReplyBytes;
let plainBytes = minPlainBytes;
let isOnNodeThread = false;

/** A request begins. */
export function limitReply(limits: Limits, hasOwnThread: boolean): void {
  replyBytes = limits.replyBytes;
  // Any one value can be read, with its key.
  plainBytes = Math.max(replyBytes, minPlainBytes, limits.valueBytes + limits.inlineBytes);
  isOnNodeThread = !hasOwnThread;
}

/** Whether a reply may have so many bytes. Throws Overrun if only another thread may make it. */
export function replyFits(bytes: number, isPlain = false): boolean {
  if (bytes <= shortReplyBytes) return true;
  if (isOnNodeThread) throw new Overrun();
  return bytes <= (isPlain ? plainBytes : replyBytes);
}

/** False for the line protocol, whose line may be much longer than the reply's bytes. */
export const takesLongReplies = (): boolean => isOnNodeThread || replyBytes > shortReplyBytes;

export const replyExcess = (advice: string, bytes = replyBytes): string =>
  `reply of more than ${bytes} bytes; ${advice}${replyRemedy(bytes)}`;

export const replyTooLong = (advice = 'ask for less at a time'): Failure => new Failure(`ERR ${replyExcess(advice)}`);

export const execTooLong = (bytes = replyBytes): Failure =>
  new Failure(`UNKNOWN EXEC took effect, but its reply has more than ${bytes} bytes${replyRemedy(bytes)}`);

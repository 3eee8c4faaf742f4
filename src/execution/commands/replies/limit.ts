/**
 * The reply size limit of the running request. Commands check it while they make a reply, so a long one is
 * refused before it takes memory. Module state is safe because a thread runs one request at a time.
 */

import { Overrun } from '../../budget/budget.js';
import { type Limits, replyRemedy } from '../limits.js';
import { CodedFailure, Failure, shortReplyBytes } from './reply.js';

/** The reply size limit of a command outside a script or MULTI is never lower than this. */
const minStandaloneReplyBytes = 32 * 1024 ** 2;

let replyBytes = shortReplyBytes;
let standaloneReplyBytes = minStandaloneReplyBytes;
let isOnNodeThread = false;

/** Sets the reply limits at the start of a request. */
export function limitReply(limits: Limits, hasOwnThread: boolean): void {
  replyBytes = limits.replyBytes;
  // The limit always allows reading one maximum-size value together with its key.
  standaloneReplyBytes = Math.max(replyBytes, minStandaloneReplyBytes, limits.valueBytes + limits.inlineBytes);
  isOnNodeThread = !hasOwnThread;
}

/** Whether a reply of this size is allowed. Throws Overrun if it must be built on a worker thread. */
export function replyFits(bytes: number, isStandalone = false): boolean {
  if (bytes <= shortReplyBytes) return true;
  if (isOnNodeThread) throw new Overrun();
  return bytes <= (isStandalone ? standaloneReplyBytes : replyBytes);
}

/** Whether the request may return a long reply. False for the line protocol, whose encoding can be much larger. */
export const takesLongReplies = (): boolean => isOnNodeThread || replyBytes > shortReplyBytes;

export const replyExcess = (advice: string, bytes = replyBytes): string =>
  `reply of more than ${bytes} bytes; ${advice}${replyRemedy(bytes)}`;

export const replyTooLong = (advice = 'ask for less at a time'): Failure =>
  new CodedFailure('too-large', `ERR ${replyExcess(advice)}`);

export const execTooLong = (bytes = replyBytes): Failure =>
  new Failure(`UNKNOWN EXEC took effect, but its reply has more than ${bytes} bytes${replyRemedy(bytes)}`);
